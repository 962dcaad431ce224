package plane

import (
	"errors"
	"net/netip"

	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/network/ipv6"
	"warden/network/ready"
)

// This file decides who has a published port over IPv6. A program that keeps the whole port keeps
// it in both families. A program that listens only over IPv6 keeps only its IPv6 addresses, so that
// allowing IPv6 takes no IPv4 client from a service. The node remembers such programs even while
// the zone forbids IPv6.

// reservation keeps programs from opening a port over IPv6.
type reservation struct {
	address netip.Addr
	sockets []int // at most one
}

// holdIPv6 reserves the ports of p.held over IPv6, and releases all others. want has the ID of the
// service for each port. holdIPv6 adds the ports that turn out to be in use to p.beside.
func (p *ports) holdIPv6(want map[port]string, hasRanges func(id string) bool) {
	addresses := p.addressesToReserve()
	// A port takes one socket here, and usually two for IPv4.
	room := map[bool]int{false: socketsMax / 2, true: rangeSocketsMax() / 2} // by hasRanges
	for at, r := range p.heldIPv6 {
		if r.address != addresses[at] {
			closeAll(r.sockets)
			delete(p.heldIPv6, at)
			continue
		}
		room[hasRanges(want[at])] -= len(r.sockets)
	}
	switch {
	case !p.allowsIPv6:
		p.heldIPv6 = nil
	case p.heldIPv6 == nil:
		p.heldIPv6 = map[port]reservation{}
	}
	for at, address := range addresses {
		if _, ok := p.heldIPv6[at]; ok {
			continue
		}
		sockets, isFree := claimIPv6(at, address)
		switch id := want[at]; {
		case !isFree: // No census has seen the program yet, so its address is unknown.
			p.beside[place{at, netip.IPv6Unspecified()}] = id
		case room[hasRanges(id)] > 0:
			room[hasRanges(id)] -= len(sockets)
			p.heldIPv6[at] = reservation{address, sockets}
			continue
		default:
			p.heldIPv6[at] = reservation{address: address}
		}
		closeAll(sockets)
	}
}

// addressesToReserve returns the IPv6 address at which to bind each port that services get.
func (p *ports) addressesToReserve() map[port]netip.Addr {
	if !p.allowsIPv6 {
		return nil
	}
	addresses := map[port]netip.Addr{}
	for at := range p.held {
		if p.programs.had[place{at, netip.IPv6Unspecified()}] == nil {
			addresses[at] = netip.IPv6Unspecified()
		}
	}
	// A program at a single address must be able to listen there again. So bind an address that no
	// host has. That leaves the program's address free, and still keeps other programs from [::].
	for at := range p.programs.had {
		if at.address.Is6() && addresses[at.port].IsValid() {
			addresses[at.port] = ipv6.Hidden
		}
	}
	return addresses
}

// claimIPv6 is like claim for one IPv6 address.
func claimIPv6(at port, address netip.Addr) (sockets []int, isFree bool) {
	s, err := unix.Socket(unix.AF_INET6, at.socketType()|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, true
	}
	_ = unix.SetsockoptInt(s, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 1)
	_ = unix.SetsockoptInt(s, unix.IPPROTO_IP, unix.IP_FREEBIND, 1)
	err = at.bind(s, &unix.SockaddrInet6{Port: int(at.number), Addr: address.As16()})
	// A UDP socket would swallow the datagrams that arrive while no task is ready, and a census
	// would mistake the socket for a program. Connecting would narrow the socket to one address, so
	// tie it to a device that does not exist. Bind first, because a tied socket cannot bind a
	// single address.
	if at.protocol == api.Protocol_PROTOCOL_UDP {
		_ = unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_BINDTOIFINDEX, ipv6.NoDevice)
	}
	return []int{s}, !errors.Is(err, unix.EADDRINUSE)
}

// isLateOverIPv6 reports whether an IPv6 listener must yield to a service that had the port first.
// As with IPv4, a system server keeps a single address at which it was able to listen.
func (p *ports) isLateOverIPv6(l ready.Listener) bool {
	at := placeOf(l)
	_, isHeld := p.heldIPv6[at.port]
	isNew := p.programs.had[at] == nil
	return isHeld && isNew && (at.address.IsUnspecified() || !l.IsSystem())
}

// isOffered reports whether published ports answer at the address, unless a program keeps it.
func (p *ports) isOffered(a netip.Addr) bool {
	return a.Is4() || (p.allowsIPv6 && !a.IsLoopback() && !a.IsLinkLocalUnicast())
}

// isKeptOverIPv6 reports whether a program listens on the port at an IPv6 address that a service
// would otherwise get.
func (p *ports) isKeptOverIPv6(wanted port) bool {
	for at, had := range p.programs.had {
		if at.port == wanted && at.address.Is6() && had.isPresent && p.isOffered(at.address) {
			return true
		}
	}
	return false
}
