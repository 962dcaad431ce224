// Package families reads what a node reports about IPv4 and IPv6 on its host. It does no I/O.
//
// A manager of release 0.5 stores the report without a check, so readers trust none of it.
package families

import (
	"net/netip"

	"warden/api"
	"warden/internal/network/ipv6"
)

// IPsMax is the maximum length of HostFamilies.ipv6_ips.
const IPsMax = 16

// Of returns the node's report, or nil if the node has sent none.
func Of(n *api.Node) *api.HostFamilies { return n.GetDescription().GetNetwork().GetFamilies() }

// IPs returns the well-formed addresses among the first IPsMax of a report.
func IPs(f *api.HostFamilies) (ips []netip.Addr) {
	all := f.GetIpv6Ips()
	for _, text := range all[:min(len(all), IPsMax)] {
		if a, err := netip.ParseAddr(text); err == nil && IsHostIP(a) {
			ips = append(ips, a)
		}
	}
	return ips
}

// IsHostIP reports whether a is an IPv6 address at which hosts on other links could call a host.
func IsHostIP(a netip.Addr) bool {
	isPlain := a.Is6() && !a.Is4In6() && a.Zone() == ""
	return isPlain && a.IsGlobalUnicast() && !ipv6.Cluster.Contains(a)
}

// Texts returns the addresses as strings. The result is never nil.
func Texts(ips []netip.Addr) []string {
	texts := make([]string, len(ips))
	for i, a := range ips {
		texts[i] = a.String()
	}
	return texts
}

// Parse returns the addresses of either family among the texts, and skips all other texts.
func Parse(texts ...string) (ips []netip.Addr) {
	for _, text := range texts {
		if a, err := netip.ParseAddr(text); err == nil {
			ips = append(ips, a.Unmap().WithZone(""))
		}
	}
	return ips
}
