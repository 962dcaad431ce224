package cluster

import (
	"maps"

	"warden/api"
	"warden/control/internal/report"
	"warden/control/internal/zones"
	"warden/store"
)

// setDefaultQuotas applies the change, which may be nil, to c.
func setDefaultQuotas(v *store.View, op string, c *api.Cluster, change *api.QuotaChange) (changed bool, warnings []string, err error) {
	next, err := zones.ChangeQuotas(op, c.DefaultQuotas, change)
	if err != nil || maps.Equal(next, c.DefaultQuotas) {
		return false, nil, err
	}
	c.DefaultQuotas = next
	for _, z := range append(v.Zones(), nil) {
		warnings = append(warnings, zones.QuotaWarnings(v, c, z)...)
	}
	return true, report.First(warnings, report.ProblemsMax, "and %d more such warnings: see `wardenctl zone ls`"), nil
}
