package zones

import (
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
	services := servicesWhere(v, func(sv *api.Service) bool {
		t := sv.GetSpec().GetTask()
		return t.GetZone() == next.GetName() &&
			t.GetContainer().GetConfinement() == api.Confinement_CONFINEMENT_ORDINARY && !t.GetContainer().GetNoNewPrivileges()
	})
	warnings = report.Line("running tasks keep the former rule for set-uid programs until `wardenctl service update --force` replaces them: ",
		services, "")
	if !allowed {
		return warnings
	}
	nodes := olderNodes(v, next, warden.PrivilegesVersion)
	warnings = append(warnings, report.Line("set-uid programs do not work on these nodes until they are upgraded: ", nodes, "")...)
	if next.GetTaskPolicy().Values().Strict {
		warnings = append(warnings, "the zone allows only strict confinement, with which set-uid programs never work")
	}
	return warnings
}
