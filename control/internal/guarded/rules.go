// Package guarded refuses the changes that the nodes of a guarded zone would refuse, so that the
// caller learns at once what to do instead. It also caches each zone's charter. The zone's security
// does not depend on these checks.
package guarded

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/guard"
	"warden/store"
)

// Checker checks the changes of one call against the charters.
type Checker struct {
	*Charters
	Trial bool // the call is a step of a plan
}

// FirstGuarded returns the first of the zones that is guarded, or "".
func FirstGuarded(v *store.View, zones ...string) string {
	for _, zone := range zones {
		if zone != "" && v.Whole().Zone(zone).GetGuard() != nil {
			return zone
		}
	}
	return ""
}

// NotInGuarded refuses something that no signature makes possible in one of the zones.
func NotInGuarded(v *store.View, consequence string, zones ...string) error {
	if zone := FirstGuarded(v, zones...); zone != "" {
		return warden.Errorf(warden.CodeWrongZone, "", "zone %s is guarded, so %s", zone, consequence)
	}
	return nil
}

// Unsigned refuses a change that needs a signature, and names the command that signs the change.
func Unsigned(zone, command string) error {
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "zone %s is guarded, and its signers have not signed this change", zone),
		"run `wardenctl "+command+"` on a signer's machine, which has the zone's guard folder and a signing key")
}

// Signed refuses a change unless the zone's charter covers it. A plan is checked before it is
// signed, so every change of a plan passes.
func (g Checker) Signed(v *store.View, zone, command string, covers func(*guard.Charter) bool) error {
	if FirstGuarded(v, zone) == "" || g.Trial {
		return nil
	}
	c, err := g.Charter(v, zone)
	if err == nil && !covers(c) {
		return Unsigned(zone, command)
	}
	return err
}

// CheckGuards checks each operation of a change against the guarded zones that it touches.
func (g Checker) CheckGuards(v *store.View, ops []*api.Operation) (err error) {
	v = v.Whole()
	for _, op := range ops {
		switch of := op.GetOf().(type) {
		case *api.Operation_Put:
			err = g.checkGuardedPut(v, of.Put.GetObject())
		case *api.Operation_Delete:
			err = g.CheckGuardedRemoval(v, v.Object(of.Delete.GetKind(), of.Delete.GetId()))
		case *api.Operation_RollBack:
			err = g.checkOrder(v, v.Service(of.RollBack.GetServiceId()).GetPrevious().GetSpec(), "service update")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (g Checker) checkGuardedPut(v *store.View, o *api.Object) error {
	_, record := store.Unwrap(o)
	switch r := record.(type) {
	case *api.Service:
		return g.checkGuardedService(v, v.Service(r.Id).GetSpec(), r.Spec)
	case *api.Network:
		if len(r.Zones) > 1 {
			return NotInGuarded(v, "it shares no network with another zone", r.Zones...)
		}
		return g.Signed(v, FirstGuarded(v, r.Zones...), "network create", func(c *guard.Charter) bool { return c.ListsNetwork(r) })
	case *api.Zone:
		if old := v.Zone(r.Name); old.GetGuard() != nil {
			if r.DeployOnManagers && !old.DeployOnManagers {
				return NotInGuarded(v, "it has no managers on which deployers could run tasks", r.Name)
			}
			rest := api.Shallow(r)
			rest.DeployOnManagers = old.DeployOnManagers
			rest.Quotas = old.Quotas
			rest.Owned = old.Owned
			if rest.OfflineLimitNs, rest.WaitForLostVolumes = old.OfflineLimitNs, old.WaitForLostVolumes; !proto.Equal(rest, old) {
				return Unsigned(r.Name, "zone update")
			}
		}
	case *api.Node:
		if r.DesiredRole == api.Role_ROLE_MANAGER && FirstGuarded(v, r.Zone) != "" {
			return NotInGuarded(v, "its nodes cannot be managers", r.Zone)
		}
		if old := v.Node(r.Id); r.NextZone != old.GetNextZone() || r.Zone != old.GetZone() {
			return warden.Hint(NotInGuarded(v, "no node moves into it or out of it", old.GetZone(), r.Zone, r.NextZone),
				"let a fresh host join the other zone")
		}
	case *api.Token:
		if r.Role == api.Role_ROLE_MANAGER && v.Token(r.Id) == nil {
			return NotInGuarded(v, "its nodes cannot be managers", r.Zone)
		}
	}
	return nil
}

// checkGuardedService checks a new spec. old is nil for a new service.
func (g Checker) checkGuardedService(v *store.View, old, next *api.ServiceSpec) error {
	zone, command := next.Task.Zone, "service create"
	for _, p := range next.Ports {
		for _, other := range p.Zones {
			if err := NotInGuarded(v, "it shares no published port with another zone", zone, other); other != zone && err != nil {
				return err
			}
		}
	}
	if FirstGuarded(v, zone, old.GetTask().GetZone()) == "" {
		return nil
	}
	if old != nil {
		if old.Task.Zone != zone {
			return NotInGuarded(v, "no service moves into it or out of it", zone, old.Task.Zone)
		}
		scaled := api.Shallow(old)
		if scaled.Replicas, command = next.Replicas, "service update"; proto.Equal(scaled, next) {
			return nil
		}
	}
	return g.checkOrder(v, next, command)
}

func (g Checker) checkOrder(v *store.View, spec *api.ServiceSpec, command string) error {
	return g.Signed(v, spec.GetTask().GetZone(), command, func(c *guard.Charter) bool {
		_, err := c.MatchService(spec)
		return err == nil
	})
}

// CheckGuardedRemoval refuses to remove what the charter lists. The line would stay valid, although
// no list of the cluster would show it.
func (g Checker) CheckGuardedRemoval(v *store.View, o *api.Object) error {
	file := func(of *api.Secret, version uint64) error {
		if !of.GetGuarded() {
			return nil
		}
		return g.Signed(v, of.Zones[0], lookup.NounOf(of)+" rm", func(c *guard.Charter) bool {
			return Superseded(v, c, of) || !slices.ContainsFunc(c.Versions(of.Config, of.Name), func(line *api.ValueLine) bool {
				return line.Version == cmp.Or(version, line.Version) && v.FileVersion(of.Id, line.Version) != nil
			})
		})
	}
	_, record := store.Unwrap(o)
	switch r := record.(type) {
	case *api.Service:
		return g.Signed(v, r.Spec.Task.Zone, "service rm", func(c *guard.Charter) bool {
			return len(c.Orders(r.Spec.Name)) == 0 || Obsolete(v, c, r)
		})
	case *api.Network:
		return g.Signed(v, FirstGuarded(v, r.Zones...), "network rm", func(c *guard.Charter) bool { return !c.ListsNetwork(r) })
	case *api.Secret:
		return file(r, 0)
	case *api.SecretVersion:
		return file(v.File(r.SecretId), r.Version)
	}
	return nil
}
