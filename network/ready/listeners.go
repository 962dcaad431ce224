package ready

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/network/ipv6"
)

// Listener is a socket that clients can call: a listening TCP socket, or a UDP socket that is bound
// but not connected.
type Listener struct {
	Protocol api.Protocol
	// At has an IPv6 address only if the socket takes no IPv4 clients. 0.0.0.0 stands for all
	// addresses, and :: for all IPv6 addresses.
	At    netip.AddrPort
	Inode uint64 // 0 for a socket of the kernel
	UID   uint32 // the user who opened the socket
}

const (
	// openPorts is the first port that every user may open.
	openPorts = 1024
	// firstUser is the first uid that is not a system account, as in login.defs(5).
	firstUser = 1000
)

// IsClient reports whether the socket may belong to a UDP client, which looks like a server with a
// high port. Resolvers choose among all unprivileged ports.
func (l Listener) IsClient() bool {
	return l.Protocol == api.Protocol_PROTOCOL_UDP && l.At.Port() >= openPorts
}

// IsSystem reports whether the socket looks like that of a server that root has set up: it has a
// privileged port, or belongs to a system account. A UDP port that the kernel may have chosen does
// not count, because its program gets another port at each start.
func (l Listener) IsSystem() bool {
	return l.At.Port() < openPorts || l.UID < firstUser && !(l.IsClient() && l.At.Port() >= clientPorts)
}

// Listeners returns those of AllListeners that IPv4 clients can call.
func Listeners() (all []Listener, err error) {
	all, err = AllListeners()
	return slices.DeleteFunc(all, func(l Listener) bool { return l.At.Addr().Is6() }), err
}

// AllListeners returns the listeners of the calling thread's network namespace. Its cost does not
// depend on the number of TCP connections.
func AllListeners() (all []Listener, err error) {
	var t tables
	if t.fd, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG); err != nil {
		return nil, fmt.Errorf("reading which ports are open: %w", err)
	}
	defer t.close()
	t.bound()
	add := func(p api.Protocol) func(socket) bool {
		return func(s socket) bool {
			if s.device == ipv6.NoDevice { // The socket only reserves its port.
				return true
			}
			at := s.local.Addr().Unmap()
			if at == netip.IPv6Unspecified() && !s.isIPv6Only {
				at = netip.IPv4Unspecified()
			}
			all = append(all, Listener{p, netip.AddrPortFrom(at, s.local.Port()), uint64(s.inode), s.uid})
			return true
		}
	}
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		failed := errors.Join(
			t.list(family, unix.IPPROTO_TCP, 1<<stateListen, add(api.Protocol_PROTOCOL_TCP)),
			t.list(family, unix.IPPROTO_UDP, 1<<stateClose, add(api.Protocol_PROTOCOL_UDP)))
		if failed != nil && family == unix.AF_INET { // a kernel may lack IPv6
			err = fmt.Errorf("reading which ports are open: %w", failed)
		}
	}
	return all, err
}
