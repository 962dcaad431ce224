package state

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// From warden.ZoneLoginsVersion on, a registry can have several logins. No two of them name the
// same zone, and at most one names none. That one serves the zones that have no login of their own.

// Logins returns the logins for a registry.
func (v *View) Logins(registry string) []*api.Secret { return loginsOf(v.txn(), registry) }

func loginsOf(txn source, registry string) []*api.Secret {
	return list[*api.Secret](txn, api.Kind_KIND_SECRET, byRegistry, registry)
}

// loginNamed reports whether a login has one of the names that it may have.
func loginNamed(x *tx, s *api.Secret) bool {
	registry := s.GetLogin().GetRegistry()
	if s.GetName() == taskspec.LoginName(registry) {
		return true
	}
	return x.version() >= warden.ZoneLoginsVersion && s.GetName() == taskspec.FurtherLoginName(registry, s.GetId())
}

// oneLoginPerZone refuses a command that leaves a zone with two logins for the registry.
func oneLoginPerZone(x *tx, registry string) error {
	seen := map[string]bool{}
	for _, s := range loginsOf(x.txn, registry) {
		zones := s.GetZones()
		if len(zones) == 0 {
			zones = []string{""}
		}
		for _, zone := range zones {
			if seen[zone] {
				return warden.Errorf(warden.CodeConflict, "", "a zone would have two logins for registry %s", registry)
			}
			seen[zone] = true
		}
	}
	return nil
}

// keepLogins runs after the operations of a limited operator's command. It refuses to take a zone's
// login away while the zone needs the registry and would get the login without zones instead. The
// operator could otherwise deploy any private image with a login of their own, and then log out.
func (g *guard) keepLogins(x *tx) error {
	if !g.limited() || x.version() < warden.ZoneLoginsVersion {
		return nil
	}
	for _, key := range sortedKeys(x.written) {
		if key.Kind != api.Kind_KIND_SECRET {
			continue
		}
		old := first[*api.Secret](x.base, key.Kind, byID, key.ID)
		if old.GetLogin() == nil {
			continue
		}
		if x.version() >= warden.MadeLoginsVersion && old.AwaitsLogin() {
			continue
		}
		registry := old.GetLogin().GetRegistry()
		for _, zone := range old.GetZones() {
			successor := api.LoginOfZone(loginsOf(x.txn, registry), zone)
			fallsBack := successor != nil && len(successor.GetZones()) == 0
			if fallsBack && pullsFrom(x, registry, zone) {
				what := fmt.Sprintf("remove the login of zone %s for registry %s, "+
					"because the zone's services would then use the login without zones", zone, registry)
				return warden.Hint(g.adminOnly(what), "first remove the services that have or had an image of that registry, or ask an admin")
			}
		}
	}
	return nil
}

// pullsFrom reports whether a task that is yet to be placed in the zone may have an image of the
// registry. It reads all services and tasks.
func pullsFrom(x *tx, registry, zone string) bool {
	uses := func(t *api.TaskSpec) bool { return t.GetZone() == zone && taskspec.Registry(t.GetImage()) == registry }
	for s := range every[*api.Service](x.txn, api.Kind_KIND_SERVICE) {
		if slices.ContainsFunc([]*api.TaskSpec{s.GetSpec().GetTask(), s.GetPrevious().GetSpec().GetTask()}, uses) {
			return true
		}
	}
	for t := range every[*api.Task](x.txn, api.Kind_KIND_TASK) {
		if t.GetNodeId() == "" && uses(t.GetSpec()) {
			return true
		}
	}
	return false
}
