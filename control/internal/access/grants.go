package access

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/policy"
	"warden/store"
)

// grantPart is a role in one zone. The zone is empty for a role of the whole cluster.
type grantPart struct{ role, zone string }

// grantSet maps each part of an operator's grants to its end, or to 0 if the part lasts.
type grantSet map[grantPart]int64

func partsOf(g *api.Grant) (parts []grantPart) {
	if len(g.GetZones()) == 0 {
		return []grantPart{{role: g.GetRole()}}
	}
	for _, zone := range g.GetZones() {
		parts = append(parts, grantPart{g.GetRole(), zone})
	}
	return parts
}

// roleOf returns the role of a grant, or an error that lists the roles.
func roleOf(g *api.Grant) (policy.Role, error) {
	role, known := policy.RoleNamed(g.GetRole())
	if !known {
		var names []string
		for _, r := range policy.Roles() {
			names = append(names, r.Name)
		}
		return role, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "there is no role %q", warden.Clip(g.GetRole())),
			"the roles are "+strings.Join(names, ", "))
	}
	if !role.Zoned && len(g.GetZones()) > 0 {
		return role, warden.Hint(warden.Errorf(warden.CodeInvalid, "",
			"the role %s applies to the whole cluster and cannot be limited to zones", role.Name), "leave out the zones")
	}
	return role, nil
}

// add checks the grants and adds them to the set. With a period other than 0, they end after that
// period. A new end replaces an earlier or later one, but a lasting grant does not get an end.
func (set grantSet) add(v *store.View, grants []*api.Grant, period time.Duration) error {
	if period != 0 && (period < time.Second || period > warden.GrantPeriodMax) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "a grant cannot end after %s", warden.FormatSpan(period)),
			fmt.Sprintf("give a time between one second and %d days", warden.GrantPeriodMax/(24*time.Hour)))
	}
	now := time.Now()
	for _, g := range grants {
		role, err := roleOf(g)
		if err != nil {
			return err
		}
		end := g.GetEndsNs()
		if period != 0 {
			end = now.Add(period).UnixNano()
		}
		if role.Zoned && len(g.GetZones()) == 0 {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the role %s needs a zone", role.Name),
				fmt.Sprintf("add --zone ZONE, or write the grant as %s:ZONE; `wardenctl zone ls` lists the zones", role.Name))
		}
		for _, part := range partsOf(g) {
			if role.Zoned && v.Zone(part.zone) == nil {
				return lookup.NoZone("", part.zone)
			}
			if was, held := set[part]; !held || was != 0 {
				set[part] = end
			}
		}
	}
	return nil
}

// remove takes the grant out of the set. A grant without zones removes its role in all zones. It is
// an error if the set lacks a part of the grant, because the caller would wrongly believe that the
// operator has lost a right.
func (set grantSet) remove(g *api.Grant) error {
	role, err := roleOf(g)
	if err != nil {
		return err
	}
	before, zones := len(set), slices.Compact(slices.Sorted(slices.Values(g.GetZones())))
	maps.DeleteFunc(set, func(p grantPart, _ int64) bool {
		return p.role == role.Name && (len(zones) == 0 || slices.Contains(zones, p.zone))
	})
	if before-len(set) < max(1, len(zones)) {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the operator does not have the grant %q", warden.Clip(g.Text())),
			"`wardenctl operator ls` shows the grants")
	}
	return nil
}

// sorted returns the grants in the form that an operator's record requires.
func (set grantSet) sorted() (grants []*api.Grant) {
	for part, end := range set {
		g := &api.Grant{Role: part.role, EndsNs: end}
		i, found := slices.BinarySearchFunc(grants, g, (*api.Grant).Compare)
		if !found {
			grants = slices.Insert(grants, i, g)
		}
		if part.zone != "" {
			grants[i].Zones = append(grants[i].Zones, part.zone)
		}
	}
	for _, g := range grants {
		slices.Sort(g.Zones)
	}
	return grants
}

// changedGrants returns the grants that the operator has after the request. Removals come before
// additions, so that one request can replace the zones of a role, or give a lasting grant an end.
func changedGrants(v *store.View, o *api.Operator, r *api.UpdateOperatorRequest) ([]*api.Grant, error) {
	if len(r.Grants) > 0 && r.ForNs != 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "--role replaces all grants, so the operator would have none after --for"),
			"add the grant with --grant-add instead")
	}
	set, kept := grantSet{}, o.Grants
	if len(r.Grants) > 0 {
		kept = r.Grants
	}
	err := set.add(v, kept, 0)
	for _, g := range r.Remove {
		err = cmp.Or(err, set.remove(g))
	}
	err = cmp.Or(err, set.add(v, r.Add, time.Duration(r.ForNs)))
	return set.sorted(), err
}

// lastingWarnings names the grants that the request gives for a period, but that the operator
// already has for good.
func lastingWarnings(o *api.Operator, r *api.UpdateOperatorRequest) (warnings []string) {
	for _, lasting := range o.LastingGrants() {
		for _, part := range partsOf(lasting) {
			if r.ForNs != 0 && slices.ContainsFunc(r.Add, func(g *api.Grant) bool { return slices.Contains(partsOf(g), part) }) {
				text := strings.TrimSuffix(part.role+":"+part.zone, ":")
				warnings = append(warnings, fmt.Sprintf("the grant %s does not end, because the operator already had it without an end. "+
					"To give it one, repeat the command with --grant-rm %[1]s", text))
			}
		}
	}
	return warnings
}

// grantWarnings says how the tasks of a zone can reach their nodes, for each zone in which the
// operator gains the right to deploy.
func grantWarnings(v *store.View, now, next []*api.Grant) (warnings []string) {
	if policy.Holds(next, policy.Administer, "") {
		return nil
	}
	for _, name := range (&api.Operator{Grants: next}).Zones() {
		if !policy.Holds(next, policy.Deploy, name) || policy.Holds(now, policy.Deploy, name) {
			continue
		}
		zone := v.Zone(name)
		if zone.GetDeployOnManagers() {
			warnings = append(warnings, "zone "+name+" lets this operator run tasks on managers, where a task that escapes gets every key")
		}
		p := zone.GetTaskPolicy()
		var allowed []string
		if !api.ForbidsHostNetwork(zone) {
			allowed = append(allowed, "use the node's network")
		}
		if len(p.GetBindMounts()) > 0 {
			allowed = append(allowed, "bind-mount "+report.Some(p.GetBindMounts()))
		}
		if len(p.GetShareServers()) > 0 {
			allowed = append(allowed, "mount the shares of "+report.Some(p.GetShareServers()))
		}
		if len(p.GetCapabilityAdd()) > 0 {
			allowed = append(allowed, "add the capabilities "+report.Some(p.GetCapabilityAdd()))
		}
		if p.GetPropagationAllowed() {
			allowed = append(allowed, "receive what their nodes mount later")
		}
		if p.GetSetuidAllowed() {
			allowed = append(allowed, "run set-uid programs")
		}
		if len(allowed) > 0 {
			warnings = append(warnings,
				fmt.Sprintf("zone %s lets this operator's tasks %s; `wardenctl zone update %s` can forbid that",
					name, strings.Join(allowed, "; "), name))
		}
	}
	return warnings
}
