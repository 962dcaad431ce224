package status

import (
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/scheduler"
	"warden/store"
	"warden/taskspec"
)

// brokenEngines names the nodes that cannot use their Docker Engine. That is usually only a note,
// because the node's tasks run elsewhere or count as missing. It makes the cluster unwell if a
// global service belongs on the node: such a service wants no task there, so no task counts as
// missing.
func brokenEngines(v *store.View) (found finding.List) {
	for _, n := range v.Nodes() {
		for _, a := range n.GetDescription().GetAbilities() {
			if a.GetExecutor() != "docker" || a.GetTrouble() == "" || n.Availability != api.Availability_AVAILABILITY_ACTIVE {
				continue
			}
			if names := globalOnEngine(v, n); len(names) > 0 {
				found.Add(finding.EngineNeeded, n, names, a.Trouble)
			} else {
				found.Add(finding.EngineMissing, n, a.Trouble)
			}
		}
	}
	return report.PerNode(found)
}

// globalOnEngine returns the names of the global services that belong on the node's Docker Engine.
func globalOnEngine(v *store.View, n *api.Node) (names []string) {
	d := n.GetDescription()
	node := scheduler.Node{ID: n.Id, Hostname: n.Hostname, Role: n.EffectiveRole().Word(),
		Zone: n.Zone, IP: n.Ip, OS: d.GetOs(), Arch: d.GetArch(),
		Labels: n.Labels, EngineLabels: d.GetEngineLabels()}
	excludes := func(text string) bool {
		c, err := scheduler.ParseConstraint(text)
		return err != nil || !c.Matches(node)
	}
	for _, s := range v.Services() {
		mode, t := s.GetSpec().GetMode(), s.GetSpec().GetTask()
		if mode.Global() && !mode.Job() && t.GetZone() == n.Zone && warden.KindOf(t.GetImage()) == warden.KindImage &&
			!taskspec.IsFile(t.GetImage()) && !slices.ContainsFunc(t.GetConstraints(), excludes) {
			names = append(names, s.Spec.Name)
		}
	}
	return names
}
