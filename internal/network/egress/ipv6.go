package egress

import (
	"net/netip"
	"slices"

	"warden/internal/network/ipv6"
)

// ICMPv6 is the protocol for which an entry with /icmp stands behind NAT64.
const ICMPv6 Protocol = 58

// ForIPv6 returns the list that decides the IPv6 calls of a zone's tasks. It is never nil, because
// even an open zone reaches a private address only with an entry: clouds keep their own services at
// such addresses. For the same reason, an entry such as ::/0 stands only for the internet.
//
// The rules for an IPv4 address also decide about its address behind NAT64. The list knows nothing
// of the addresses that are always closed; see ipv6.Closed.
func ForIPv6(listed bool, entries []string) *List {
	var all []Rule
	if !listed {
		all = []Rule{{Prefix: ipv6.Global, Last: portMax}, {Prefix: ipv6.NAT64, Last: portMax}}
	}
	for _, r := range parseEach(entries) {
		switch {
		case r.Prefix.Addr().Is4():
			r.Prefix = ipv6.Embed(ipv6.NAT64, r.Prefix)
			if r.Protocol == ICMP {
				r.Protocol = ICMPv6
			}
		case covers(r.Prefix, ipv6.Global):
			r.Prefix = ipv6.Global
		case !slices.ContainsFunc(listable, func(p netip.Prefix) bool { return covers(p, r.Prefix) }):
			continue
		}
		all = append(all, r)
	}
	return listOf(all)
}

// listable has the prefixes inside which an entry applies to tasks.
var listable = []netip.Prefix{ipv6.Global, ipv6.Private, ipv6.NAT64, ipv6.LocalNAT64}

func covers(outer, inner netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}
