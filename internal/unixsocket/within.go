package unixsocket

import (
	"fmt"
	"net"
	"os"
)

// Within calls f with the address of the socket name in dir. The address goes through Linux's
// /proc/self/fd, because a socket path is limited to 107 bytes.
func Within(network, dir, name string, f func(*net.UnixAddr) error) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return f(&net.UnixAddr{Net: network, Name: fmt.Sprintf("/proc/self/fd/%d/%s", d.Fd(), name)})
}

// ListenWithin creates the socket name in dir. The file stays when the listener is closed.
func ListenWithin(network, dir, name string) (l *net.UnixListener, err error) {
	err = Within(network, dir, name, func(address *net.UnixAddr) error {
		if l, err = net.ListenUnix(network, address); err == nil {
			l.SetUnlinkOnClose(false)
		}
		return err
	})
	return l, err
}
