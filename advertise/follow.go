package advertise

import (
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Kept is the data about its address that a manager stores across restarts. The manager uses it to
// distinguish an address that the host has lost from the address of a NAT.
type Kept struct {
	Advertise string // the daemon's --advertise
	Listen    string // the address that the daemon listens on
	// ListenChosen is true if Listen comes from the node's init or join. ListenFlag is then the
	// daemon's --listen, whose place it takes.
	ListenChosen bool   `json:",omitempty"`
	ListenFlag   string `json:",omitempty"`
	// Own is the advertised address as of the last time that the host itself had that address.
	// Until the advertised address is known, Own lists all addresses of the host.
	Own string
}

// Had reports whether address was one of the host's own addresses.
func (k Kept) Had(address string) bool { return slices.Contains(strings.Fields(k.Own), address) }

// All returns every address at which the host could be reached, separated by spaces, for Kept.Own.
func (h Host) All() string {
	if h.Listen.IsValid() {
		return join(h.Listen, h.Port)
	}
	var all []string
	for _, i := range h.Interfaces {
		for _, ip := range i.Addrs {
			all = append(all, join(ip, h.Port))
		}
	}
	return strings.Join(all, " ")
}

// Follow returns the address that a manager should advertise from now on. address is the HOST:PORT
// that it has advertised so far. was holds the stored settings, and now holds the daemon's current
// settings, on which h is based too. Pure.
//
// A changed --advertise takes precedence. Otherwise a host name stays. An IP address stays if the
// host has it, or never had it, which indicates a NAT. An IP address that the host has lost is
// replaced by the listen address, or else by the host's most similar address.
//
// If a changed --advertise is unusable, Follow returns CodeInvalid together with the address to use
// instead.
func (h Host) Follow(address string, was, now Kept) (string, error) {
	var refused error
	if now.Advertise != was.Advertise && now.Advertise != "" {
		next, err := h.Address(now.Advertise)
		if err == nil {
			return next, nil
		}
		refused = err
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return address, refused
	}
	if _, old, err := net.SplitHostPort(was.Listen); err == nil && old == port {
		port = h.Port
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return net.JoinHostPort(host, port), refused
	}
	listensHere := !h.Listen.IsValid() || h.Listen == ip || was.Listen == now.Listen
	if h.Has(ip) && listensHere || !h.Has(ip) && !was.Had(address) {
		return join(ip, port), refused
	}
	if next, err := h.Address(now.Advertise); now.Advertise != "" && err == nil {
		if host, _, _ := net.SplitHostPort(next); host != ip.String() {
			return next, refused // The advertised interface has a new address.
		}
	}
	if h.Listen.IsValid() {
		return join(h.Listen, port), refused
	}
	if next := nearest(candidates(h.Interfaces), ip); next.IsValid() {
		ip = next
	}
	// A host without any address keeps the old one until it gets a new one.
	return join(ip, port), refused
}

// nearest returns the candidate that shares the longest prefix with ip, or the zero address if
// there are no candidates.
func nearest(found []candidate, ip netip.Addr) netip.Addr {
	for bits := ip.BitLen(); bits >= 0; bits-- {
		prefix, _ := ip.Prefix(bits)
		for _, c := range found {
			if prefix.Contains(c.ip) {
				return c.ip
			}
		}
	}
	if len(found) > 0 { // All candidates are of the other IP family.
		return found[0].ip
	}
	return netip.Addr{}
}
