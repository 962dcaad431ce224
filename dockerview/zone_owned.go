package dockerview

import "warden/api"

// setAside returns the members that show a zone's own names and ports, and its protected services.
func setAside(z *api.Zone) []Member {
	var ranges []string
	for _, r := range z.GetOwned().GetPortRanges() {
		ranges = append(ranges, r.Text())
	}
	var services []Object
	for _, s := range z.GetTaskPolicy().GetProtectedServices() {
		services = append(services, Object{{"Name", s.GetName()}, {"Allowance", List(s.Allowance())}})
	}
	members := append(ifAny("NamePrefixes", z.GetOwned().GetNamePrefixes()), ifAny("PortRanges", ranges)...)
	return append(members, ifAny("ProtectedServices", services)...)
}
