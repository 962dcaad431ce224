//go:build unix

package prompt

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// interrupts are the signals that end a question.
var interrupts = []os.Signal{unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT, unix.SIGTSTP}

// quiet sets the terminal mode for reading an answer. Echo and input translation are off. Line
// buffering is off too, because the kernel truncates lines at 4095 bytes. Ctrl-C still
// interrupts. Ctrl-Z is disabled, because a shell would resume the process with echo on.
func (t *Terminal) quiet() (keys editKeys, restore func(), err error) {
	before, err := unix.IoctlGetTermios(t.fd(), getMode)
	if err != nil {
		return keys, nil, err
	}
	mode := *before
	mode.Lflag &^= unix.ECHO | unix.ECHONL | unix.ICANON | unix.IEXTEN
	mode.Lflag |= unix.ISIG
	mode.Iflag &^= unix.ICRNL | unix.INLCR | unix.IGNCR | unix.ISTRIP | unix.IXON | unix.PARMRK
	mode.Cc[unix.VMIN], mode.Cc[unix.VTIME] = 1, 0
	mode.Cc[unix.VSUSP] = noKey
	for i, key := range []int{unix.VERASE, unix.VKILL, unix.VWERASE, unix.VEOF} {
		if before.Cc[key] != noKey {
			keys[i] = before.Cc[key]
		}
	}
	return keys, func() { unix.IoctlSetTermios(t.fd(), setMode, before) }, unix.IoctlSetTermios(t.fd(), setMode, &mode)
}

// control sends an escape sequence to the terminal.
func (t *Terminal) control(sequence string) {
	if _, err := t.in.WriteString(sequence); err == nil {
		return
	}
	// The write fails if standard input is open only for reading, so try the controlling terminal.
	if tty, err := os.OpenFile("/dev/tty", os.O_WRONLY|unix.O_NOCTTY, 0); err == nil {
		tty.WriteString(sequence)
		tty.Close()
	}
}

func (t *Terminal) receive(b []byte) (int, error) {
	for {
		n, err := unix.Read(t.fd(), b)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case err == nil && n <= 0:
			return 0, errors.New("the terminal was closed")
		}
		return max(n, 0), err
	}
}
