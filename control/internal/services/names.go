package services

import (
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/control/internal/needs"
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
