package plane

import (
	"net/netip"

	"warden/api"
	"warden/internal/network/ipv6"
	"warden/network/rules"
)

// families returns what the host offers to tasks in IPv4 and IPv6. The caller holds rc.mu.
func (rc *reconciler) families() *api.HostFamilies {
	f, err := rules.HostFamilies()
	if err != nil { // The addresses changed while they were listed. Keep the last report.
		rc.status.mu.Lock()
		defer rc.status.mu.Unlock()
		return rc.status.network.GetFamilies()
	}
	if rc.made != nil {
		f.Obstacle = rc.made.rules.IPv6Obstacle()
	}
	return f
}

// routeFindings returns a finding if the host has no route to an address outside the cluster.
func routeFindings(to netip.Addr) []*api.NetworkFinding {
	if rules.RoutesTo(to) {
		return nil
	}
	hint := "give the host an IPv6 address and a route, or call an IPv4 address"
	if to.Is4() {
		hint = "give the host a route. If it has only IPv6, and your provider has NAT64, call " +
			ipv6.EmbedAddr(ipv6.NAT64, to).String()
	}
	return []*api.NetworkFinding{{Class: "no-route", Text: "its host has no route to " + to.String(), Hint: hint}}
}
