package docker

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/internal/gate"
	"warden/executor/internal/runner"
	"warden/internal/chans"
	"warden/taskspec"
)

// Each attached client has its own connection to the engine, which holds the program's input and
// output. If the daemon dies, the connections close and the engine stops writing to them.

const (
	// attachTime is how long the engine may take to add a client. The engine adds none while
	// another client holds up the output.
	attachTime = workTime / 2
	// backlogMax bounds the output that is kept for a slow client after the program has ended, in
	// bytes. The engine buffers about 1 MB of each output.
	backlogMax = 8 << 20
)

// endsInput reports whether the program's input ends with that of its first client. As in Docker,
// the input of a terminal never ends, so that a user can detach from a shell and come back.
func endsInput(k taskspec.Container) bool { return k.Stdin == taskspec.StdinOnce && !k.TTY }

// awaitClient calls spec.Attach while the gate waits. The time does not count towards gate.Timeout.
func (t *task) awaitClient(ctx context.Context, g *gateConn, spec executor.Spec) error {
	const op = "waiting for a client"
	if spec.Attach == nil {
		return nil
	}
	if err := g.say(gate.WordWait); err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	if err := spec.Attach(ctx, t); err != nil {
		return warden.Wrap(op, err)
	}
	return warden.Recode(warden.CodeInternal, op, g.SetDeadline(time.Now().Add(gate.Timeout)))
}

// Attach implements executor.Attacher. It also works for tasks that an older version started.
// Further errors: CodeUnavailable or CodeTimeout if the engine does not respond.
func (t *task) Attach(ctx context.Context, s executor.Streams) (<-chan error, error) {
	op := "attaching to task " + t.id
	if !t.record.Stdin {
		s.Stdin = nil
	}
	conn, err := t.e.engine.attach(ctx, t.record.Container, s.Stdin != nil)
	// The engine accepts clients of a stopped container too, and never hangs up on them.
	if !t.isAlive() {
		if err == nil {
			conn.Close()
		}
		err = warden.Recode(warden.CodeConflict, "", runner.ErrGone)
	}
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, conn.Close)
	if t.record.TTY {
		if s.Terminal != nil {
			t.resize(ctx, *s.Terminal)
		}
		go t.followSizes(ctx, s.Resize) // ends with ctx
	}
	if s.Stdin != nil {
		go t.copyInput(ctx, conn, s.Stdin) // ends with ctx, after the Read in progress
	}
	done := make(chan error, 1)
	go func() { // ends with the task or with ctx
		err := t.copyOutput(ctx, conn, s)
		cancel()
		done <- warden.Wrap("following task "+t.id, err)
	}()
	return done, nil
}

// copyInput passes a client's input on once the program runs. Before that, Ctrl-C in a terminal
// would kill the gate.
func (t *task) copyInput(ctx context.Context, conn *client.HijackedResponse, input io.Reader) {
	if executor.Await(ctx, t.running) != nil {
		return
	}
	_, _ = io.Copy(conn.Conn, input)
	// For any other container, the engine takes the end of the input as a wish to detach.
	if t.record.StdinOnce {
		_ = conn.CloseWrite()
	}
}

// copyOutput passes the program's output to a client. It returns nil if the program has run and
// ended.
func (t *task) copyOutput(ctx context.Context, conn *client.HijackedResponse, s executor.Streams) (err error) {
	output := &backlog{from: conn.Reader}
	go func() { // ends with ctx
		if executor.Await(ctx, t.over) == nil {
			_ = conn.Conn.SetReadDeadline(time.Now().Add(workTime))
			output.fetch()
		}
	}()
	stdout, stderr := cmp.Or(s.Stdout, io.Discard), cmp.Or(s.Stderr, io.Discard)
	if t.record.TTY {
		_, err = io.Copy(stdout, output)
	} else {
		_, err = stdcopy.StdCopy(stdout, stderr, output)
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return err
	case t.isAlive():
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "the Docker Engine closed the connection"), "the program is still running: attach again")
	}
	if err := executor.Await(ctx, t.over); err != nil {
		return err
	}
	if !chans.IsClosed(t.running) {
		return warden.Errorf(warden.CodeConflict, "", "the task failed to start")
	}
	return nil
}

// backlog reads a connection to the engine at the pace of a client until fetch is called. Two
// seconds after the end of a container, the engine drops the output that it could not deliver.
type backlog struct {
	mu   sync.Mutex // guards from; held while from is read
	from io.Reader
}

func (b *backlog) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, err := b.from.Read(p)
	if errors.Is(err, unix.ECONNRESET) {
		err = io.EOF // the engine closed the connection with input left unread
	}
	return n, err
}

// fetch reads the rest of the output into memory. A failure repeats itself in a later Read.
func (b *backlog) fetch() {
	b.mu.Lock()
	defer b.mu.Unlock()
	rest, _ := io.ReadAll(io.LimitReader(b.from, backlogMax))
	b.from = io.MultiReader(bytes.NewReader(rest), b.from)
}

func (t *task) followSizes(ctx context.Context, sizes <-chan executor.TerminalSize) {
	for {
		select {
		case size, open := <-sizes:
			if !open {
				return
			}
			t.resize(ctx, size)
		case <-ctx.Done():
			return
		}
	}
}

// resize sets the size of the task's terminal. A terminal of the wrong size is still usable, so a
// failure is only logged.
func (t *task) resize(ctx context.Context, size executor.TerminalSize) {
	err := t.e.engine.call(ctx, workTime, "resizing the terminal", func(ctx context.Context, cli *client.Client) error {
		_, err := cli.ContainerResize(ctx, t.record.Container, client.ContainerResizeOptions{Height: uint(size.Rows), Width: uint(size.Columns)})
		return err
	})
	if err != nil && ctx.Err() == nil && t.isAlive() {
		t.e.logger.Warn("failed to resize a task's terminal", "task_id", t.id, "error", err)
	}
}

// attach connects to a container's output, and to its input if stdin is true. The connection
// outlives ctx.
func (e *engine) attach(ctx context.Context, id string, stdin bool) (*client.HijackedResponse, error) {
	const op = "connecting to the container"
	// The engine always looks for keys that detach the client, and holds back input that may be
	// their beginning. No UTF-8 text has the first of these keys, and no client can guess the rest.
	keys := "\xff," + strings.Join(strings.Split(rand.Text(), ""), ",")
	// A timeout of call would count against the engine's health, but a slow client can cause this
	// one.
	within, cancel := context.WithTimeout(ctx, attachTime)
	defer cancel()
	var r client.ContainerAttachResult
	err := e.call(within, workTime, op, func(ctx context.Context, cli *client.Client) (err error) {
		r, err = cli.ContainerAttach(ctx, id, client.ContainerAttachOptions{Stream: true, Stdin: stdin, Stdout: true, Stderr: true, DetachKeys: keys})
		return err
	})
	if err != nil && ctx.Err() == nil && within.Err() != nil {
		err = warden.Hint(warden.Errorf(warden.CodeTimeout, op, "the Docker Engine did not answer within %s", attachTime),
			"another attached client may have stopped reading the program's output")
	}
	return &r.HijackedResponse, err
}
