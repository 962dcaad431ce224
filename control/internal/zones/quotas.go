package zones

import (
	"fmt"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/internal/state/quota"
	"warden/store"
)

// ChangeQuotas returns the limits of a zone or the cluster after the change, which may be nil.
func ChangeQuotas(op string, limits map[string]int64, change *api.QuotaChange) (map[string]int64, error) {
	if change == nil {
		return limits, nil
	}
	next, err := quota.Changed(limits, change)
	return next, warden.Wrap(op, err)
}

// QuotaWarnings says what the limits in c and z mean for what the zone has. It leaves out the
// limits that are as in the view. A nil zone stands for the secrets and configs without zones.
func QuotaWarnings(v *store.View, c *api.Cluster, z *api.Zone) (warnings []string) {
	for i, u := range v.Quotas(z.GetName()) {
		r := quota.Resource(i)
		limit := quota.Limit(c, z, r)
		if limit == quota.None || u.Limit != nil && *u.Limit == limit {
			continue
		}
		if u.Used > limit {
			warnings = append(warnings, fmt.Sprintf("the quota %s=%s of %s is below the use of %s; nothing is removed, but the use cannot grow",
				r, r.Format(limit), owner(u), r.Format(u.Used)))
		}
		if z != nil && u.Limit == nil && (r == quota.CPUs || r == quota.Memory) {
			names := servicesWhere(v, func(s *api.Service) bool { return s.Spec.Task.GetZone() == z.Name && quota.Lacks(s.Spec, r) })
			warnings = append(warnings, report.Line("these services have neither a reservation nor a limit for "+r.String()+
				", so they do not count and cannot get more tasks: ", names, "")...)
		}
	}
	return warnings
}

func owner(u *api.QuotaUse) string {
	if u.Zone == "" {
		return "the secrets and configs without zones"
	}
	return "zone " + u.Zone
}

// QuotaNotes names the quotas that are nearly used up. If the cluster has no default for a quota
// that new clusters have, it also names the zones that would be near that default.
func QuotaNotes(v *store.View) (found finding.List) {
	uses, defaults := v.Quotas(""), quota.Defaults()
	for _, z := range v.Zones() {
		uses = append(uses, v.Quotas(z.Name)...)
	}
	for _, u := range uses {
		r, _ := quota.Named(u.Name)
		_, ownChoice := v.Zone(u.Zone).GetQuotas()[u.Name]
		_, clusterChoice := v.Cluster().GetDefaultQuotas()[u.Name]
		usual, hasUsual := defaults[u.Name]
		switch {
		case quota.Near(u):
			found.Add(finding.QuotaNear, r, r.Format(*u.Limit), owner(u), fullness(u), r.Format(u.Used), quota.HowToRaise(u.Zone, u.Name))
		case hasUsual && !ownChoice && !clusterChoice && quota.Near(&api.QuotaUse{Used: u.Used, Limit: &usual}):
			found.Add(finding.QuotaUnset, r, owner(u), r.Format(u.Used), r.Format(usual), quota.HowToRaise(u.Zone, u.Name))
		}
	}
	return found.First(report.ProblemsMax, "and %d more such quotas: see `wardenctl zone ls`")
}

func fullness(u *api.QuotaUse) string {
	switch {
	case u.Used > *u.Limit:
		return "exceeded"
	case u.Used == *u.Limit:
		return "used up"
	}
	return "nearly used up"
}
