package services

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/internal/clients/specrule"
	"warden/store"
)

// checkRename refuses a spec with another name, unless the service is a container that can take
// that name.
func checkRename(v *store.View, op string, now *api.Service, next *api.ServiceSpec) error {
	if next.Name == now.Spec.Name {
		return nil
	}
	if err := cmp.Or(now.CheckRename(v.ApplyVersion(), nil), warden.CheckNameAnyCase("container", next.Name)); err != nil {
		return warden.Wrap(op, err)
	}
	return specrule.CheckNames(op, next, nil)
}
