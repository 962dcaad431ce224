package zones

import (
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/store"
)

// setuidWarnings names what a change of a zone's rule for set-uid programs does not reach: the
// running tasks, and the nodes that are too old to allow such programs.
func setuidWarnings(v *store.View, now, next *api.Zone) (warnings []string) {
	allowed := next.GetTaskPolicy().GetSetuidAllowed()
	if allowed == now.GetTaskPolicy().GetSetuidAllowed() {
		return nil
	}
	var services, nodes []string
	for _, sv := range v.Services() {
		if t := sv.GetSpec().GetTask(); t.GetZone() == next.GetName() &&
			t.GetContainer().GetConfinement() == api.Confinement_CONFINEMENT_ORDINARY && !t.GetContainer().GetNoNewPrivileges() {
			services = append(services, sv.GetSpec().GetName())
		}
	}
	for _, n := range v.Nodes() {
		if d := n.GetDescription(); allowed && n.GetZone() == next.GetName() && d != nil && d.GetApplyVersion() < warden.PrivilegesVersion {
			nodes = append(nodes, n.GetHostname())
		}
	}
	slices.Sort(services)
	slices.Sort(nodes)
	if len(services) > 0 {
		warnings = append(warnings,
			"running tasks keep the former rule for set-uid programs until `wardenctl service update --force` replaces them: "+report.Some(services))
	}
	if len(nodes) > 0 {
		warnings = append(warnings, "set-uid programs do not work on these nodes until they are upgraded: "+report.Some(nodes))
	}
	if allowed && next.GetTaskPolicy().Values().Strict {
		warnings = append(warnings, "the zone allows only strict confinement, with which set-uid programs never work")
	}
	return warnings
}
