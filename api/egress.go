package api

import (
	"fmt"
	"slices"

	"warden"
	"warden/internal/namelist"
	"warden/internal/network/egress"
	"warden/internal/shellword"
)

// HasEgress reports whether the policy has a setting that needs warden.EgressVersion.
func (p *TaskPolicy) HasEgress() bool { return p.GetEgressListed() || len(p.GetEgressAllowed()) > 0 }

// EgressList parses the zone's egress list. It returns nil, which allows everything, for an open
// zone.
func (p *TaskPolicy) EgressList() *egress.List {
	return egress.New(p.GetEgressListed(), p.GetEgressAllowed())
}

// EgressList is like TaskPolicy.EgressList.
func (s *NetworkSettings) EgressList() *egress.List {
	return egress.New(s.GetEgressListed(), s.GetEgressAllowed())
}

// CheckEgress refuses a malformed egress list. Errors: CodeInvalid, CodeTooLarge.
func (p *TaskPolicy) CheckEgress() error { return egress.Check(p.GetEgressAllowed()) }

// HostNetworkRules is a message with a zone's rules: a Zone, CharterRules or an AssignmentSet.
type HostNetworkRules interface {
	GetHostNetworkForbidden() bool
	GetTaskPolicy() *TaskPolicy
}

// ForbidsHostNetwork reports whether a zone keeps new tasks off the host network. An egress list
// does that too, because the packet filter does not see the connections of such tasks.
func ForbidsHostNetwork(zone HostNetworkRules) bool {
	return ForbidsHostNetworkAt(warden.ApplyVersion, zone)
}

// ForbidsHostNetworkAt is like ForbidsHostNetwork, with the rules of an apply version.
func ForbidsHostNetworkAt(applyVersion uint32, zone HostNetworkRules) bool {
	return zone.GetHostNetworkForbidden() || applyVersion >= warden.EgressVersion && zone.GetTaskPolicy().GetEgressListed()
}

// RefusesHostNetwork reports whether the zone refuses the spec because it uses the host network. A
// protected service's allowance lifts the ban.
func RefusesHostNetwork(applyVersion uint32, zone HostNetworkRules, service string, spec *TaskSpec) bool {
	allowed := applyVersion >= warden.ProtectedVersion && zone.GetTaskPolicy().Protected(service).GetHostNetwork()
	return spec.SharesHostNetwork() && ForbidsHostNetworkAt(applyVersion, zone) && !allowed
}

// HostNetworkRefusal returns the error for a service that RefusesHostNetwork refuses. For a
// protected service, the hint names the allowance, so that an admin does not open the whole zone.
func HostNetworkRefusal(name string, zone HostNetworkRules, service string) error {
	why, hint := "", "add --network NAME or --publish; or --network bridge, if the service needs only the outside world"
	if !zone.GetHostNetworkForbidden() {
		why = ", which would bypass its egress list"
	}
	if zone.GetTaskPolicy().Protected(service) != nil {
		hint += ". From the host network, a task reaches every task of its node. To allow that for this service alone, run " +
			"`wardenctl zone update --protect " + service + " --host-network allow " + name + "`"
	}
	return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s forbids the host network%s", name, why), hint)
}

// UsesEngineBridge reports whether a task is on the default bridge of a Docker Engine, as the
// images of services from before warden.NetworksVersion are.
func (s *TaskSpec) UsesEngineBridge() bool { return s.GetNetwork() == nil && !s.SharesHostNetwork() }

// checkBridge refuses an engine's bridge in a zone with an egress list. A service may keep the
// bridge of had, its current spec.
func (p *TaskPolicy) checkBridge(spec, had *TaskSpec) error {
	zone := spec.GetZone()
	if !p.GetEgressListed() || !spec.UsesEngineBridge() || had != nil && had.GetZone() == zone && had.UsesEngineBridge() {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s has an egress list, which the Docker Engine's bridge would bypass", zone),
		"use Warden's own network bridge instead: give `--network bridge`, or `--network-add bridge` in an update")
}

// ChangesEgress reports whether the request has a field of the egress list.
func (r *UpdateZoneRequest) ChangesEgress() bool {
	return r.EgressListed != nil || len(r.EgressAdd)+len(r.EgressRemove) > 0
}

// changeEgress applies the request's changes of the egress list to p, in place.
func (p *TaskPolicy) changeEgress(r *UpdateZoneRequest) (err error) {
	if r.EgressListed != nil {
		p.EgressListed = *r.EgressListed
	}
	p.EgressAllowed, err = egress.Change(p.EgressAllowed, r.EgressRemove, r.EgressAdd)
	return err
}

// EgressWarnings returns a warning for each part of r that has no effect. was is the policy before
// r, and p is the policy after it. Pure.
func (p *TaskPolicy) EgressWarnings(zone string, was *TaskPolicy, r *UpdateZoneRequest) (warnings []string) {
	warnings = p.idleEntries(shellword.Quote(zone), r.EgressAdd)
	if p.GetEgressListed() && r.HostNetworkForbidden != nil && !*r.HostNetworkForbidden {
		warnings = append(warnings, "the host network stays forbidden while the zone has --egress listed")
	}
	removed, _ := egress.ParseAll(r.EgressRemove) // Changed has refused malformed entries.
	var absent, covered []string
	list := egress.New(len(removed) > 0, p.GetEgressAllowed())
	for _, rule := range removed {
		entry, found := list.Find(rule)
		// An entry such as ::/0 opens no private address to tasks.
		closes := p.GetIpv6Allowed() && rule.IsPrivateIPv6() && !entry.IsPrivateIPv6()
		if found && entry != rule && !closes {
			covered = append(covered, fmt.Sprintf("%s by %s", rule, entry))
		} else if _, had := slices.BinarySearch(was.GetEgressAllowed(), rule.String()); !had {
			absent = append(absent, rule.String())
		}
	}
	if len(absent) > 0 {
		warnings = append(warnings, "--egress-rm removes whole entries, and the list does not have these: "+namelist.Some(absent, entriesShown))
	}
	if len(covered) > 0 {
		warnings = append(warnings, "other entries of the egress list still allow these: "+namelist.Some(covered, entriesShown))
	}
	return warnings
}

// entriesShown is the number of entries that a warning names.
const entriesShown = 5

// idleEntries warns of the added entries that have no effect on the zone's tasks.
func (p *TaskPolicy) idleEntries(zone string, entries []string) (warnings []string) {
	added, _ := egress.ParseAll(entries) // Changed has refused malformed entries.
	var needsList, needsIPv6 bool
	var closed []string
	for _, rule := range added {
		_, applies := rule.OverIPv6()
		switch {
		case !p.GetEgressListed() && !rule.IsPrivateIPv6():
			needsList = true
		case rule.Prefix.Addr().Is4():
		case !applies:
			closed = append(closed, rule.String())
		case !p.GetIpv6Allowed():
			needsIPv6 = true
		}
	}
	if needsList {
		warning := "the zone is open, so its egress list has no effect until you run `wardenctl zone update --egress listed " + zone + "`"
		if p.GetIpv6Allowed() {
			warning += ". Only the entries for private IPv6 addresses apply already"
		}
		warnings = append(warnings, warning)
	}
	if needsIPv6 {
		warnings = append(warnings, "the zone's tasks reach no IPv6 address until you run `wardenctl zone update --ipv6 allow "+zone+"`")
	}
	if len(closed) > 0 {
		warnings = append(warnings, "these entries open nothing to tasks, which reach only global and private IPv6 addresses, "+
			"and no metadata service: "+namelist.Some(closed, entriesShown))
	}
	return warnings
}
