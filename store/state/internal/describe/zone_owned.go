package describe

import "warden/api"

// setAside adds the names and ports that a zone owns, and its protected services.
func (f *Facts) setAside(z *api.Zone) {
	f.Add("name_prefixes", z.GetOwned().GetNamePrefixes()...)
	f.Add("port_ranges", Texts(z.GetOwned().GetPortRanges(), (*api.OwnedPorts).Text)...)
	var names, allowances []string
	for _, s := range z.GetTaskPolicy().GetProtectedServices() {
		names = append(names, s.GetName())
		for _, text := range s.Allowance() {
			allowances = append(allowances, s.GetName()+": "+text)
		}
	}
	f.Add("protected_services", names...)
	f.Add("allowances", allowances...)
}
