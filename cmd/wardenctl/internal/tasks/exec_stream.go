package tasks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/term"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
)

// statusOf returns the exit code that a shell reports for a program that the signal has killed.
func statusOf(sig syscall.Signal) ui.CommandStatus { return ui.CommandStatus(128 + sig) }

// exec runs the command with the console's streams, and returns its exit code. A signal that ends
// wardenctl ends the command too, and counts as if it had killed the command.
func exec(ctx context.Context, c *ui.Console, d *cli.Daemon, start *api.ExecStart) (ui.CommandStatus, error) {
	// The call has its own context, so that no deadline reaches the daemon, and the reason for its
	// end is known here.
	calling, end := context.WithCancelCause(context.WithoutCancel(ctx))
	defer end(nil)
	defer context.AfterFunc(ctx, func() { end(context.Cause(ctx)) })()
	call, err := api.OpenExec(calling, d.Control.Exec, start, d.Patience)
	if err != nil {
		return 0, err
	}

	signals := make(chan os.Signal, 1)
	for _, sig := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(sig) { // as under nohup
			signal.Notify(signals, sig)
		}
	}
	defer signal.Stop(signals)
	// A closed pipe must fail the write instead of killing wardenctl while the terminal is raw.
	pipes := make(chan os.Signal, 1)
	signal.Notify(pipes, syscall.SIGPIPE)
	defer signal.Stop(pipes)

	stdin, restore := c.Stdin, func() {}
	if start.GetStdin() && start.GetTerminal() != nil {
		if stdin, restore, err = ui.MakeRaw(ui.TerminalOf(c.Stdin)); err != nil {
			return 0, warden.Recode(warden.CodeInternal, "setting up the terminal", err)
		}
	}
	var sending sync.Mutex
	send := func(in *api.ExecInput) bool {
		sending.Lock()
		defer sending.Unlock()
		return call.Send(in)
	}
	send(&api.ExecInput{}) // starts the command
	if start.GetStdin() {
		go func() { // ends with the input, or at the first input after the call has ended
			if err := sendInput(stdin, send); err != nil {
				end(err)
			}
		}()
	}
	if start.GetTerminal() != nil {
		go sendSizes(c, call.Done(), start.GetTerminal(), send) // ends with the call
	}
	var exit *api.ExecExit
	var failed error
	copied := make(chan struct{})
	go func() { // ends with the call, unless the reader of the output is stuck
		defer close(copied)
		exit, failed = copyOutput(call, c.Stdout.W, c.Stderr)
	}()

	var sig os.Signal
	select {
	case <-copied:
	case <-calling.Done():
	case sig = <-signals:
	}
	end(nil)
	select {
	case <-copied:
		err = failed
	case <-time.After(time.Second):
		err = context.Cause(calling)
	}
	restore()
	// ctx ends at the same signals. Stop waits until such a signal has reached the channel.
	if signal.Stop(signals); sig == nil && len(signals) > 0 {
		sig = <-signals
	}
	switch {
	case sig != nil:
		return statusOf(sig.(syscall.Signal)), nil
	case ui.IsClosedPipe(err):
		return statusOf(syscall.SIGPIPE), nil
	case err != nil:
		return 0, lostCommand(err)
	case exit.GetError() != "":
		fmt.Fprintf(c.Stderr, "wardenctl: error: %s\n", ui.Redact(ui.Clean(exit.GetError())))
	}
	return ui.CommandStatus(exit.GetCode()), nil
}

// lostCommand explains a broken connection to the daemon. It returns other errors unchanged.
func lostCommand(err error) error {
	if st, ok := status.FromError(err); ok && st.Code() == codes.Unavailable && len(st.Details()) == 0 {
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "running the command", "the connection to the daemon was lost"),
			"the node kills the command; check what the command has done before you repeat it")
	}
	return err
}

// sendInput sends the input and then its end. It returns an error only if reading fails. The end is
// not sent then, because the command must not take a part of its input for the whole.
func sendInput(stdin io.Reader, send func(*api.ExecInput) bool) error {
	for buf := make([]byte, api.ExecChunkMax); ; {
		n, err := stdin.Read(buf)
		switch {
		case n > 0 && !send(&api.ExecInput{Of: &api.ExecInput_Stdin{Stdin: bytes.Clone(buf[:n])}}):
			return nil
		case errors.Is(err, io.EOF):
			send(&api.ExecInput{Of: &api.ExecInput_StdinClosed{StdinClosed: true}})
			return nil
		case err != nil:
			return warden.Recode(warden.CodeInternal, "reading standard input", err)
		}
	}
}

// copyOutput writes the command's output unchanged until the command has ended.
func copyOutput(call *api.ExecCall, stdout, stderr io.Writer) (*api.ExecExit, error) {
	for {
		out, err := call.Recv()
		switch {
		case err != nil || out.GetExit() != nil:
			return out.GetExit(), err
		case len(out.GetStdout()) > 0:
			_, err = stdout.Write(out.GetStdout())
		case len(out.GetStderr()) > 0:
			_, err = stderr.Write(out.GetStderr())
		}
		if err != nil {
			return nil, warden.Recode(warden.CodeInternal, "writing the output", err)
		}
	}
}

// terminalSize returns the size of the user's terminal, or 24 by 80 if there is no terminal.
func terminalSize(c *ui.Console) *api.TerminalSize {
	for _, stream := range []any{c.Stdout.W, c.Stdin, c.Stderr} {
		if file := ui.TerminalOf(stream); file != nil {
			if columns, rows, err := term.GetSize(int(file.Fd())); err == nil && columns > 0 && rows > 0 {
				return &api.TerminalSize{Rows: uint32(rows), Columns: uint32(columns)}
			}
		}
	}
	return &api.TerminalSize{Rows: 24, Columns: 80}
}

// sendSizes sends each size of the user's terminal that differs from the last one, until done is
// closed.
func sendSizes(c *ui.Console, done <-chan struct{}, last *api.TerminalSize, send func(*api.ExecInput) bool) {
	resized, stop := ui.Resizes()
	defer stop()
	for {
		if size := terminalSize(c); size.Rows != last.Rows || size.Columns != last.Columns {
			last = size
			send(&api.ExecInput{Of: &api.ExecInput_Resize{Resize: size}})
		}
		select {
		case <-resized:
		case <-done:
			return
		}
	}
}
