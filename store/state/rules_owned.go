package state

import (
	"slices"

	"warden"
	"warden/api"
)

// This file keeps each zone out of the names and ports that another zone owns. A record keeps what
// it had before the other zone came to own it.

// owners returns the zones that own names or ports, or protect a service. It reads all zones.
func (x *tx) owners() (zones []*api.Zone) {
	for z := range every[*api.Zone](x.txn, api.Kind_KIND_ZONE) {
		if x.version() >= warden.OwnedVersion && (z.GetOwned() != nil || len(z.GetTaskPolicy().GetProtectedServices()) > 0) {
			zones = append(zones, z)
		}
	}
	return zones
}

// errOwned names the zone only to a reader who sees it.
func (x *tx) errOwned(z *api.Zone, what, hint string) error {
	owner := "zone " + z.GetName()
	if s := x.reader(); s != nil && !s.sees(x.base, z) {
		owner = "another zone"
	}
	return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "%s belongs to %s", what, owner), hint)
}

// ruleOwnedNames refuses a record that takes a name from another zone, and a limited operator's
// service or alias with a protected name.
func ruleOwnedNames(x *tx, old, next Record) error {
	taken := api.TakenBy(next)
	if len(taken.Names) == 0 {
		return nil
	}
	had, s := api.TakenBy(old), as[*api.Service](next).GetSpec()
	for _, z := range x.owners() {
		names := slices.DeleteFunc(taken.From(z), func(name string) bool { return slices.Contains(had.From(z), name) })
		if len(z.GetTaskPolicy().GetProtectedServices()) > 0 && s != nil && x.guard().limited() {
			names = append(names, slices.DeleteFunc(namesIn(x, z, s), func(name string) bool {
				return !z.GetTaskPolicy().Protects(name) || slices.Contains(had.Names, name)
			})...)
		}
		if len(names) > 0 {
			return x.errOwned(z, "the name "+warden.Clip(names[0]), "choose a name that begins differently")
		}
	}
	return nil
}

// namesIn returns the names that a service would keep a service of the zone from having: its own,
// and its aliases in the zone's networks.
func namesIn(x *tx, z *api.Zone, s *api.ServiceSpec) []string {
	names := []string{s.GetName()}
	for _, a := range s.GetTask().GetNetwork().GetNetworks() {
		if slices.Contains(x.network(a.GetNetworkId()).GetZones(), z.GetName()) {
			names = append(names, a.GetAliases()...)
		}
	}
	return names
}

// portOwned refuses a published port that the service takes from another zone.
func portOwned(x *tx, old, next *api.Service, p *api.PortConfig) error {
	for _, z := range x.owners() {
		had := func(h *api.PortConfig) bool { return h.GetPublished() == p.GetPublished() && old.TakesFrom(z, h) }
		if next.TakesFrom(z, p) && !slices.ContainsFunc(old.GetPorts(), had) && !slices.ContainsFunc(old.GetSpec().GetPorts(), had) {
			return x.errOwned(z, "port "+portKey(p.GetProtocol(), p.GetPublished()), "choose another port, or publish only the target port")
		}
	}
	return nil
}

// checkOwned refuses prefixes and ranges that are malformed, or that overlap with another zone's.
func checkOwned(next *api.Zone, zones []*api.Zone) error {
	for _, z := range zones {
		if what := next.GetOwned().Overlap(z.GetOwned()); what != "" && z.GetId() != next.GetId() {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "%s overlaps with what zone %s owns", warden.Clip(what), z.GetName()),
				"see `wardenctl zone inspect "+z.GetName()+"`")
		}
	}
	return next.GetOwned().Check()
}
