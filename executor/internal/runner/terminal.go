package runner

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"warden/executor"
)

// Terminal is a pseudo-terminal of a task. Everything that is written to Program can be read from
// Ours.
type Terminal struct{ Ours, Program *os.File }

// OpenTerminal opens a new pseudo-terminal, which belongs to the user of this process.
func OpenTerminal() (t Terminal, err error) {
	// drain.Copy needs a non-blocking file. Without O_NONBLOCK, the calls of Fd below would make
	// the file blocking.
	ours, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		return t, err
	}
	n, err := unix.IoctlGetInt(int(ours.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(ours.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		t.Program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		return t, errors.Join(err, ours.Close())
	}
	t.Ours = ours
	return t, nil
}

// Resize sets the size of a terminal. The kernel sends SIGWINCH to the terminal's foreground job.
func Resize(terminal *os.File, size executor.TerminalSize) {
	if raw, err := terminal.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.IoctlSetWinsize(int(fd), unix.TIOCSWINSZ, &unix.Winsize{Row: size.Rows, Col: size.Columns})
		})
	}
}
