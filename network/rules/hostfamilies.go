package rules

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/network/families"
)

// These addresses of a root name server stand for the internet. They are only looked up in the
// routing tables. An address for documentation would not do, because some hosts discard those.
var (
	internet4 = netip.MustParseAddr("198.41.0.4")
	internet6 = netip.MustParseAddr("2001:503:ba3e::2:30")
)

// HostFamilies returns the routes and IPv6 addresses of this host. It sends no packet.
func HostFamilies() (*api.HostFamilies, error) {
	ips, err := hostIPv6s()
	if err != nil {
		return nil, err
	}
	return &api.HostFamilies{RoutesIpv4: RoutesTo(internet4), RoutesIpv6: RoutesTo(internet6), Ipv6Ips: families.Texts(ips)}, nil
}

// RoutesTo reports whether the host has a route to an address outside the cluster. The kernel's
// lookup also follows the policy rules of a VPN.
func RoutesTo(to netip.Addr) bool {
	found, err := netlink.RouteGet(to.AsSlice())
	if err != nil || len(found) == 0 {
		return false
	}
	source, _ := netip.AddrFromSlice(found[0].Src)
	hasSource := to.Is4() || families.IsHostIP(source)
	return hasSource && isHostDevice(found[0].LinkIndex)
}

// hostIPv6s returns the IPv6 addresses of the host in a fixed order. Temporary addresses come last,
// so they are the first to be left out.
func hostIPv6s() ([]netip.Addr, error) {
	all, err := netlink.AddrList(nil, netlink.FAMILY_V6)
	if err != nil {
		return nil, fmt.Errorf("listing the host's IPv6 addresses: %w", err)
	}
	slices.SortFunc(all, func(a, b netlink.Addr) int {
		return cmp.Or(a.Flags&unix.IFA_F_TEMPORARY-b.Flags&unix.IFA_F_TEMPORARY, slices.Compare(a.IP, b.IP))
	})
	var ips []netip.Addr
	for _, a := range all {
		ip, _ := netip.AddrFromSlice(a.IP)
		isTaken := a.Flags&unix.IFA_F_DADFAILED != 0 // by another host
		isNew := families.IsHostIP(ip) && !isTaken && !slices.Contains(ips, ip)
		if len(ips) < families.IPsMax && isNew && isHostDevice(a.LinkIndex) {
			ips = append(ips, ip)
		}
	}
	return ips, nil
}

// isHostDevice reports whether the device is up, and is none of Warden's.
func isHostDevice(index int) bool {
	link, err := netlink.LinkByIndex(index)
	return err == nil && link.Attrs().Flags&net.FlagUp != 0 && !strings.HasPrefix(link.Attrs().Name, ours[:2])
}
