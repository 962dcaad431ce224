package rules

import (
	"net"
	"slices"
	"strings"
)

// HostIPsMax is the maximum number of addresses that a node reports for itself.
const HostIPsMax = 16

// HostIPs returns the IPv4 addresses that this host may use as the source of connections, sorted as
// strings.
func HostIPs() (ips []string) {
	devices, err := net.Interfaces()
	if err != nil {
		return nil // managers already know the node's main address
	}
	for _, d := range devices {
		if strings.HasPrefix(d.Name, ours[:2]) || d.Flags&net.FlagUp == 0 {
			continue
		}
		all, _ := d.Addrs() // fails if the device has just been deleted
		for _, a := range all {
			if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && n.IP.IsGlobalUnicast() {
				ips = append(ips, n.IP.String())
			}
		}
	}
	slices.Sort(ips)
	ips = slices.Compact(ips)
	return ips[:min(len(ips), HostIPsMax)]
}
