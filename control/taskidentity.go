package control

import (
	"slices"

	"warden"
	"warden/api"
	"warden/store"
	"warden/taskspec"
)

// This file checks the identity that a service asks for, and changes the DNS names that a zone
// allows in identities.

// checkTaskIdentity refuses an identity that is invalid, or that older managers would ignore.
func checkTaskIdentity(v *store.View, op string, spec *api.ServiceSpec) error {
	if spec.Task.Identity != nil && v.ApplyVersion() < warden.IdentityVersion {
		return upgradeFirst(op, "older managers would run its tasks without an identity")
	}
	if err := spec.Task.CheckIdentity(spec.Name); err != nil {
		return warden.Wrap(op, err)
	}
	return nil
}

// needsIdentityDNS returns the error for a zone's DNS names, which older managers would ignore.
func needsIdentityDNS(op string) error {
	return upgradeFirst(op, "DNS names for identities become available when all managers are upgraded")
}

// identityDNSWarnings says what the removal of DNS names from a zone does to running tasks, and
// which removals have no effect.
func identityDNSWarnings(v *store.View, now, next *api.Zone, removed []string) (warnings []string) {
	if len(removed) == 0 {
		return nil
	}
	was, is := now.GetTaskPolicy().Values(), next.GetTaskPolicy().Values()
	for _, name := range taskspec.ChangeDNSNames(nil, nil, removed) {
		if is.AllowsIdentityDNS(name) && !slices.Contains(is.IdentityDNS, name) {
			warnings = append(warnings, "an entry with a * still allows the DNS name "+name)
		} else if !slices.Contains(was.IdentityDNS, name) {
			warnings = append(warnings, "the zone does not list the DNS name "+warden.Clip(name))
		}
	}
	lost := func(name string) bool { return was.AllowsIdentityDNS(name) && !is.AllowsIdentityDNS(name) }
	loses := func(t *api.TaskSpec) bool {
		return t.GetZone() == next.GetName() && slices.ContainsFunc(t.GetIdentity().GetDnsNames(), lost)
	}
	var names []string
	for _, sv := range v.Services() {
		if slices.ContainsFunc(specsInUse(v, sv), loses) {
			names = append(names, sv.GetSpec().GetName())
		}
	}
	if len(names) == 0 {
		return warnings
	}
	slices.Sort(names)
	return append(warnings, "the certificates of these services lose a DNS name at their next renewal: "+some(names))
}
