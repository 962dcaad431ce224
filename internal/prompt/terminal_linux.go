package prompt

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	getMode = unix.TCGETS
	setMode = unix.TCSETS
	noKey   = 0 // _POSIX_VDISABLE
)

// poll reports whether input is waiting or arrives within d.
func (t *Terminal) poll(d time.Duration) (bool, error) {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(t.fd()), Events: unix.POLLIN}}, int(d.Milliseconds()))
	return n > 0, err
}
