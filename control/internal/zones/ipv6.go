package zones

import (
	"slices"

	"warden/api"
	"warden/internal/clients/specrule"
	"warden/store"
)

// ipv6Warnings says what a zone opens when it begins to allow IPv6.
func ipv6Warnings(v *store.View, now, next *api.Zone) []string {
	if now.TaskPolicy.GetIpv6Allowed() || !next.TaskPolicy.GetIpv6Allowed() {
		return nil
	}
	ports := map[string][]*api.PortConfig{}
	for _, sv := range v.Services() {
		name, zone := sv.GetSpec().GetName(), sv.GetSpec().GetTask().GetZone()
		for _, p := range sv.GetPorts() {
			// A port from another zone answers only if that zone allows IPv6 too.
			isGuest := slices.Contains(p.GetZones(), next.Name) && v.Zone(zone).GetTaskPolicy().GetIpv6Allowed()
			if zone == next.Name || isGuest {
				ports[name] = append(ports[name], p)
			}
		}
	}
	return specrule.IPv6Openings(now.TaskPolicy, next.TaskPolicy, ports)
}
