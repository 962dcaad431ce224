package control

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/store"
)

// This file refuses the changes that the nodes of a guarded zone would refuse, so that the caller
// learns at once what to do instead. The zone's security does not depend on these checks.

// firstGuarded returns the first of the zones that is guarded, or "".
func firstGuarded(v *store.View, zones ...string) string {
	for _, zone := range zones {
		if zone != "" && v.Whole().Zone(zone).GetGuard() != nil {
			return zone
		}
	}
	return ""
}

// notInGuarded refuses something that no signature makes possible in one of the zones.
func notInGuarded(v *store.View, consequence string, zones ...string) error {
	if zone := firstGuarded(v, zones...); zone != "" {
		return warden.Errorf(warden.CodeWrongZone, "", "zone %s is guarded, so %s", zone, consequence)
	}
	return nil
}

// unsigned refuses a change that needs a signature, and names the command that signs the change.
func unsigned(zone, command string) error {
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "zone %s is guarded, and its signers have not signed this change", zone),
		"run `wardenctl "+command+"` on a signer's machine, which has the zone's guard folder and a signing key")
}

// signed refuses a change unless the zone's charter covers it. A plan is checked before it is
// signed, so every change of a plan passes.
func (s *call) signed(v *store.View, zone, command string, covers func(*guard.Charter) bool) error {
	if firstGuarded(v, zone) == "" || s.trial != nil {
		return nil
	}
	c, err := s.charters.of(v, zone)
	if err == nil && !covers(c) {
		return unsigned(zone, command)
	}
	return err
}

