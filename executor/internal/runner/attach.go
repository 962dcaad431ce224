package runner

import (
	"context"
	"errors"
	"os"
	"time"

	"warden"
	"warden/executor"
)

// queueMax is how many frames of output the daemon holds for a client. While the program runs, the
// console sends at most window of them. The rest of the queue takes the output that an ended
// program has left in its two pipes, which hold at most 1 MiB each.
const queueMax = 256

// Attach implements executor.Attacher for the task whose directory is dir, if that task has a
// Console. It also fails with CodeLimited if ClientsMax clients are attached.
func Attach(ctx context.Context, dir string, streams executor.Streams) (<-chan error, error) {
	l, err := dial(dir, consoleFile)
	if err != nil {
		return nil, err
	}
	within, cancel := context.WithCancel(ctx)
	context.AfterFunc(within, func() { l.Close() })
	writable, err := askConsole(l, request{Input: streams.Stdin != nil, Terminal: streams.Terminal})
	if err != nil {
		cancel()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, err
	}
	s := session{link: l, command: executor.Command{Stdin: streams.Stdin, Resize: streams.Resize}, taken: make(chan struct{}, 1)}
	if writable {
		go s.sendInput(within) // ends with the connection, after the Read in progress
	}
	go s.sendSizes(within) // ends with the connection
	queue, done := make(chan piece, queueMax), make(chan error, 1)
	go s.collect(within, queue) // ends with the connection
	go func() {                 // ends with the connection, after the Write in progress
		err := s.deliver(within, queue, streams)
		cancel()
		done <- err
	}()
	return done, nil
}

// askConsole sends the request, and returns whether the console takes the client's input.
func askConsole(l *link, r request) (writable bool, err error) {
	_ = l.SetDeadline(time.Now().Add(startTime))
	defer l.SetDeadline(time.Time{})
	var kind byte
	if err = l.sendJSON(kindRequest, r); err == nil {
		kind, _, err = l.receive(0)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return false, warden.Errorf(warden.CodeTimeout, "", "the task's supervisor did not answer within %s", startTime)
	case err != nil:
		return false, warden.Recode(warden.CodeConflict, "", ErrGone)
	case kind == kindFull:
		return false, warden.Hint(warden.Errorf(warden.CodeLimited, "", "%d clients are attached already", ClientsMax), "detach one of them, or follow the task's log")
	case kind != kindStarted && kind != kindWritable:
		return false, warden.Recode(warden.CodeInternal, "", errMalformed)
	}
	return kind == kindWritable, nil
}

// piece is a frame that waits for a client's writer.
type piece struct {
	kind byte
	data []byte
}

// collect reads the console's frames, even while the client's writer blocks. It closes the queue
// when the connection ends.
func (s *session) collect(ctx context.Context, queue chan<- piece) {
	defer close(queue)
	for {
		kind, data, err := s.link.receive(chunkMax)
		if err != nil {
			return
		}
		if kind == kindTaken {
			s.noteTaken()
			continue
		}
		select {
		case queue <- piece{kind, data}:
		case <-ctx.Done():
			return
		}
	}
}

// deliver writes the queued output to the client. It returns nil after the console's last frame.
func (s *session) deliver(ctx context.Context, queue <-chan piece, streams executor.Streams) error {
	for p := range queue {
		if ctx.Err() != nil {
			break
		}
		to := streams.Stdout
		switch p.kind {
		case kindResult:
			return nil
		case kindStderr:
			to = streams.Stderr
		case kindStdout:
		default:
			return warden.Recode(warden.CodeInternal, "reading the program's output", errMalformed)
		}
		if to != nil {
			if _, err := to.Write(p.data); err != nil {
				return warden.Wrap("writing the program's output", err)
			}
		}
		_ = s.link.send(kindTaken, nil) // fails once the task has ended
	}
	if ctx.Err() != nil {
		return warden.Wrap("reading the program's output", ctx.Err())
	}
	return warden.Errorf(warden.CodeConflict, "reading the program's output", "the task ended abruptly, so output may be missing")
}
