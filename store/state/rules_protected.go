package state

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
)

// This file keeps the operators of a zone away from its protected services. An allowance goes by
// name, so no spec that such an operator has written may ever run under a protected name.

// protection returns the zone's policy if it protects a service under the rules in force, or nil.
func protection(txn source, version uint32, zone string) *api.TaskPolicy {
	p := first[*api.Zone](txn, api.Kind_KIND_ZONE, byName, zone).GetTaskPolicy()
	if version < warden.ProtectedVersion || len(p.GetProtectedServices()) == 0 {
		return nil
	}
	return p
}

// protectedIn returns the protected services of the zone that exist.
func protectedIn(txn source, version uint32, zone string) (all []*api.Service) {
	for _, p := range protection(txn, version, zone).GetProtectedServices() {
		if s := first[*api.Service](txn, api.Kind_KIND_SERVICE, byName, p.GetName()); s.GetSpec().GetTask().GetZone() == zone {
			all = append(all, s)
		}
	}
	return all
}

// hostAllowed reports whether the service's allowance lifts the zone's ban on the host network.
func hostAllowed(x *tx, zone *api.Zone, service string) bool {
	return x.version() >= warden.ProtectedVersion && zone.GetTaskPolicy().AllowsHostNetwork(service)
}

// unprotected refuses a service that the zone protects, whether or not the service exists.
func (g *guard) unprotected(zone, service string) error {
	if protection(g.txn, g.version(), zone).Protects(service) {
		return g.adminOnly("act on service " + service + ", which zone " + zone + " protects")
	}
	return nil
}

// unused refuses an object that a protected service in one of the zones relies on.
func (g *guard) unused(use api.Use, zones ...string) error {
	for _, zone := range zones {
		for _, s := range protectedIn(g.txn, g.version(), zone) {
			if use.In(s.Uses()) {
				return g.adminOnly("act on " + string(use) + ", which the protected service " + s.GetSpec().GetName() + " uses")
			}
		}
	}
	return nil
}

// ruleProtected checks, at the end of the command, that nobody but admins has a hold on the zone's
// protected services. changed is the service that the command writes, or nil for the zone. In a
// guarded zone, package guard has these rules.
func ruleProtected(x *tx, z *api.Zone, changed *api.Service) {
	zone := z.GetName()
	if len(z.GetTaskPolicy().GetProtectedServices()) == 0 || z.GetGuard() != nil {
		return
	}
	x.after = append(x.after, func(x *tx) error {
		for _, s := range protectedIn(x.txn, x.version(), zone) {
			others := []*api.Service{changed}
			if changed == nil || changed.GetId() == s.GetId() {
				others = list[*api.Service](x.txn, api.Kind_KIND_SERVICE, byZone, zone)
			}
			if err := cmp.Or(checkAdminsWrote(x, s), checkVolumesApart(x, s, others)); err != nil {
				return err
			}
		}
		return nil
	})
}

// checkAdminsWrote refuses a protected service whose spec, or whose made secrets, others control.
func checkAdminsWrote(x *tx, s *api.Service) error {
	name := s.GetSpec().GetName()
	if s.GetDeployerWrote() || s.GetAuthor() == "" {
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "service %s cannot be protected, because a deployer may have written it", name),
			"remove the service, protect its name, and then create the service again")
	}
	for _, r := range s.GetSpec().GetTask().GetSecrets() {
		job := makerOf(x.txn, r.GetSecretName()).GetSpec()
		if job != nil && !protection(x.txn, x.version(), job.GetTask().GetZone()).Protects(job.GetName()) {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the protected service %s uses secret %s, which an unprotected job makes",
				name, r.GetSecretName()), "protect that job too")
		}
	}
	return nil
}

// checkVolumesApart refuses an unprotected service that can have a volume of the protected service
// s. Its tasks count too, because a paused update keeps them for ever.
func checkVolumesApart(x *tx, s *api.Service, others []*api.Service) error {
	uses, policy := s.Uses(), protection(x.txn, x.version(), s.GetSpec().GetTask().GetZone())
	for _, other := range others {
		name := other.GetSpec().GetName()
		volumes := other.GetSpec().GetTask().VolumeUses(name)
		for t := range each[*api.Task](x.txn, api.Kind_KIND_TASK, byPresent, other.GetId()) {
			if !t.GetStatus().GetState().Ended() {
				volumes = append(volumes, t.GetSpec().VolumeUses(name)...)
			}
		}
		if i := slices.IndexFunc(volumes, func(v api.Use) bool { return v.In(uses) }); i >= 0 && policy.Protected(name) == nil {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "service %s and the protected service %s could share %s",
				name, s.GetSpec().GetName(), volumes[i]), "give the volumes of the two services names that begin differently")
		}
	}
	return nil
}
