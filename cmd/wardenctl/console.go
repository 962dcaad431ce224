package main

import (
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/term"

	"warden/api"
	"warden/internal/prompt"
)

// console holds the standard streams of a run.
type console struct {
	stdin  io.Reader
	stdout *checkedWriter
	stderr io.Writer
	asks   *prompt.Terminal // see terminal
}

// warn prints a warning; the command goes on.
func (c *console) warn(format string, args ...any) {
	fmt.Fprintf(c.stderr, "wardenctl: warning: %s\n", redact(clean(fmt.Sprintf(format, args...))))
}

// noteAfter prints text after the delay d, to explain what the command is waiting for. Nothing is
// printed once stop has been called.
func (c *console) noteAfter(d time.Duration, text string) (stop func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() { // ends with stop
		defer close(ended)
		select {
		case <-done:
		case <-time.After(d):
			fmt.Fprintf(c.stderr, "wardenctl: note: %s\n", clean(text))
		}
	}()
	return func() { close(done); <-ended }
}

// each calls f for every target and prints the result. It continues after a failure and returns all
// errors.
func (c *console) each(targets []string, f func(target string) (string, error)) error {
	var failed several
	for _, target := range targets {
		line, err := f(target)
		if err != nil {
			failed = append(failed, err)
			continue
		}
		if line != "" {
			fmt.Fprintln(c.stdout, line)
		}
	}
	if len(failed) == 1 {
		return failed[0]
	}
	if len(failed) > 1 {
		return failed
	}
	return nil
}

// changed prints the warnings of a change.
func (c *console) changed(reply *api.ChangeReply) {
	for _, w := range reply.GetWarnings() {
		c.warn("%s", w)
	}
	c.silent(reply.GetSilentManagers())
}

// silent warns of managers that have not acknowledged a change.
func (c *console) silent(managers []string) {
	for _, id := range managers {
		c.warn("manager %s has not acknowledged the change; its lease has expired, so it sends no orders to nodes until it has caught up", id)
	}
}

// terminal returns a prompter if standard input is a terminal, and nil otherwise.
func (c *console) terminal() *prompt.Terminal {
	if c.asks == nil {
		c.asks = prompt.On(c.stdin, c.stderr)
	}
	return c.asks
}

// terminalOf returns the stream as a file if it is a terminal, and nil otherwise.
func terminalOf(stream any) *os.File {
	if file, ok := stream.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return file
	}
	return nil
}

// checkedWriter remembers the first failed write, so that output that never arrived is not reported
// as success.
type checkedWriter struct {
	w   io.Writer
	err error
}

func (c *checkedWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	if err != nil && c.err == nil {
		c.err = err
	}
	return n, err
}
