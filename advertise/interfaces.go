package advertise

import (
	"net/netip"
	"strings"

	"warden"
)

// Interface is a network interface of this host that is up.
type Interface struct {
	Name  string
	Reach Reach
	Addrs []netip.Addr
}

// Reach classifies an interface by who can reach its addresses.
type Reach int

// The kinds of interfaces, in order of preference for the advertised address.
const (
	Outward Reach = iota // a network card or an equivalent device
	Pair                 // one end of a veth pair, often a container's only interface
	Inward               // one of Warden's devices, or a bridge for local containers or VMs
)

// candidate is an address that a host can be reached at.
type candidate struct {
	ip netip.Addr
	of string
}

// candidates returns the addresses at which other hosts may reach this host. They all come from the
// most preferred kind of interface that has any, and are IPv6 only if that kind has no IPv4
// address. Loopback addresses, link-local addresses and inward interfaces are excluded.
func candidates(all []Interface) []candidate {
	for _, reach := range []Reach{Outward, Pair} {
		for _, v4 := range []bool{true, false} {
			var found []candidate
			for _, i := range all {
				for _, ip := range i.Addrs {
					if i.Reach == reach && ip.Is4() == v4 && ip.IsGlobalUnicast() {
						found = append(found, candidate{ip, i.Name})
					}
				}
			}
			if len(found) > 0 {
				return found
			}
		}
	}
	return nil
}

func list(found []candidate) string {
	var all []string
	for _, c := range found {
		all = append(all, c.ip.String()+" ("+c.of+")")
	}
	return strings.Join(all, ", ")
}

// address returns the address of an interface that the user has named, whatever the interface's
// Reach is. It fails if the interface has no address, or several global ones.
func (i Interface) address() (netip.Addr, error) {
	const op = "finding the address of an interface"
	for _, fits := range []func(netip.Addr) bool{
		func(ip netip.Addr) bool { return ip.Is4() && ip.IsGlobalUnicast() },
		func(ip netip.Addr) bool { return ip.IsGlobalUnicast() },
		func(ip netip.Addr) bool { return !ip.IsLinkLocalUnicast() || ip.Is4() },
	} {
		var found []candidate
		for _, ip := range i.Addrs {
			if fits(ip) {
				found = append(found, candidate{ip, i.Name})
			}
		}
		if len(found) > 1 && found[0].ip.IsGlobalUnicast() {
			return netip.Addr{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%s has several addresses: %s", i.Name, list(found)), "give one of them instead of the interface")
		}
		if len(found) > 0 {
			return found[0].ip, nil
		}
	}
	return netip.Addr{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%s has no address", i.Name), "see `ip addr`, or give an IP address or a host name")
}

// Interfaces returns the interfaces of this host that are up.
func Interfaces() ([]Interface, error) {
	all, err := interfaces()
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "listing network interfaces", err)
	}
	return all, nil
}
