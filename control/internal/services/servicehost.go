package services

import (
	"slices"

	"warden"
	"warden/api"
	"warden/internal/servicehost"
)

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

// furtherNames returns the aliases of a service, and the further DNS names of its identity.
func furtherNames(t *api.TaskSpec) []string {
	names := slices.Clone(t.GetIdentity().GetDnsNames())
	for _, a := range t.GetNetwork().GetNetworks() {
		names = append(names, a.GetAliases()...)
	}
	return names
}
