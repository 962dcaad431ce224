package unixsocket

import (
	"errors"
	"net"
)

// PeerUID asks the kernel for the user ID of the process that has connected. It returns
// errors.ErrUnsupported on a system that cannot tell.
func PeerUID(c net.Conn) (uid int, err error) {
	u, ok := c.(*net.UnixConn)
	if !ok {
		return 0, errors.New("not a Unix socket")
	}
	raw, err := u.SyscallConn()
	if err != nil {
		return 0, err
	}
	if closed := raw.Control(func(fd uintptr) { uid, err = peerOf(fd) }); closed != nil {
		return 0, closed
	}
	return uid, err
}
