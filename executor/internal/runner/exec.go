package runner

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/chans"
	"warden/internal/unixsocket"
)

// startTime is how long the runner may take to start a command.
const startTime = time.Minute

var (
	// ErrGone means that the runner has exited, usually together with its task.
	ErrGone      = errors.New("the task has ended")
	errMalformed = errors.New("the task sent a malformed answer")
	errOldTask   = warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "an older version of Warden started the task"),
		"replace the service's tasks: wardenctl service update --force SERVICE")
)

// Exec implements executor.Execer for the task whose directory is dir. An error with CodeConflict
// wraps ErrGone.
func Exec(ctx context.Context, dir string, c executor.Command) (executor.Exit, error) {
	switch {
	case len(c.Args) == 0 || c.Args[0] == "":
		return executor.Exit{}, warden.Errorf(warden.CodeInvalid, "", "the command is empty")
	case slices.ContainsFunc(c.Env, func(v string) bool { return strings.IndexByte(v, '=') < 1 }):
		return executor.Exit{}, warden.Errorf(warden.CodeInvalid, "", "an environment variable does not have the form KEY=VALUE")
	}
	return run(ctx, dir, request{Args: c.Args, Env: c.Env, Workdir: c.Workdir, Input: c.Stdin != nil, Terminal: c.Terminal}, c)
}

// run sends a request to the runner, and connects the process that the runner starts to the streams
// of c.
func run(ctx context.Context, dir string, what request, c executor.Command) (executor.Exit, error) {
	asked, err := json.Marshal(what)
	if err != nil {
		return executor.Exit{}, err
	} else if len(asked) > requestMax {
		return executor.Exit{}, warden.Errorf(warden.CodeTooLarge, "", "the command and its environment have more than %d bytes", requestMax)
	}
	l, err := dial(dir, socketFile)
	if err != nil {
		return executor.Exit{}, err
	}
	defer l.Close() // closing the connection also kills the command
	within, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(within, func() { l.Close() })
	_ = l.SetDeadline(time.Now().Add(startTime))
	s := session{link: l, command: c, taken: make(chan struct{}, 1)}
	var r result
	if err = l.send(kindRequest, asked); err == nil {
		r, err = s.follow(within)
	}
	switch {
	case err == nil:
		return r.exit(), nil
	case ctx.Err() != nil:
		return executor.Exit{}, warden.Wrap("waiting for the command", ctx.Err())
	case s.unwritten:
		return executor.Exit{}, warden.Wrap("writing the command's output", err)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return executor.Exit{}, warden.Hint(warden.Errorf(warden.CodeTimeout, "", "the task did not start the command within %s", startTime),
			"the task may be paused, or get no processor time")
	case errors.Is(err, errMalformed):
		return executor.Exit{}, warden.Recode(warden.CodeInternal, "", err)
	case s.started:
		return result{Signal: int(unix.SIGKILL), Problem: "the task ended while the command ran"}.exit(), nil
	}
	return executor.Exit{}, warden.Recode(warden.CodeConflict, "", ErrGone)
}

// dial connects to a socket of the task whose directory is dir.
func dial(dir, name string) (*link, error) {
	var l link
	found := false
	err := unixsocket.Within("unix", dir, name, func(address *net.UnixAddr) (err error) {
		found = true
		l.Conn, err = net.DialUnix(address.Net, nil, address)
		return err
	})
	switch {
	case found && errors.Is(err, fs.ErrNotExist):
		return nil, errOldTask
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.ECONNREFUSED):
		return nil, warden.Recode(warden.CodeConflict, "", ErrGone)
	}
	return &l, warden.Recode(warden.CodeInternal, "", err)
}

// session is the daemon's side of one command, or of one attached client.
type session struct {
	link    *link
	command executor.Command
	taken   chan struct{} // receives a value for each kindTaken

	started   bool // whether the runner has started the command
	unwritten bool // whether a write of the command's output has failed
}

// follow handles the runner's frames until the result arrives.
func (s *session) follow(ctx context.Context) (r result, err error) {
	for {
		kind, data, err := s.link.receive(chunkMax)
		if err != nil {
			return r, err
		}
		var to io.Writer
		switch {
		case kind == kindStarted && !s.started:
			s.started = true
			_ = s.link.SetDeadline(time.Time{})
			go s.sendInput(ctx) // ends with ctx, after the Read in progress
			go s.sendSizes(ctx) // ends with ctx
		case kind == kindTaken:
			s.noteTaken()
		case kind == kindStdout:
			to = s.command.Stdout
		case kind == kindStderr:
			to = s.command.Stderr
		case kind == kindResult && json.Unmarshal(data, &r) == nil:
			return r, nil
		default:
			return r, errMalformed
		}
		if to != nil {
			if _, err := to.Write(data); err != nil {
				s.unwritten = true
				return r, err
			}
		}
	}
}

// noteTaken lets sendInput send the next input.
func (s *session) noteTaken() { chans.Notify(s.taken) }

// sendInput sends the standard input, and then its end. A failed read counts as the end.
func (s *session) sendInput(ctx context.Context) {
	if s.command.Stdin == nil {
		return
	}
	chunk := make([]byte, chunkMax)
	for {
		n, err := s.command.Stdin.Read(chunk)
		if n > 0 {
			if s.link.send(kindInput, chunk[:n]) != nil {
				return
			}
			select {
			case <-s.taken:
			case <-ctx.Done():
				return
			}
		}
		if err != nil {
			_ = s.link.send(kindInput, nil)
			return
		}
	}
}

func (s *session) sendSizes(ctx context.Context) {
	for {
		select {
		case size, open := <-s.command.Resize:
			if !open || s.link.sendJSON(kindSize, size) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// problemMax is the longest text of a result that the daemon passes on, in bytes.
const problemMax = 600

// exit converts a result, which the task may have forged.
func (r result) exit() executor.Exit {
	problem := strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, r.Problem[:min(len(r.Problem), problemMax)])
	e := executor.Exit{Code: r.Code & 0xff, Error: problem, At: time.Now().UTC()}
	if n := r.Signal & 0x7f; n != 0 {
		e.Code, e.Signal = 128+n, unix.SignalName(unix.Signal(n))
	}
	return e
}
