// Package netrule has the rules for networks that need no state, so that the store and `wardenctl
// stack config` can share them. All replicas apply them, so a change needs a new apply version.
package netrule

import (
	"fmt"
	"net/netip"

	"warden"
)

// Reserved lists the names that no network can have.
var Reserved = []string{"host", "none", "bridge"}

// The shortest and the longest prefix of a network's subnet.
const (
	subnetMin = 8
	subnetMax = 29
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

// Subnet is like PrivatePrefix for the subnet of a network, and also checks its size.
func Subnet(text string) (netip.Prefix, error) {
	p, err := PrivatePrefix(text)
	if err == nil && (p.Bits() < subnetMin || p.Bits() > subnetMax) {
		return p, warden.Hint(invalid("the subnet %s has %d addresses", p, uint64(1)<<(32-p.Bits())),
			fmt.Sprintf("use a length from /%d to /%d", subnetMin, subnetMax))
	}
	return p, err
}

// Gives reports whether an IPv4 address can be assigned. Addresses that end in 0 or 255 are
// skipped, because some programs mistake them for network or broadcast addresses.
func Gives(address uint32) bool { return address&0xff != 0 && address&0xff != 0xff }

// Usable returns how many addresses can be assigned from the prefix with this first address and
// this number of addresses.
func Usable(first uint32, size int) int {
	const whole = 1 << 8
	switch {
	case size >= whole:
		return size - size/whole*2
	case !Gives(first) || !Gives(first+uint32(size-1)):
		return size - 1
	}
	return size
}

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}
