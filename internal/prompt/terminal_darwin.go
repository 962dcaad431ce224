package prompt

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	getMode = unix.TIOCGETA
	setMode = unix.TIOCSETA
	noKey   = 0xff // _POSIX_VDISABLE
)

// poll reports whether input is waiting or arrives within d. It uses select(2), because poll(2) of
// macOS does not support devices.
func (t *Terminal) poll(d time.Duration) (bool, error) {
	var readable unix.FdSet
	readable.Set(t.fd())
	timeout := unix.NsecToTimeval(d.Nanoseconds())
	n, err := unix.Select(t.fd()+1, &readable, nil, nil, &timeout)
	return n > 0, err
}
