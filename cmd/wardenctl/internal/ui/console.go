// Package ui reads the user's input, and prints tables, objects, progress and errors. It escapes
// control characters in text from nodes, and removes tokens and keys from warnings and errors. The
// package calls no daemon.
package ui

import (
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/term"

	"warden/api"
	"warden/internal/invisible"
	"warden/internal/prompt"
)

// Console holds the standard streams of a run.
type Console struct {
	Stdin  io.Reader
	Stdout *CheckedWriter
	Stderr io.Writer
	asks   *prompt.Terminal // the prompter that Terminal creates on first use
}

// Warn prints a warning; the command goes on.
func (c *Console) Warn(format string, args ...any) {
	fmt.Fprintf(c.Stderr, "wardenctl: warning: %s\n", Redact(Clean(invisible.Explain(fmt.Sprintf(format, args...)))))
}

// WarnAll prints each of the warnings.
func (c *Console) WarnAll(warnings []string) {
	for _, w := range warnings {
		c.Warn("%s", w)
	}
}

// Note prints a remark that is no part of the command's output.
func (c *Console) Note(format string, args ...any) {
	fmt.Fprintf(c.Stderr, "wardenctl: note: %s\n", Clean(fmt.Sprintf(format, args...)))
}

// Printf prints to standard output. The caller escapes text from nodes. Errors: CodeInternal.
func (c *Console) Printf(format string, args ...any) error {
	_, err := fmt.Fprintf(c.Stdout, format, args...)
	return WriteFailed(err)
}

// Println is like Printf, for one line.
func (c *Console) Println(args ...any) error {
	_, err := fmt.Fprintln(c.Stdout, args...)
	return WriteFailed(err)
}

// NoteAfter prints text after the delay d, to explain what the command is waiting for. Nothing is
// printed once stop has been called.
func (c *Console) NoteAfter(d time.Duration, text string) (stop func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() { // ends with stop
		defer close(ended)
		select {
		case <-done:
		case <-time.After(d):
			c.Note("%s", text)
		}
	}()
	return func() { close(done); <-ended }
}

// Each calls f for every target and prints the result. It continues after a failure and returns all
// errors.
func (c *Console) Each(targets []string, f func(target string) (string, error)) error {
	var failed []error
	for _, target := range targets {
		line, err := f(target)
		if err != nil {
			failed = append(failed, err)
			continue
		}
		if line != "" {
			c.Println(line)
		}
	}
	return Join(failed...)
}

// Changed prints the warnings of a change.
func (c *Console) Changed(reply *api.ChangeReply) {
	c.WarnAll(reply.GetWarnings())
	c.Silent(reply.GetSilentManagers())
}

// Outcome takes the results of an API call that makes a change. It prints the warnings in reply,
// and returns err unchanged.
func (c *Console) Outcome(reply *api.ChangeReply, err error) error {
	c.Changed(reply)
	return err
}

// Silent warns of managers that have not acknowledged a change.
func (c *Console) Silent(managers []string) {
	for _, id := range managers {
		c.Warn("manager %s has not acknowledged the change; its lease has expired, so it sends no orders to nodes until it has caught up", id)
	}
}

// Terminal returns a prompter if standard input is a terminal, and nil otherwise.
func (c *Console) Terminal() *prompt.Terminal {
	if c.asks == nil {
		c.asks = prompt.On(c.Stdin, c.Stderr)
	}
	return c.asks
}

// TerminalOf returns the stream as a file if it is a terminal, and nil otherwise.
func TerminalOf(stream any) *os.File {
	if file, ok := stream.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return file
	}
	return nil
}

// CheckedWriter remembers the first failed write, so that output that never arrived is not reported
// as success.
type CheckedWriter struct {
	W   io.Writer
	Err error
}

func (c *CheckedWriter) Write(p []byte) (int, error) {
	n, err := c.W.Write(p)
	if err != nil && c.Err == nil {
		c.Err = err
	}
	return n, err
}
