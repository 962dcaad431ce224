package dispatcher

import (
	"warden/api"
	"warden/internal/network/families"
)

// cutFamilies returns a copy of the report without malformed addresses and unknown fields.
func cutFamilies(f *api.HostFamilies) *api.HostFamilies {
	if f == nil {
		return nil
	}
	return &api.HostFamilies{RoutesIpv4: f.RoutesIpv4, RoutesIpv6: f.RoutesIpv6, Ipv6Ips: families.Texts(families.IPs(f)), Obstacle: f.Obstacle}
}
