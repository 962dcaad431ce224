package plainhttp

import (
	"cmp"
	"syscall"
)

// bindFreely lets a socket take an address that the host does not have. The option also holds for
// IPv6, and needs no privilege.
func bindFreely(_, _ string, c syscall.RawConn) error {
	var err error
	errControl := c.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_IP, syscall.IP_FREEBIND, 1) })
	return cmp.Or(errControl, err)
}
