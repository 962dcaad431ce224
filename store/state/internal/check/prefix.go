package check

import (
	"fmt"
	"net/netip"

	"warden"
)

// usableRanges lists the address ranges that are not routed on the Internet.
var usableRanges = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("192.168.0.0/16"), netip.MustParsePrefix("100.64.0.0/10"),
	// This range is reserved for network benchmarks (RFC 2544). `swarm init` uses it on hosts with
	// a route to 10.0.0.0/8.
	netip.MustParsePrefix("198.18.0.0/15"),
}

// PrivatePrefix parses an IPv4 prefix and checks that tasks and virtual IPs may use its addresses.
func PrivatePrefix(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	switch {
	case err != nil || !p.Addr().Is4():
		return p, warden.Hint(invalid("%q is not an IPv4 prefix", warden.Clip(text)), "write it as ADDRESS/LENGTH, such as 10.192.0.0/12")
	case p != p.Masked():
		return p, warden.Hint(invalid("%s is an address within a prefix, not a prefix", text), fmt.Sprintf("write %s", p.Masked()))
	}
	for _, r := range usableRanges {
		if r.Bits() <= p.Bits() && r.Contains(p.Addr()) {
			return p, nil
		}
	}
	return p, warden.Hint(invalid("%s is not private: hosts on the Internet may use its addresses", text),
		"use a part of 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16 or 100.64.0.0/10")
}
