package services

import (
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/control/internal/needs"
	"warden/internal/servicehost"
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

// checkReservedNames refuses a name that belongs to the host names of services, unless the service
// has that name already. now is nil for a new service. Security does not depend on this check:
// nodes do not resolve such a name, and managers do not certify it.
func checkReservedNames(op string, spec *api.ServiceSpec, now *api.TaskSpec) error {
	asked, had := furtherNames(spec.GetTask()), furtherNames(now)
	if now == nil {
		asked = append(asked, spec.GetName())
	}
	for _, name := range asked {
		if servicehost.Reserved(name) && !slices.Contains(had, name) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the name %s is reserved for the host names of services", warden.Clip(name)),
				"choose a name without "+servicehost.Domain+
					". Each service gets its host name by itself; `wardenctl service inspect --pretty` shows it")
		}
	}
	return nil
}

// furtherNames returns a service's network aliases, and the extra DNS names that its spec requests
// for its identity.
func furtherNames(t *api.TaskSpec) []string {
	names := slices.Clone(t.GetIdentity().GetDnsNames())
	for _, a := range t.GetNetwork().GetNetworks() {
		names = append(names, a.GetAliases()...)
	}
	return names
}
