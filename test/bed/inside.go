package bed

import (
	"net"
	"strings"
	"time"

	"warden/internal/netns"
)

// Socket returns the path of the daemon's socket.
func (h *Host) Socket() string { return h.sock }

// Listen opens a TCP port of the host for the test's own process. The caller closes the listener.
func (h *Host) Listen(address string) (l net.Listener, err error) {
	err = netns.Do(netns.Of(h.pid()), func() error {
		l, err = net.Listen("tcp"+version(address), address)
		return err
	})
	return l, err
}

// ListenUDP is like Listen, for a UDP port.
func (h *Host) ListenUDP(address string) (c net.PacketConn, err error) {
	err = netns.Do(netns.Of(h.pid()), func() error {
		c, err = net.ListenPacket("udp"+version(address), address)
		return err
	})
	return c, err
}

// version returns "6" for an IPv6 address with a port, and otherwise "4".
func version(address string) string {
	if strings.HasPrefix(address, "[") {
		return "6"
	}
	return "4"
}

// Dial opens a TCP connection from the host for the test's own process. The address must have an IP
// address, not a name. Any goroutine may call Dial.
func (h *Host) Dial(address string, timeout time.Duration) (c net.Conn, err error) {
	err = netns.Do(netns.Of(h.pid()), func() error {
		c, err = net.DialTimeout("tcp"+version(address), address, timeout)
		return err
	})
	return c, err
}
