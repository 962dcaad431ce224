package check

import (
	"maps"
	"slices"

	"warden"
	"warden/api"
)

// Owned refuses prefixes and ranges that are malformed, or that overlap with another zone's.
func Owned(next *api.Zone, zones []*api.Zone) error {
	for _, z := range zones {
		if what := next.GetOwned().Overlap(z.GetOwned()); what != "" && z.GetId() != next.GetId() {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "%s overlaps with what zone %s owns", warden.Clip(what), z.GetName()),
				"see `wardenctl zone inspect "+z.GetName()+"`")
		}
	}
	return next.GetOwned().Check()
}

// AdminsWrote refuses a protected service whose spec, secrets or configs others have set or can
// set. policy is that of the service's zone. file returns a secret or config by its ID, and maker
// the job that makes the named secret, or nil.
func AdminsWrote(s *api.Service, policy *api.TaskPolicy, file func(string) *api.Secret, maker func(string) *api.Service) error {
	name, task := s.GetSpec().GetName(), s.GetSpec().GetTask()
	if s.GetDeployerWrote() || s.GetAuthor() == "" {
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "service %s cannot be protected, because a deployer may have written it", name),
			"remove the service, protect its name, and then create the service again")
	}
	for _, r := range task.Files() {
		if f := file(r.GetSecretId()); f.GetDeployerWrote() || f.GetAuthor() == "" && len(f.GetZones()) > 0 {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the protected service %s cannot use %s, because a deployer may have written it",
				name, api.UseOfFile(f.GetConfig(), f.GetName())), "create a new one as an admin; without --zone, the team cannot even use it")
		}
	}
	for _, r := range task.GetSecrets() {
		job := maker(r.GetSecretName()).GetSpec()
		if job != nil && (job.GetTask().GetZone() != task.GetZone() || policy.Protected(job.GetName()) == nil) {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the protected service %s uses secret %s, which an unprotected job makes",
				name, r.GetSecretName()), "run that job in the same zone, and protect it too")
		}
	}
	return nil
}

// VolumesApart refuses an unprotected service that can have a volume of the protected service s.
// others has specs by the name of their service.
func VolumesApart(s *api.Service, policy *api.TaskPolicy, others map[string][]*api.TaskSpec) error {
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
