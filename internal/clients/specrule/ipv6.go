package specrule

import (
	"slices"
	"strconv"

	"warden"
	"warden/api"
	"warden/internal/namelist"
	"warden/internal/network/egress"
	"warden/internal/shellword"
)

// IPv6Option marks a network that was created with Docker's EnableIPv6, because Docker's clients
// expect to read the setting back. It has no effect on tasks: their zone decides on IPv6.
const IPv6Option = "warden.posted-ipv6"

// AsksForIPv6 reports whether a network with these options was created with Docker's EnableIPv6.
func AsksForIPv6(options map[string]string) bool { return options[IPv6Option] != "" }

// CheckNetworkIPv6 refuses a network that asks for IPv6 in a zone that forbids it. Errors:
// CodeWrongZone.
func CheckNetworkIPv6(options map[string]string, zone string, p *api.TaskPolicy) error {
	if !AsksForIPv6(options) || p.GetIpv6Allowed() {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s forbids IPv6", zone),
		"leave out the setting, or let an admin run `wardenctl zone update --ipv6 allow "+shellword.Quote(zone)+"`, "+
			"which opens all published ports of the zone to IPv6 clients")
}

// CheckZoneIPv6 refuses a zone that allows IPv6 with an egress list for which the packet filter has
// no room. Errors: CodeTooLarge.
func CheckZoneIPv6(p *api.TaskPolicy) error {
	if !p.GetIpv6Allowed() {
		return nil
	}
	return egress.CheckIPv6(p.GetEgressListed(), p.GetEgressAllowed())
}

// IPv6Openings warns of the ports and egress entries that a zone opens when it begins to allow
// IPv6. was and is are the old and the new policy, and ports has the published ports by service.
func IPv6Openings(was, is *api.TaskPolicy, ports map[string][]*api.PortConfig) (warnings []string) {
	if was.GetIpv6Allowed() || !is.GetIpv6Allowed() {
		return nil
	}
	warn := func(text string, names []string) {
		if len(names) > 0 {
			slices.Sort(names)
			warnings = append(warnings, text+namelist.Some(slices.Compact(names), 5))
		}
	}
	var published, entries []string
	for service, ports := range ports {
		for _, p := range ports {
			if p.GetPublished() == 0 {
				published = append(published, service)
			} else {
				published = append(published, service+" at "+strconv.Itoa(int(p.GetPublished()))+"/"+p.GetProtocol().Word())
			}
		}
	}
	rules, _ := egress.ParseAll(was.GetEgressAllowed()) // A zone stores no malformed entry.
	for _, r := range rules {
		_, applies := r.OverIPv6()
		_, isKept := slices.BinarySearch(is.GetEgressAllowed(), r.String())
		isInForce := is.GetEgressListed() || r.IsPrivateIPv6()
		if r.Prefix.Addr().Is6() && applies && isKept && isInForce {
			entries = append(entries, r.String())
		}
	}
	warn("these published ports also answer on the nodes' IPv6 addresses, even if the hosts' firewalls deny incoming traffic: ", published)
	warn("these earlier entries of the egress list also apply to tasks: ", entries)
	return warnings
}
