package services

import (
	"warden"
	"warden/api"
	"warden/control/internal/needs"
	"warden/store"
)

// checkTaskIdentity refuses an identity that is invalid, or that older managers would ignore.
func checkTaskIdentity(v *store.View, op string, spec *api.ServiceSpec) error {
	if spec.Task.Identity != nil && v.ApplyVersion() < warden.IdentityVersion {
		return needs.Upgrade(op, "older managers would run its tasks without an identity")
	}
	return warden.Wrap(op, spec.Task.CheckIdentity(spec.Name))
}
