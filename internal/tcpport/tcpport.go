// Package tcpport opens a TCP port that is free again as soon as its listener is closed.
//
// A child process shares all sockets between its fork and its exec. A listener that is only closed
// keeps its port for that time, and the next attempt to open the port fails. After this package's
// Close, the port is free at once for a program that sets SO_REUSEADDR, as Go's listeners do.
package tcpport

import (
	"context"
	"net"

	"golang.org/x/sys/unix"
)

// Listen opens the port at address. Its connections have no keepalive.
func Listen(address string) (net.Listener, error) {
	config := net.ListenConfig{KeepAlive: -1}
	l, err := config.Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, err
	}
	return listener{l.(*net.TCPListener)}, nil
}

type listener struct{ *net.TCPListener }

// Close closes the listener, and then shuts the socket down through a duplicate, so that no child's
// copy keeps listening. In this order, a waiting Accept returns net.ErrClosed.
func (l listener) Close() error {
	copied, err := l.File()
	if err != nil {
		return l.TCPListener.Close()
	}
	defer copied.Close()
	err = l.TCPListener.Close()
	// If this fails, the port is free a moment later.
	_ = unix.Shutdown(int(copied.Fd()), unix.SHUT_RDWR)
	return err
}
