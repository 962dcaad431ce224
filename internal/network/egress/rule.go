// Package egress holds the list of addresses outside the cluster that a zone's tasks may reach. It
// parses entries and decides calls. It does no I/O: the packet filter, the DNS server, the
// forwarder of logs and the mounter of shares each enforce the list for their own connections.
//
// An entry is ADDRESS[/BITS][:PORT[-PORT]][/tcp|/udp|/icmp]:
//
//	10.1.2.3:5432          one TCP port
//	0.0.0.0/0:443          one TCP port of every IPv4 address
//	10.1.0.0/16:60-69/udp  some UDP ports of a prefix
//	10.1.2.3/icmp          ping
//	10.1.2.3               all protocols and ports
//	[2001:db8::/32]:514    IPv6; see ForIPv6
//
// Invariants: each rule has one spelling, which is the only one that a zone stores. An entry that
// does not parse allows nothing.
package egress

import (
	"net/netip"
	"strconv"
	"strings"

	"warden"
)

// Protocol is the number of an IP protocol, or All.
type Protocol uint8

// These are the protocols that an entry can name.
const (
	All  Protocol = 0
	ICMP Protocol = 1
	TCP  Protocol = 6
	UDP  Protocol = 17
)

var suffixes = map[Protocol]string{ICMP: "/icmp", TCP: "/tcp", UDP: "/udp"}

const (
	portMax = 1<<16 - 1
	dnsPort = 53
)

// Rule is a set of destinations: an entry of a list, or what one caller needs.
type Rule struct {
	Prefix   netip.Prefix
	Protocol Protocol
	// First and Last bound the ports. They are 0 and 65535 if the rule names no port.
	First, Last uint16
}

// Call returns the rule for one port of one address.
func Call(to netip.AddrPort, protocol Protocol) Rule {
	return Rule{Host(to.Addr()).Prefix, protocol, to.Port(), to.Port()}
}

// Host returns the rule for all protocols and ports of one address.
func Host(a netip.Addr) Rule {
	a = a.Unmap().WithZone("")
	return Rule{Prefix: netip.PrefixFrom(a, a.BitLen()), Last: portMax}
}

// HasPorts reports whether the rule is limited to some ports.
func (r Rule) HasPorts() bool { return r.First != 0 || r.Last != portMax }

// String returns the rule's one spelling, which always names the protocol of a port.
func (r Rule) String() string {
	text := r.Prefix.String()
	if r.Prefix.IsSingleIP() {
		text = r.Prefix.Addr().String()
	}
	if r.HasPorts() {
		if r.Prefix.Addr().Is6() {
			text = "[" + text + "]"
		}
		if text += ":" + strconv.Itoa(int(r.First)); r.Last != r.First {
			text += "-" + strconv.Itoa(int(r.Last))
		}
	}
	return text + suffixes[r.Protocol]
}

// Parse returns the rules of an entry as people type it. A port without a protocol means TCP, as it
// does for published ports. Only port 53 then gives two rules, because DNS needs UDP and TCP.
// Errors: CodeInvalid.
func Parse(entry string) ([]Rule, error) {
	refuse := func(why, hint string) ([]Rule, error) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the destination %q %s", warden.Clip(entry), why), hint)
	}
	const forms = "write ADDRESS[/BITS][:PORT[-PORT]][/tcp|/udp|/icmp], such as 10.1.2.3:5432, 0.0.0.0/0:443 or [2001:db8::1]:514"
	text, r := strings.ToLower(strings.TrimSpace(entry)), Rule{Last: portMax}
	for protocol, suffix := range suffixes {
		if strings.HasSuffix(text, suffix) {
			r.Protocol = protocol
		}
	}
	address, ports, hasPorts := splitPorts(strings.TrimSuffix(text, suffixes[r.Protocol]))
	a, err := netip.ParseAddr(address)
	if r.Prefix = netip.PrefixFrom(a, a.BitLen()); err != nil {
		r.Prefix, err = netip.ParsePrefix(address)
	}
	switch {
	case err != nil && strings.ContainsAny(address, "ghijklmnopqrstuvwxyz"):
		return refuse("is not an IP address or a prefix", "the packet filter knows no host names; "+forms)
	case err != nil || a.Zone() != "" || r.Prefix.Addr().Is4In6():
		return refuse("is not an IP address or a prefix", forms)
	case r.Prefix != r.Prefix.Masked():
		return refuse("has bits set behind its prefix", "write "+r.Prefix.Masked().String()+", or "+r.Prefix.Addr().String()+" for one host")
	case r.Prefix.IsSingleIP() && r.Prefix.Addr().IsUnspecified():
		return refuse("is no host's address", "write "+r.Prefix.Addr().String()+"/0 for every address")
	case r.Protocol == ICMP && (hasPorts || r.Prefix.Addr().Is6()):
		return refuse("cannot be used with ICMP", "write an IPv4 address or prefix without a port, such as 10.1.2.3/icmp")
	case !hasPorts:
		return []Rule{r}, nil
	}
	var ok bool
	if r.First, r.Last, ok = parsePorts(ports); !ok {
		return refuse("has a bad port: write a number from 1 to 65535, or a range such as 8000-8100", forms)
	}
	if r.Protocol != All {
		return []Rule{r}, nil
	}
	if r.Protocol = TCP; r.First == dnsPort && r.Last == dnsPort {
		return []Rule{r, {r.Prefix, UDP, dnsPort, dnsPort}}, nil
	}
	return []Rule{r}, nil
}

// splitPorts separates an address or a prefix from its ports. With ports, IPv6 needs brackets.
func splitPorts(text string) (address, ports string, hasPorts bool) {
	if inner, ok := strings.CutPrefix(text, "["); ok {
		if address, ok = strings.CutSuffix(inner, "]"); ok {
			return address, "", false
		}
		if address, ports, ok = strings.Cut(inner, "]:"); ok {
			return address, ports, true
		}
	}
	if strings.Count(text, ":") == 1 {
		return strings.Cut(text, ":")
	}
	return text, "", false
}

func parsePorts(text string) (first, last uint16, ok bool) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	a, err := strconv.ParseUint(from, 10, 16)
	b, err2 := strconv.ParseUint(to, 10, 16)
	return uint16(a), uint16(b), err == nil && err2 == nil && 0 < a && a <= b
}
