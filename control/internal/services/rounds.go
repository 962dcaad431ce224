package services

import (
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/guarded"
	"warden/control/internal/secrets"
	"warden/internal/clients/specrule"
	"warden/store"
)

// checkRounds refuses a time limit, a schedule or a Making that cannot work.
func checkRounds(v *store.View, op string, spec *api.ServiceSpec) error {
	if !spec.HasRounds() {
		return warden.Wrap(op, spec.CheckTimeout())
	}
	if err := guarded.NotInGuarded(v, "managers cannot start jobs there", spec.Task.Zone); err != nil {
		return warden.Hint(warden.Wrap(op, err), api.GuardedRoundsHint)
	}
	named := func(name string) *api.Secret {
		// Only a login has a port in the name of its file, and PlanMade may have yet to create it.
		if file := spec.Task.Makes.File(name); strings.Contains(file, ":") {
			return &api.Secret{Login: &api.RegistryLogin{Registry: file}}
		}
		return v.SecretByName(name)
	}
	return specrule.CheckRounds(op, spec, v.ApplyVersion(), named, time.Now())
}

// nameLogins calls secrets.NameLogins with IDs that are the same if the call is repeated.
func nameLogins(s *core.Call, v *store.View, spec *api.ServiceSpec) map[string]*api.Secret {
	return secrets.NameLogins(v, spec.Task, func(registry string) string {
		return s.Request.NewID(s.ClusterID+"/login/"+registry, api.Kind_KIND_SECRET)
	})
}
