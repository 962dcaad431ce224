//go:build unix

package ui

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/term"
)

// MakeRaw makes the terminal pass on every key, including Ctrl-C, until restore is called. The
// caller reads the input from keys.
func MakeRaw(terminal *os.File) (keys io.Reader, restore func(), err error) {
	fd := int(terminal.Fd())
	before, err := term.MakeRaw(fd)
	return terminal, func() { term.Restore(fd, before) }, err
}

// Resizes returns a channel that receives whenever the terminal's size may have changed.
func Resizes() (resized <-chan os.Signal, stop func()) {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGWINCH)
	return c, func() { signal.Stop(c) }
}

// IsClosedPipe reports whether a write has failed because the reader of the pipe has gone.
func IsClosedPipe(err error) bool { return errors.Is(err, syscall.EPIPE) }

// KeepRunningInBackground makes a read of the terminal fail with EIO while the process is in the
// background. Such a read would otherwise stop the process.
func KeepRunningInBackground() { signal.Ignore(syscall.SIGTTIN) }

// Detach keeps the terminal's Ctrl-C away from the command.
func Detach(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }
