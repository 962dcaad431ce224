package unixsocket

import (
	"net"

	"golang.org/x/sys/unix"
)

// Peer asks the kernel for the process at the other end of c, with its user and group.
func Peer(c net.Conn) (*unix.Ucred, error) { return ask(c, credOf) }

func credOf(fd int) (*unix.Ucred, error) {
	return unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
}

func uidOf(fd int) (int, error) {
	cred, err := credOf(fd)
	if err != nil {
		return 0, err
	}
	return int(cred.Uid), nil
}
