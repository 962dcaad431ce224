// Package runner runs an operator's commands in a task. It implements executor.Execer and
// executor.Copier for all executors, and executor.Attacher for tasks without an engine.
//
// The runner is the process of Warden that has the program's namespaces, cgroup, user, capabilities
// and seccomp filter, and that also runs the health checks. A command is its child, so a command
// can have no more rights than the program. The daemon (Exec) and the runner (Server) talk over a
// socket in the task's directory, with one connection for each command.
//
// Clients of the program itself use a second socket with the same frames. Its ends are the daemon
// (Attach) and a Console, which runs outside the task.
//
// Invariants:
//   - The sockets have no path inside the task, and no command inherits them.
//   - Only bytes cross the sockets, never a file descriptor.
//   - The daemon does not trust the runner: it bounds each frame, and acts on none of them.
//   - A command and its process group are killed when the daemon hangs up.
//
// The package does not decide who may run a command. References: unix(7), pty(7).
package runner

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"

	"warden"
	"warden/executor"
	"warden/internal/unixsocket"
)

// The sockets in a task's directory.
const (
	socketFile  = "exec.sock"   // the runner's
	consoleFile = "attach.sock" // the console's
)

// Listen creates the runner's socket in a task's directory, and returns the listening socket for
// Server.Serve. The caller must close the socket.
func Listen(dir string) (socket *os.File, err error) {
	l, err := listen(dir, socketFile)
	if err == nil {
		defer l.Close()
		socket, err = l.File()
	}
	return socket, warden.Recode(warden.CodeInternal, "creating the task's socket for commands", err)
}

// listen creates a socket in a task's directory. The file stays when the listener is closed, which
// tells an ended task from a task of an older version.
func listen(dir, name string) (*net.UnixListener, error) {
	l, err := unixsocket.ListenWithin("unix", dir, name)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(filepath.Join(dir, name), 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// accept calls answer in a new goroutine for each connection, until the listener fails.
func accept(l net.Listener, answer func(*link)) error {
	for {
		conn, err := unixsocket.Accept(l)
		if err != nil {
			return err
		}
		// The goroutine ends when the connection is closed, unless answer returns earlier.
		go answer(&link{Conn: conn})
	}
}

// A frame is a byte for its kind, a four-byte length and the data. A task keeps its runner across
// upgrades of the daemon, so a kind never changes its meaning.
const (
	// The daemon sends a request first. It sends the next input only when the runner has taken the
	// previous one. A command that reads no input therefore never keeps the runner from seeing a
	// new size or a hangup.
	kindRequest = 'q' // a request
	kindInput   = 'i' // bytes for the standard input; no bytes mean its end
	kindSize    = 's' // an executor.TerminalSize

	kindStarted = 'r' // the command is running
	kindTaken   = 't' // the input has been passed on
	kindStdout  = 'o'
	kindStderr  = 'e'
	kindResult  = 'x' // a result; the last frame

	// A console answers a request with one of these or with kindStarted, which refuses input. The
	// daemon sends kindTaken for each frame of output that it has written. kindResult has no data.
	kindWritable = 'w' // the client is attached, and may send input
	kindFull     = 'f' // the console has ClientsMax clients
)

// Limits on the data of a frame, in bytes.
const (
	chunkMax   = 32 << 10
	requestMax = 4 << 20
)

type request struct {
	Args, Env []string
	Workdir   string
	Input     bool // whether input follows
	Terminal  *executor.TerminalSize
	// Copy holds the arguments of a copier. Args is then empty, so an older runner hangs up.
	Copy []string `json:",omitempty"`
}

type result struct {
	Code, Signal int
	Problem      string // why the command could not run
}

// link is one end of a connection. Any goroutine may send, but only one may receive.
type link struct {
	net.Conn
	sending sync.Mutex // held while a frame is written
}

func (l *link) send(kind byte, data []byte) error {
	l.sending.Lock()
	defer l.sending.Unlock()
	return l.write(kind, data)
}

// write is like send, for a caller that holds l.sending.
func (l *link) write(kind byte, data []byte) error {
	frame := net.Buffers{binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(data))), data}
	_, err := frame.WriteTo(l.Conn)
	return err
}

func (l *link) sendJSON(kind byte, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return l.send(kind, b)
}

// receive reads a frame with at most limit bytes of data.
func (l *link) receive(limit uint32) (kind byte, data []byte, err error) {
	var head [5]byte
	if _, err := io.ReadFull(l, head[:]); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(head[1:])
	if n > limit {
		return 0, nil, errMalformed
	}
	data = make([]byte, n)
	_, err = io.ReadFull(l, data)
	return head[0], data, err
}

// receiveRequest reads the first frame of a connection. ok is false unless that frame is a request.
func (l *link) receiveRequest() (r request, ok bool) {
	kind, data, err := l.receive(requestMax)
	ok = err == nil && kind == kindRequest && json.Unmarshal(data, &r) == nil
	return r, ok
}

// stream sends each write as a frame of one kind. A write must not exceed chunkMax.
type stream struct {
	link *link
	kind byte
}

func (s stream) Write(b []byte) (int, error) { return len(b), s.link.send(s.kind, b) }
