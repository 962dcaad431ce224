package bed

import (
	"net"

	"warden/internal/netns"
)

// Socket returns the path of the daemon's socket.
func (h *Host) Socket() string { return h.sock }

// Listen opens a TCP port of the host for the test's own process. The caller closes the listener.
func (h *Host) Listen(address string) (l net.Listener, err error) {
	err = netns.Do(netns.Of(h.ns.holder.Process.Pid), func() error {
		l, err = net.Listen("tcp4", address)
		return err
	})
	return l, err
}
