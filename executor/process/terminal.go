package process

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// terminal is a task's pseudo-terminal. Everything that the program writes to it becomes the task's
// output.
type terminal struct{ ours, program *os.File }

// openTerminal opens a new pseudo-terminal that is owned by uid.
func openTerminal(uid int) (t terminal, err error) {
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
