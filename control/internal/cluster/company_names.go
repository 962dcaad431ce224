package cluster

import (
	"maps"
	"slices"

	"warden/api"
	"warden/control/internal/report"
	"warden/internal/keys/companyleaf"
	"warden/store"
)

// This file finds the zones and services that have names within the limits of a company CA. Its
// functions are pure, and take nil for limits that allow nothing.

// namesOf holds DNS names or patterns, by the name of their service or zone. No list is empty.
type namesOf map[string][]string

// CompanyServices returns the sorted names of the services that get a company certificate at the
// time now, in Unix nanoseconds, or once all overlaps have ended.
func CompanyServices(v *store.View, now int64) []string {
	company := v.Cluster().GetCompanyCa()
	served := namesOf{}
	maps.Copy(served, serviceNames(v, company.Signing(now).GetLimits()))
	maps.Copy(served, serviceNames(v, company.Newest().GetLimits()))
	return slices.Sorted(maps.Keys(served))
}

// serviceNames returns the names that the services get in their company certificates.
func serviceNames(v *store.View, limits *api.CompanyLimits) namesOf {
	if limits == nil {
		return nil
	}
	found := namesOf{}
	for _, s := range v.Services() {
		task := s.GetSpec().GetTask()
		if names := companyleaf.Names(limits, v.Zone(task.GetZone()), task); len(names) > 0 {
			found[s.Spec.Name] = names
		}
	}
	return found
}

// zonePatterns returns the patterns that match a name within the limits. It leaves out guarded
// zones, whose tasks get no company certificate.
func zonePatterns(v *store.View, limits *api.CompanyLimits) namesOf {
	found := namesOf{}
	for _, z := range v.Zones() {
		for _, pattern := range z.GetTaskPolicy().Values().IdentityDNS {
			if z.Guard == nil && companyleaf.Reaches(limits, pattern) {
				found[z.Name] = append(found[z.Name], pattern)
			}
		}
	}
	return found
}

// without returns the names that other lacks.
func (n namesOf) without(other namesOf) namesOf {
	rest := namesOf{}
	for owner, names := range n {
		for _, name := range names {
			if !slices.Contains(other[owner], name) {
				rest[owner] = append(rest[owner], name)
			}
		}
	}
	return rest
}

// texts returns "OWNER (NAME, NAME)" for each owner, sorted.
func (n namesOf) texts() (all []string) {
	for _, owner := range slices.Sorted(maps.Keys(n)) {
		all = append(all, owner+" ("+report.Some(n[owner])+")")
	}
	return all
}
