// Package companyleaf decides which tasks get a certificate from the company CA, and with which
// names. The signer, the orchestrator and `status` share this decision. The package is pure.
package companyleaf

import (
	"slices"
	"strings"

	"warden/api"
	"warden/internal/network/servicehost"
	"warden/internal/subdomain"
)

// Names returns the DNS names of the company certificate for a task of the zone. They are those
// further names of the spec that both the zone and the limits allow. A task without such a name
// gets no company certificate. Any argument may be nil.
//
// A guarded zone gets no names, because its nodes must not depend on what managers can sign.
func Names(limits *api.CompanyLimits, zone *api.Zone, spec *api.TaskSpec) (names []string) {
	asked := spec.GetIdentity().GetDnsNames()
	if limits == nil || len(asked) == 0 || zone.GetGuard() != nil {
		return nil
	}
	policy := zone.GetTaskPolicy().Values()
	for _, name := range asked {
		if allows(limits, name) && policy.AllowsIdentityDNS(name) && !servicehost.Reserved(name) {
			names = append(names, name)
		}
	}
	return names
}

// Reaches reports whether a CA with the limits may certify some name of a zone's pattern.
func Reaches(limits *api.CompanyLimits, pattern string) bool {
	below, isWildcard := strings.CutPrefix(pattern, "*")
	if !isWildcard {
		return allows(limits, pattern)
	}
	common := subdomain.Common([]string{below}, limits.GetDomains())
	return slices.ContainsFunc(common, func(domain string) bool { return allows(limits, domain) })
}

// allows reports whether a CA with the limits may certify the DNS name.
func allows(limits *api.CompanyLimits, name string) bool {
	return subdomain.Within(name, limits.GetDomains()...) && !subdomain.Within(name, limits.GetExcludedDomains()...)
}
