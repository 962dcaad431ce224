package unixsocket

import (
	"errors"
	"net"
	"syscall"
	"time"
)

// Accept returns the next connection. While the process or the system is out of file descriptors or
// memory, it retries once a second.
func Accept(l net.Listener) (net.Conn, error) {
	for {
		c, err := l.Accept()
		if n, _ := errors.AsType[syscall.Errno](err); n != syscall.EMFILE && n != syscall.ENFILE && n != syscall.ENOBUFS && n != syscall.ENOMEM {
			return c, err
		}
		time.Sleep(time.Second)
	}
}
