package services

import (
	"cmp"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/control/internal/needs"
	"warden/internal/clients/specrule"
	"warden/store"
)

// checkServiceNames applies lookup.CheckCase to the name of a service. It also refuses an affinity
// to a name that older managers could not parse.
func checkServiceNames(v *store.View, op string, spec *api.ServiceSpec) error {
	if v.ApplyVersion() < warden.CapitalsVersion {
		for _, text := range slices.Concat(spec.Placement.GetAffinities(), spec.Placement.GetAntiAffinities()) {
			if name, ok := strings.CutPrefix(text, "service=="); ok && name != strings.ToLower(name) {
				return needs.Upgrade(op, "older managers do not support the capitals in %s", warden.Clip(text))
			}
		}
	}
	return lookup.CheckCase(v, op, api.Kind_KIND_SERVICE, spec.Name)
}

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
