package bed

import (
	"net"
	"time"

	"warden/internal/netns"
)

// Socket returns the path of the daemon's socket.
func (h *Host) Socket() string { return h.sock }

// Listen opens a TCP port of the host for the test's own process. The caller closes the listener.
func (h *Host) Listen(address string) (l net.Listener, err error) {
	err = netns.Do(netns.Of(h.pid()), func() error {
		l, err = net.Listen("tcp4", address)
		return err
	})
	return l, err
}

// Dial opens a TCP connection from the host for the test's own process. The address must have an IP
// address, not a name. Any goroutine may call Dial.
func (h *Host) Dial(address string, timeout time.Duration) (c net.Conn, err error) {
	err = netns.Do(netns.Of(h.pid()), func() error {
		c, err = net.DialTimeout("tcp4", address, timeout)
		return err
	})
	return c, err
}
