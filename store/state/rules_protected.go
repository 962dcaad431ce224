package state

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"warden"
	"warden/api"
)

// This file keeps the operators of a zone away from its protected services. An allowance goes by
// name, so no spec that such an operator has written may ever run under a protected name.

// protection returns the zone's policy, which protects no service under older rules.
func protection(txn source, version uint32, zone string) *api.TaskPolicy {
	return first[*api.Zone](txn, api.Kind_KIND_ZONE, byName, zone).GetTaskPolicy().At(version)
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

// Protected reports whether a protected service uses the secret, config or login, so that only
// admins may change it.
func (v *View) Protected(s *api.Secret) bool {
	return protectedUser(v.db, v.ApplyVersion(), useOf(s), s.GetZones()) != nil
}

// useOf returns how a service uses the secret, config or login.
func useOf(s *api.Secret) api.Use {
	if s.GetLogin() != nil {
		return api.UseOfLogin(s.GetLogin().GetRegistry())
	}
	return api.UseOfFile(s.GetConfig(), s.GetName())
}

// protectedUser returns a protected service of the zones that has the use, or nil.
func protectedUser(txn source, version uint32, use api.Use, zones []string) *api.Service {
	for _, zone := range zones {
		for _, s := range protectedIn(txn, version, zone) {
			if use.In(s.Uses()) {
				return s
			}
		}
	}
	return nil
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
	if s := protectedUser(g.txn, g.version(), use, zones); s != nil {
		return g.adminOnly("act on " + string(use) + ", which the protected service " + s.GetSpec().GetName() + " uses")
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
	x.after = append(x.after, func(x *tx) (err error) {
		policy, v := taskPolicy(x, zone), &View{db: x.txn}
		all := sync.OnceValue(func() map[string][]*api.TaskSpec { return specsIn(x, zone) })
		for _, s := range protectedIn(x.txn, x.version(), zone) {
			others := map[string][]*api.TaskSpec{changed.GetSpec().GetName(): {changed.GetSpec().GetTask()}}
			if changed == nil || changed.GetId() == s.GetId() {
				others = all()
			}
			err = cmp.Or(err, checkAdminsWrote(s, policy, v.File, v.Maker), checkVolumesApart(s, policy, others))
		}
		if err != nil {
			return boundError{err, "protection"}
		}
		return nil
	})
}

// specsIn returns the specs of the zone's services and of its tasks that have not ended, by the
// name of the service. A task can outlive its service, and a paused update keeps it for ever.
func specsIn(x *tx, zone string) map[string][]*api.TaskSpec {
	specs := map[string][]*api.TaskSpec{}
	for s := range each[*api.Service](x.txn, api.Kind_KIND_SERVICE, byZone, zone) {
		specs[s.GetSpec().GetName()] = []*api.TaskSpec{s.GetSpec().GetTask()}
	}
	for t := range every[*api.Task](x.txn, api.Kind_KIND_TASK) {
		if name := t.GetServiceName(); t.GetSpec().GetZone() == zone && len(t.GetSpec().GetMounts()) > 0 && !t.GetStatus().GetState().Ended() {
			specs[name] = append(specs[name], t.GetSpec())
		}
	}
	return specs
}

// checkAdminsWrote refuses a protected service whose spec, secrets or configs others have set or
// can set. policy is that of the service's zone. file returns a secret or config by its ID, and
// maker the job that makes the named secret, or nil.
func checkAdminsWrote(s *api.Service, policy *api.TaskPolicy, file func(string) *api.Secret, maker func(string) *api.Service) error {
	name, task := s.GetSpec().GetName(), s.GetSpec().GetTask()
	if s.GetDeployerWrote() || s.GetAuthor() == "" {
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "service %s cannot be protected, because a deployer may have written it", name),
			"remove the service, protect its name, and then create the service again")
	}
	for _, r := range task.Files() {
		f := file(r.GetSecretId())
		// Older rules recorded no author, and a deployer can write only a file that names zones.
		deployerMayHaveWritten := f.GetAuthor() == "" && len(f.GetZones()) > 0
		if f.GetDeployerWrote() || deployerMayHaveWritten {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the protected service %s cannot use %s, because a deployer may have written it",
				name, api.UseOfFile(f.GetConfig(), f.GetName())), "create a new one as an admin; without --zone, the team cannot even use it")
		}
	}
	for _, r := range task.GetSecrets() {
		job := maker(r.GetSecretName()).GetSpec()
		if job == nil {
			continue
		}
		protectedHere := job.GetTask().GetZone() == task.GetZone() && policy.Protected(job.GetName()) != nil
		if !protectedHere {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the protected service %s uses secret %s, which an unprotected job makes",
				name, r.GetSecretName()), "run that job in the same zone, and protect it too")
		}
	}
	return nil
}

// checkVolumesApart refuses an unprotected service that can have a volume of the protected service
// s. others has specs by the name of their service.
func checkVolumesApart(s *api.Service, policy *api.TaskPolicy, others map[string][]*api.TaskSpec) error {
	uses := s.Uses()
	for _, name := range slices.Sorted(maps.Keys(others)) {
		var volumes []api.Use
		for _, spec := range others[name] {
			volumes = append(volumes, spec.VolumeUses(name)...)
		}
		if i := slices.IndexFunc(volumes, func(v api.Use) bool { return v.In(uses) }); i >= 0 && policy.Protected(name) == nil {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "service %s and the protected service %s could share %s",
				name, s.GetSpec().GetName(), volumes[i]), "give the volumes of the two services names that begin differently")
		}
	}
	return nil
}
