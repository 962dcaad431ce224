package egress

import (
	"net/netip"
	"slices"

	"warden"
	"warden/internal/network/ipv6"
)

// ICMPv6 is the protocol that an IPv4 entry with /icmp allows at its NAT64 addresses.
const ICMPv6 Protocol = 58

// ForIPv6 returns the list that decides the IPv6 calls of a zone's tasks. It is never nil, because
// even an open zone reaches a private address only with an entry: clouds keep their own services at
// such addresses. For the same reason, an entry such as ::/0 stands only for the internet.
//
// The entries for an IPv4 address also apply to its address behind NAT64. A wide entry may
// include addresses that are always closed, so the caller must check ipv6.Closed first.
func ForIPv6(listed bool, entries []string) *List {
	var all []Rule
	if !listed {
		all = []Rule{{Prefix: ipv6.Global, Last: portMax}, {Prefix: ipv6.NAT64, Last: portMax}}
	}
	for _, r := range parseEach(entries) {
		if r, applies := r.OverIPv6(); applies {
			all = append(all, r)
		}
	}
	return listOf(all)
}

// OverIPv6 returns the IPv6 calls that an entry allows to tasks. If there are none, applies is
// false.
func (r Rule) OverIPv6() (_ Rule, applies bool) {
	switch {
	case r.Prefix.Addr().Is4():
		r.Prefix = ipv6.Embed(ipv6.NAT64, r.Prefix)
		if r.Protocol == ICMP {
			r.Protocol = ICMPv6
		}
	case covers(r.Prefix, ipv6.Global):
		r.Prefix = ipv6.Global
	}
	return r, r.inside(listable...) && !r.inside(ipv6.Closed...)
}

// IsPrivateIPv6 reports whether the rule has only addresses that even an open zone must list.
func (r Rule) IsPrivateIPv6() bool { return r.inside(ipv6.Private, ipv6.LocalNAT64) }

// CheckIPv6 refuses a list whose IPv6 part does not fit into the packet filter. Replicas and
// guarded nodes accept such a list, and the filter then allows only a part of it. Errors:
// CodeTooLarge.
func CheckIPv6(listed bool, entries []string) error {
	if _, ranges := ForIPv6(listed, entries).DisjointIPv6(); len(ranges) <= 2*RangesMax {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeTooLarge, "",
		"with IPv6, the entries of the egress list overlap so much that the packet filter would need more than %d ranges", 2*RangesMax),
		"remove single ports of wide IPv6 prefixes, or join them into ranges of ports")
}

// listable has the prefixes inside which an entry applies to tasks.
var listable = []netip.Prefix{ipv6.Global, ipv6.Private, ipv6.NAT64, ipv6.LocalNAT64}

// inside reports whether one of the prefixes has all addresses of the rule.
func (r Rule) inside(prefixes ...netip.Prefix) bool {
	return slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return covers(p, r.Prefix) })
}

func covers(outer, inner netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}
