package control

import (
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/store"
)

// checkCase refuses the valid name of a new service, network, secret or config if older managers
// would refuse its capitals, or if an existing name differs from it only in case. Errors:
// CodeUnsupported, CodeExists.
func checkCase(v *store.View, op string, kind api.Kind, name string) error {
	if name != strings.ToLower(name) && v.ApplyVersion() < warden.CapitalsVersion {
		return upgradeFirst(op, "older managers do not support capitals in the name of a %s", store.Noun(kind))
	}
	return warden.Wrap(op, v.CheckCase(kind, name))
}

// checkServiceNames applies checkCase to the name of a service. It also refuses an affinity to a
// name that older managers could not parse.
func checkServiceNames(v *store.View, op string, spec *api.ServiceSpec) error {
	if v.ApplyVersion() < warden.CapitalsVersion {
		for _, text := range slices.Concat(spec.Placement.GetAffinities(), spec.Placement.GetAntiAffinities()) {
			if name, ok := strings.CutPrefix(text, "service=="); ok && name != strings.ToLower(name) {
				return upgradeFirst(op, "older managers do not support the capitals in %s", warden.Clip(text))
			}
		}
	}
	return checkCase(v, op, api.Kind_KIND_SERVICE, spec.Name)
}
