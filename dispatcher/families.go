package dispatcher

import (
	"warden"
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

// showFamilies puts the node's report of its families into s.description if all managers know the
// field, and takes it out otherwise. It reports whether that changed the description. The caller
// holds s.mu.
func (s *session) showFamilies() bool {
	want := s.families
	if s.d.cfg.Store.View().ApplyVersion() < warden.IPv6Version {
		want = nil
	}
	if s.description.GetNetwork().GetFamilies() == want {
		return false
	}
	s.description = api.Shallow(s.description)
	s.description.Network = api.Shallow(s.description.Network)
	s.description.Network.Families = want
	return true
}
