// Package ipv6 holds the fixed IPv6 addresses that nodes and managers agree on. It does no I/O.
//
// Tasks use IPv6 only towards the outside. A task's IPv6 address is a fixed prefix followed by its
// IPv4 address, so nothing is allocated, and no manager can lie about it.
package ipv6

import (
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"
)

// MinMTU is the smallest MTU at which a device has IPv6 (RFC 8200, section 5).
const MinMTU = 1280

// NoDevice is the index of a device that does not exist. A socket that is tied to it receives
// nothing. It still keeps its port from all sockets that are tied to no device.
const NoDevice = math.MaxInt32

var (
	// Cluster holds all IPv6 addresses that Warden gives out.
	Cluster = netip.MustParsePrefix("fd77:6172:6465::/48")
	// Tasks holds the IPv6 addresses of all tasks.
	Tasks = netip.MustParsePrefix("fd77:6172:6465:6e00::/96")
	// Hidden is the source that a task sees when a task or a node calls a published port.
	Hidden = netip.MustParseAddr("fd77:6172:6465:6e01::1")

	// Global holds the addresses of the internet (RFC 3587).
	Global = netip.MustParsePrefix("2000::/3")
	// Private holds the unique local addresses (RFC 4193).
	Private = netip.MustParsePrefix("fc00::/7")
	// LinkLocal holds the addresses that no router forwards (RFC 4291).
	LinkLocal = netip.MustParsePrefix("fe80::/10")
	// NAT64 holds the addresses at which a translator offers the IPv4 internet (RFC 6052).
	NAT64 = netip.MustParsePrefix("64:ff9b::/96")
	// LocalNAT64 holds the prefixes that a site may choose for its own translators (RFC 8215).
	LocalNAT64 = netip.MustParsePrefix("64:ff9b:1::/48")

	// Closed lists the destinations that no egress list opens.
	Closed = []netip.Prefix{
		Cluster,
		LinkLocal,
		Embed(NAT64, netip.MustParsePrefix("169.254.0.0/16")),
		Embed(NAT64, netip.MustParsePrefix("127.0.0.0/8")), // a translator may run on the host
		// Clouds keep their metadata services at private addresses.
		netip.MustParsePrefix("fd00:ec2::/64"),          // Amazon
		netip.MustParsePrefix("fd20:ce::254/128"),       // Google
		netip.MustParsePrefix("fd00:c1::a9fe:a9fe/128"), // Oracle
		netip.MustParsePrefix("fd00:a9fe:a9fe::1/128"),  // Akamai
		netip.MustParsePrefix("fd00:42::42/128"),        // Scaleway
		netip.MustParsePrefix("fd00:100::100:200/128"),  // Alibaba
	}
)

// IsClosed reports whether one of the prefixes in Closed contains the address.
func IsClosed(a netip.Addr) bool {
	return slices.ContainsFunc(Closed, func(p netip.Prefix) bool { return p.Contains(a) })
}

// OfTask returns the IPv6 address of the task with this IPv4 address.
func OfTask(a netip.Addr) netip.Addr { return EmbedAddr(Tasks, a) }

// EmbedAddr returns the address of a /96 prefix whose last 32 bits are the IPv4 address a.
func EmbedAddr(in netip.Prefix, a netip.Addr) netip.Addr {
	return Embed(in, netip.PrefixFrom(a, 32)).Addr()
}

// Embed returns the part of a /96 prefix whose last 32 bits lie in the IPv4 prefix p.
func Embed(in, p netip.Prefix) netip.Prefix {
	a := in.Addr().As16()
	copy(a[12:], p.Addr().AsSlice())
	return netip.PrefixFrom(netip.AddrFrom16(a), 96+p.Bits())
}

// Embedded returns the last 32 bits of an IPv6 address as an IPv4 address.
func Embedded(a netip.Addr) netip.Addr {
	b := a.As16()
	return netip.AddrFrom4([4]byte(b[12:]))
}

// SharesLink reports whether an IPv6 address lies in the same /64 as one of a node's own addresses.
//
// If another node reports such an address, the node blocks it for its tasks, even though no manager
// has seen it. The node blocks no other reported address, because a false report could then cut the
// tasks off from any host of the internet.
func SharesLink(a netip.Addr, own []netip.Addr) bool {
	return a.Is6() && slices.ContainsFunc(own, LinkOf(a).Contains)
}

// LinkOf returns the /64 that contains an IPv6 address.
func LinkOf(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, 64).Masked() }

// DisabledBy returns the name of the task's sysctl that turns IPv6 off for its device, or "" if
// there is none. As for sysctl(8), dots or slashes separate the parts of a name.
func DisabledBy(sysctls map[string]string) string {
	for _, name := range slices.Sorted(maps.Keys(sysctls)) {
		switch strings.ReplaceAll(name, "/", ".") {
		case "net.ipv6.conf.all.disable_ipv6", "net.ipv6.conf.default.disable_ipv6", "net.ipv6.conf.eth0.disable_ipv6":
			if strings.TrimSpace(sysctls[name]) != "0" {
				return name
			}
		}
	}
	return ""
}
