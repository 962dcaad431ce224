package access

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/control/internal/needs"
	"warden/control/internal/report"
	"warden/policy"
	"warden/store"
)

// grantSet maps each granted role to its zones.
type grantSet map[string][]string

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

// add checks the grants and adds them to the set.
func (set grantSet) add(v *store.View, grants []*api.Grant) error {
	for _, g := range grants {
		role, err := roleOf(g)
		if err != nil {
			return err
		}
		if role.Name == policy.Backup && v.ApplyVersion() < warden.BackupVersion {
			return needs.Upgrade("", "older managers do not know the role backup")
		}
		if role.Zoned && len(g.GetZones()) == 0 {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the role %s needs a zone", role.Name),
				fmt.Sprintf("add --zone ZONE, or write the grant as %s:ZONE; `wardenctl zone ls` lists the zones", role.Name))
		}
		for _, zone := range g.GetZones() {
			if v.Zone(zone) == nil {
				return lookup.NoZone("", zone)
			}
		}
		set[role.Name] = append(set[role.Name], g.GetZones()...)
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
	zones, held := set[role.Name]
	if !held || slices.ContainsFunc(g.GetZones(), func(z string) bool { return !slices.Contains(zones, z) }) {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the operator does not have the grant %q", warden.Clip(g.Text())),
			"`wardenctl operator ls` shows the grants")
	}
	set[role.Name] = slices.DeleteFunc(zones, func(z string) bool { return slices.Contains(g.GetZones(), z) })
	if len(g.GetZones()) == 0 || len(set[role.Name]) == 0 {
		delete(set, role.Name)
	}
	return nil
}

// sorted returns the grants in the form that an operator's record requires.
func (set grantSet) sorted() (grants []*api.Grant) {
	for _, role := range slices.Sorted(maps.Keys(set)) {
		grants = append(grants, &api.Grant{Role: role, Zones: slices.Compact(slices.Sorted(slices.Values(set[role])))})
	}
	return grants
}

// changedGrants returns the grants that an operator has after the request. Removals come before
// additions, so that one request can replace the zones of a role.
func changedGrants(v *store.View, now []*api.Grant, r *api.UpdateOperatorRequest) ([]*api.Grant, error) {
	if len(r.Grants) > 0 {
		now = r.Grants
	}
	set := grantSet{}
	if err := set.add(v, now); err != nil {
		return nil, err
	}
	for _, g := range r.Remove {
		if err := set.remove(g); err != nil {
			return nil, err
		}
	}
	if err := set.add(v, r.Add); err != nil {
		return nil, err
	}
	return set.sorted(), nil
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
		p := zone.GetTaskPolicy()
		var allowed []string
		if !zone.GetHostNetworkForbidden() {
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
