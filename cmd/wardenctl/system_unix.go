//go:build unix

package main

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/term"
)

// makeRaw makes the terminal pass on every key, including Ctrl-C, until restore is called. The
// caller reads the input from keys.
func makeRaw(terminal *os.File) (keys io.Reader, restore func(), err error) {
	fd := int(terminal.Fd())
	before, err := term.MakeRaw(fd)
	return terminal, func() { term.Restore(fd, before) }, err
}

// resizes returns a channel that receives whenever the terminal's size may have changed.
func resizes() (resized <-chan os.Signal, stop func()) {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGWINCH)
	return c, func() { signal.Stop(c) }
}

// isClosedPipe reports whether a write has failed because the reader of the pipe has gone.
func isClosedPipe(err error) bool { return errors.Is(err, syscall.EPIPE) }

// keepRunningInBackground makes a read of the terminal fail with EIO while the process is in the
// background. Such a read would otherwise stop the process.
func keepRunningInBackground() { signal.Ignore(syscall.SIGTTIN) }

// detach keeps the terminal's Ctrl-C away from the command.
func detach(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }
