package networks

import (
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/store"
	"warden/taskspec"
)

// MissingBridges names the services that cannot start, because they use the default bridge of a
// Docker Engine, and no active node of their zone would run them on an engine. Pure.
//
// It ignores the bridge of a drained node, because tasks cannot start there. lacksBridge in package
// servicespec counts that bridge, because its answer changes the service.
func MissingBridges(v *store.View) (found finding.List) {
	lacks, has := map[string]bool{}, map[string]bool{} // by zone
	for _, n := range v.Nodes() {
		if n.Availability != api.Availability_AVAILABILITY_ACTIVE {
			continue
		}
		if n.LacksBridge() {
			lacks[n.Zone] = true
		} else if n.Description != nil {
			has[n.Zone] = true
		}
	}
	for _, s := range v.Services() {
		if t := s.GetSpec().GetTask(); t.UsesEngineBridge() && (taskspec.IsFile(t.GetImage()) || lacks[t.GetZone()] && !has[t.GetZone()]) {
			found.Add(finding.BridgeMissing, s.Spec.Name, t.GetZone())
		}
	}
	return found.First(report.ProblemsMax, "and %d more services need a bridge that no node has: see `wardenctl service ls`")
}