// checkGuards checks each operation of a change against the guarded zones that it touches.
func (s *call) checkGuards(v *store.View, ops []*api.Operation) (err error) {
	v = v.Whole()
	for _, op := range ops {
		switch of := op.GetOf().(type) {
		case *api.Operation_Put:
			err = s.checkGuardedPut(v, of.Put.GetObject())
		case *api.Operation_Delete:
			err = s.checkGuardedRemoval(v, v.Object(of.Delete.GetKind(), of.Delete.GetId()))
		case *api.Operation_RollBack:
			err = s.checkOrder(v, v.Service(of.RollBack.GetServiceId()).GetPrevious().GetSpec(), "service update")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *call) checkGuardedPut(v *store.View, o *api.Object) error {
	_, record := store.Unwrap(o)
	switch r := record.(type) {
	case *api.Service:
		return s.checkGuardedService(v, v.Service(r.Id).GetSpec(), r.Spec)
	case *api.Network:
		if len(r.Zones) > 1 {
			return notInGuarded(v, "it shares no network with another zone", r.Zones...)
		}
		return s.signed(v, firstGuarded(v, r.Zones...), "network create", func(c *guard.Charter) bool { return c.ListsNetwork(r) })
	case *api.Zone:
		if old := v.Zone(r.Name); old.GetGuard() != nil {
			rest := api.Shallow(r)
			if rest.OfflineLimitNs, rest.WaitForLostVolumes = old.OfflineLimitNs, old.WaitForLostVolumes; !proto.Equal(rest, old) {
				return unsigned(r.Name, "zone update")
			}
		}
	case *api.Node:
		if r.DesiredRole == api.Role_ROLE_MANAGER && firstGuarded(v, r.Zone) != "" {
			return notInGuarded(v, "its nodes cannot be managers", r.Zone)
		}
		if old := v.Node(r.Id); r.NextZone != old.GetNextZone() || r.Zone != old.GetZone() {
			return warden.Hint(notInGuarded(v, "no node moves into it or out of it", old.GetZone(), r.Zone, r.NextZone), "let a fresh host join the other zone")
		}
	case *api.Token:
		if r.Role == api.Role_ROLE_MANAGER && v.Token(r.Id) == nil {
			return notInGuarded(v, "its nodes cannot be managers", r.Zone)
		}
	}
	return nil
}

// checkGuardedService checks a new spec. old is nil for a new service.
func (s *call) checkGuardedService(v *store.View, old, next *api.ServiceSpec) error {
	zone, command := next.Task.Zone, "service create"
	for _, p := range next.Ports {
		for _, other := range p.Zones {
			if err := notInGuarded(v, "it shares no published port with another zone", zone, other); other != zone && err != nil {
				return err
			}
		}
	}
	if firstGuarded(v, zone, old.GetTask().GetZone()) == "" {
		return nil
	}
	if old != nil {
		if old.Task.Zone != zone {
			return notInGuarded(v, "no service moves into it or out of it", zone, old.Task.Zone)
		}
		scaled := api.Shallow(old)
		if scaled.Replicas, command = next.Replicas, "service update"; proto.Equal(scaled, next) {
			return nil
		}
	}
	return s.checkOrder(v, next, command)
}

func (s *call) checkOrder(v *store.View, spec *api.ServiceSpec, command string) error {
	return s.signed(v, spec.GetTask().GetZone(), command, func(c *guard.Charter) bool {
		_, err := c.MatchService(spec)
		return err == nil
	})
}

// checkGuardedRemoval refuses to remove what the charter lists. The line would stay valid, although
// no list of the cluster would show it.
func (s *call) checkGuardedRemoval(v *store.View, o *api.Object) error {
	file := func(of *api.Secret, version uint64) error {
		if !of.GetGuarded() {
			return nil
		}
		return s.signed(v, of.Zones[0], nounOf(of)+" rm", func(c *guard.Charter) bool {
			return superseded(v, c, of) || !slices.ContainsFunc(c.Versions(of.Config, of.Name), func(line *api.ValueLine) bool {
				return line.Version == cmp.Or(version, line.Version) && v.FileVersion(of.Id, line.Version) != nil
			})
		})
	}
	_, record := store.Unwrap(o)
	switch r := record.(type) {
	case *api.Service:
		return s.signed(v, r.Spec.Task.Zone, "service rm", func(c *guard.Charter) bool {
			return len(c.Orders(r.Spec.Name)) == 0 || obsolete(v, c, r)
		})
	case *api.Network:
		return s.signed(v, firstGuarded(v, r.Zones...), "network rm", func(c *guard.Charter) bool { return !c.ListsNetwork(r) })
	case *api.Secret:
		return file(r, 0)
	case *api.SecretVersion:
		return file(v.File(r.SecretId), r.Version)
	}
	return nil
}

// guardValue checks the next version of a secret or config. If next is for a guarded zone,
// guardValue marks it as guarded and gives it the version under which the charter lists data.
func (s *call) guardValue(v *store.View, next *api.Secret, version uint64, data []byte, verb string) error {
	zone, command := firstGuarded(v, next.Zones...), nounOf(next)+" "+verb
	switch {
	case zone == "" && version != 0:
		return warden.Errorf(warden.CodeWrongZone, "", "the value is signed, but the managers do not know its zone as a guarded zone")
	case zone == "":
		return nil
	case len(next.Zones) > 1:
		return notInGuarded(v, "it shares no "+nounOf(next)+" with another zone", zone)
	case s.trial != nil:
		version = cmp.Or(version, next.CurrentVersion)
	case version == 0:
		return unsigned(zone, command)
	case version < next.CurrentVersion && s.request.effect(v) == nil:
		return warden.Errorf(warden.CodeExists, "", "the managers already have version %d", next.CurrentVersion-1)
	}
	next.Guarded, next.CurrentVersion = true, version
	return s.signed(v, zone, command, func(c *guard.Charter) bool {
		line := c.Value(next.Config, next.Name, version)
		return len(data) > 0 && guard.HashOf(line.GetHash()) == guard.Sum(data) && line.Templated == (next.TemplateDriver != "")
	})
}

// poolWarnings returns one warning for each guarded zone about an address pool that is being added.
func poolWarnings(v *store.View, pool string) (warnings []string) {
	for _, z := range v.Zones() {
		if z.Guard != nil {
			warnings = append(warnings, "the nodes of the guarded zone "+z.Name+" refuse addresses of this pool unless an owner has run `wardenctl zone update --address-pool-add "+pool+" "+z.Name+"`")
		}
	}
	return warnings
}
