package ui

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/windows"
	"golang.org/x/term"
)

// A console interprets escape sequences only on request. Progress and exec need them.
func init() {
	for _, screen := range []*os.File{os.Stdout, os.Stderr} {
		addMode(screen, windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
	}
}

// addMode adds flags to the mode of a console. It does nothing to another file.
func addMode(console *os.File, flags uint32) (restore func()) {
	h := windows.Handle(console.Fd())
	var before uint32
	if windows.GetConsoleMode(h, &before) != nil || windows.SetConsoleMode(h, before|flags) != nil {
		return func() {}
	}
	return func() { windows.SetConsoleMode(h, before) }
}

// MakeRaw makes the terminal pass on every key, including Ctrl-C, until restore is called. The
// caller reads the input from keys.
func MakeRaw(terminal *os.File) (keys io.Reader, restore func(), err error) {
	fd := int(terminal.Fd())
	before, err := term.MakeRaw(fd)
	if err != nil {
		return nil, nil, err
	}
	restoreScreen := addMode(os.Stdout, windows.DISABLE_NEWLINE_AUTO_RETURN)
	return rawKeys{terminal}, func() { restoreScreen(); term.Restore(fd, before) }, nil
}

// rawKeys passes Ctrl-Z on. os.File reports that key as the end of a console's input.
type rawKeys struct{ console *os.File }

func (k rawKeys) Read(p []byte) (int, error) {
	n, err := k.console.Read(p)
	if err == io.EOF {
		return copy(p, "\x1a"), nil
	}
	return n, err
}

// Resizes returns a channel that receives whenever the terminal's size may have changed. Windows
// has no signal for that, so the channel is a ticker's.
func Resizes() (resized <-chan time.Time, stop func()) {
	ticker := time.NewTicker(250 * time.Millisecond)
	return ticker.C, ticker.Stop
}

// IsClosedPipe reports whether a write has failed because the reader of the pipe has gone.
func IsClosedPipe(err error) bool {
	return errors.Is(err, windows.ERROR_BROKEN_PIPE) || errors.Is(err, windows.ERROR_NO_DATA)
}

// KeepRunningInBackground does nothing, because a console has no background.
func KeepRunningInBackground() {}

// Detach does nothing, because a browser does not share the console.
func Detach(*exec.Cmd) {}
