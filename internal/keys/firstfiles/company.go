package firstfiles

import (
	"warden/api"
	"warden/internal/keys/companyleaf"
)

// GetsCompanyCert reports whether the company CA that signs at the time now gives a certificate to
// the task, which is in the zone.
func GetsCompanyCert(c *api.Cluster, zone *api.Zone, t *api.Task, now int64) bool {
	return holdsIdentity(t) && len(companyleaf.Names(c.GetCompanyCa().Signing(now).GetLimits(), zone, t.GetSpec())) > 0
}

// CompanyOutdated reports whether the task gets a company certificate, and was placed before the
// present company CA began to sign. Its successor is placed later, so each CA causes one restart.
//
// A task that has lost its company certificate is not outdated. It serves the company's clients
// until its first certificate expires, and its successor could not.
func CompanyOutdated(c *api.Cluster, zone *api.Zone, t *api.Task, now int64) bool {
	start := c.GetCompanyCa().Signing(now).GetSignsFromNs()
	return placed(t) < start && start <= now && GetsCompanyCert(c, zone, t, now)
}

// ServesCompany reports whether the task takes connections with a company certificate. The
// company's clients accept such a task whatever happens to the workload CA.
func ServesCompany(c *api.Cluster, zone *api.Zone, t *api.Task, now int64) bool {
	hasExpired := AsksForRestart(t.GetSpec()) && Expiry(t) <= now
	return t.Serves() && !hasExpired && GetsCompanyCert(c, zone, t, now)
}

// Pace is like Judge, but returns the need that sets the pace of the restart. While a task serves
// the company's clients, only its age can make it more than Due.
func Pace(c *api.Cluster, zone *api.Zone, s *api.Service, t *api.Task, now int64) (need Need, next int64) {
	need, next = Judge(c, zone, s, t, now)
	if need < CutOff || !ServesCompany(c, zone, t, now) {
		return need, next
	}
	if !AsksForRestart(t.GetSpec()) {
		return Due, 0
	}
	need, next = judgeAge(t, c.SVIDLifetime(zone), now)
	return max(need, Due), next
}
