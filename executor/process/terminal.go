package process

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// terminal is a pseudo-terminal of the task: what the program writes to it is the task's output.
type terminal struct{ ours, program *os.File }

// openTerminal opens one that belongs to the user uid.
func openTerminal(uid int) (t terminal, err error) {
	ours, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		return t, err
	}
	n, err := unix.IoctlGetInt(int(ours.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(ours.Fd()), unix.TIOCSPTLCK, 0)
	}
	path := fmt.Sprintf("/dev/pts/%d", n)
	if err == nil && uid != 0 {
		err = os.Chown(path, uid, -1)
	}
	if err == nil {
		t.program, err = os.OpenFile(path, os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		return t, errors.Join(err, ours.Close())
	}
	t.ours = ours
	return t, nil
}

// restTime is how long the rest of the output is waited for when the program has ended: something that it left may hold the terminal.
const restTime = 100 * time.Millisecond

// copy copies the output of the terminal to w. The returned function waits for the end.
func (t terminal) copy(w io.Writer) (drained func()) {
	done := make(chan struct{})
	go func() { // ends when nobody has the terminal open, or with the process
		defer close(done)
		_, _ = io.Copy(w, t.ours)
	}()
	return func() {
		select {
		case <-done:
		case <-time.After(restTime):
		}
	}
}
