package runner

import (
	"encoding/json"
	"io"
	"iter"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/executor"
	"warden/internal/chans"
)

// ClientsMax is how many clients can be attached to one program at a time.
const ClientsMax = 32

const (
	// window is how many frames of output may be on their way to a client's writer. The program
	// waits while a client is that far behind.
	window = 8
	// restTime is how long the daemon may take to read the output that an ended program has left.
	restTime = 10 * time.Second
	// lastInputTime is how long the last input of a detached client waits for the program.
	lastInputTime = time.Second
)

// Input says what a console does with the input of its clients.
type Input struct {
	Open bool // whether clients may write to the program
	Once bool // whether the input ends with the input of the first client
}

// Console connects the daemon's calls of Attach to a program's input and output. It must run in a
// process that is outside the task and outlives the daemon. It keeps no output: a client gets what
// the program writes from the moment at which the client attaches.
//
// Call Connect when the program has an input, End when the program has exited, and Close last.
type Console struct {
	listener net.Listener
	mode     Input
	input    chan []byte   // unbuffered, so a sent chunk is written before the input ends
	noInput  chan struct{} // closed by endInput
	endInput func()
	ended    chan struct{} // closed by End

	mu       sync.Mutex // guards the fields below, and the closing of ended
	clients  map[*client]struct{}
	size     executor.TerminalSize
	terminal *os.File // nil unless Connect got a terminal
}

// client is a console's side of one connection.
type client struct {
	*link
	unwritten chan struct{} // has a value for each frame of output that the daemon has yet to write
	gone      chan struct{} // closed when the connection has ended
}

// OpenConsole creates the console's socket in a task's directory and accepts clients.
func OpenConsole(dir string, mode Input) (*Console, error) {
	l, err := listen(dir, consoleFile)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "creating the task's socket for clients", err)
	}
	c := &Console{listener: l, mode: mode, input: make(chan []byte), noInput: make(chan struct{}), ended: make(chan struct{}), clients: map[*client]struct{}{}}
	c.endInput = sync.OnceFunc(func() { close(c.noInput) })
	go accept(l, c.answer) // ends with End
	return c, nil
}

// Size returns the size that clients have last asked for, or the zero value.
func (c *Console) Size() executor.TerminalSize {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size
}

// Connect starts to write the clients' input to the program. input is the writing end of a pipe, or
// a Terminal.Ours. The console closes that file when the input ends.
func (c *Console) Connect(input *os.File, isTerminal bool) {
	if isTerminal {
		c.mu.Lock()
		c.terminal = input
		c.mu.Unlock()
		c.resize(nil)
	}
	go func() { // ends with the input, after the Write in progress
		defer input.Close()
		for {
			select {
			case data := <-c.input:
				_, _ = input.Write(data) // fails only when the task has ended
			case <-c.noInput:
				return
			}
		}
	}()
}

// resize notes a new size, unless it is nil, and gives the terminal the latest size.
func (c *Console) resize(size *executor.TerminalSize) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if size != nil {
		c.size = *size
	}
	if c.terminal != nil && c.size != (executor.TerminalSize{}) {
		Resize(c.terminal, c.size)
	}
}

// Stdout returns a writer that sends to all clients. Until End, a write waits for the slowest
// client. A write never fails.
func (c *Console) Stdout() io.Writer { return output{c, kindStdout} }

// Stderr is like Stdout.
func (c *Console) Stderr() io.Writer { return output{c, kindStderr} }

type output struct {
	console *Console
	kind    byte
}

func (o output) Write(b []byte) (int, error) {
	for _, to := range o.console.attached() {
		for chunk := range slices.Chunk(b, chunkMax) {
			select {
			case to.unwritten <- struct{}{}:
			case <-to.gone:
			case <-o.console.ended:
			}
			if to.send(o.kind, chunk) != nil {
				to.Close()
			}
		}
	}
	return len(b), nil
}

func (c *Console) attached() []*client {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.clients) == 0 {
		return nil // without garbage
	}
	return slices.Collect(maps.Keys(c.clients))
}

// End refuses new clients, and stops waiting for slow ones. The daemon keeps up to queueMax frames
// for each slow client. If more output remains, the client has restTime to catch up, and is then
// detached. End is idempotent.
func (c *Console) End() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.listener.Close() != nil {
		return
	}
	close(c.ended)
	limitWrites(maps.Keys(c.clients))
}

// limitWrites gives the daemon restTime from now to read what is sent to the clients.
func limitWrites(clients iter.Seq[*client]) {
	for to := range clients {
		_ = to.SetWriteDeadline(time.Now().Add(restTime))
	}
}

// Close tells the clients that they have all of the program's output, and hangs up.
func (c *Console) Close() {
	c.End()
	c.endInput()
	clients := c.attached()
	limitWrites(slices.Values(clients)) // the deadline of End may have passed
	for _, to := range clients {
		_ = to.send(kindResult, nil)
		to.Close()
	}
}

// answer serves one client until its connection ends.
func (c *Console) answer(l *link) {
	defer l.Close()
	r, ok := l.receiveRequest()
	if !ok {
		return
	}
	from := &client{link: l, unwritten: make(chan struct{}, window), gone: make(chan struct{})}
	defer c.drop(from)
	writes := r.Input && c.mode.Open
	if !c.admit(from, r.Terminal, writes) {
		return
	}
	input, late := make(chan []byte, 1), make(chan struct{})
	defer close(input)
	if writes {
		defer func() { time.AfterFunc(lastInputTime, func() { close(late) }) }()
		go c.feed(l, input, late) // ends soon after the connection
	}
	for {
		kind, data, err := l.receive(chunkMax)
		var size executor.TerminalSize
		switch {
		case err != nil:
			return
		case kind == kindTaken:
			select {
			case <-from.unwritten:
			default:
			}
		case kind == kindInput && writes:
			input <- data
		case kind == kindSize && json.Unmarshal(data, &size) == nil:
			c.resize(&size)
		}
	}
}

// admit adds a client and answers its request. It returns false if the client is refused.
func (c *Console) admit(from *client, size *executor.TerminalSize, writes bool) bool {
	c.mu.Lock()
	full := len(c.clients) >= ClientsMax
	if chans.IsClosed(c.ended) {
		c.mu.Unlock()
		return false
	}
	if full {
		c.mu.Unlock()
		_ = from.send(kindFull, nil)
		return false
	}
	// The answer must precede all output, and must follow the new size.
	from.sending.Lock()
	defer from.sending.Unlock()
	c.clients[from] = struct{}{}
	c.mu.Unlock()
	if size != nil {
		c.resize(size)
	}
	kind := byte(kindStarted)
	if writes {
		kind = kindWritable
	}
	return from.write(kind, nil) == nil
}

func (c *Console) drop(from *client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.clients, from)
	close(from.gone)
}

// feed passes one client's input on, until that input ends or the client has detached.
func (c *Console) feed(l *link, input <-chan []byte, late <-chan struct{}) {
	if c.mode.Once {
		defer c.endInput()
	}
	for data := range input {
		if len(data) == 0 {
			return
		}
		select {
		case c.input <- data:
		case <-c.noInput:
		case <-late:
			return
		}
		_ = l.send(kindTaken, nil)
	}
}
