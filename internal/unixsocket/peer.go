package unixsocket

import (
	"errors"
	"net"
)

// ask calls f with the file descriptor of c.
func ask[T any](c net.Conn, f func(fd int) (T, error)) (answer T, err error) {
	u, ok := c.(*net.UnixConn)
	if !ok {
		return answer, errors.New("not a Unix socket")
	}
	raw, err := u.SyscallConn()
	if err != nil {
		return answer, err
	}
	if closed := raw.Control(func(fd uintptr) { answer, err = f(int(fd)) }); closed != nil {
		return answer, closed
	}
	return answer, err
}

// PeerUID asks the kernel for the user ID of the process that has connected. It returns
// errors.ErrUnsupported on a system that cannot tell.
func PeerUID(c net.Conn) (int, error) { return ask(c, uidOf) }
