package zones

import (
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/needs"
	"warden/control/internal/report"
	"warden/store"
)

// protectionChange judges how a change of a zone from now to next affects its protected services.
// The store has the rules for starting a protection. Errors: CodeUnsupported; CodeInUse if the
// zone's deployers would take over tasks that have an allowance.
func protectionChange(v *store.View, op string, r *api.UpdateZoneRequest, now, next *api.Zone) (warnings []string, err error) {
	if err := needs.Protected.CheckIf(r.Protect != nil, op, v.ApplyVersion()); err != nil {
		return nil, err
	}
	for _, name := range r.Unprotect {
		if !now.TaskPolicy.Protects(name) {
			warnings = append(warnings, "the zone does not protect a service "+warden.Clip(name))
		}
	}
	for _, was := range now.TaskPolicy.GetProtectedServices() {
		if next.TaskPolicy.Protected(was.Name) == nil && exceedsZone(v, was.Name, now, next) {
			return nil, warden.Hint(warden.Errorf(warden.CodeInUse, op,
				"service %s has more than the zone allows others, so deployers would get that too", was.Name),
				"remove the service, or take those settings out of it, and wait until its tasks have ended")
		}
	}
	if r.Protect == nil {
		return warnings, nil
	}
	name := r.Protect.Name
	if s := v.ServiceByName(name); s == nil {
		if err := v.CheckCase(api.Kind_KIND_SERVICE, name); err != nil {
			return nil, warden.Hint(warden.Wrap(op, err), "use the service's spelling, or remove the service")
		}
	} else if zone := s.Spec.Task.Zone; zone != next.Name {
		// The service may have left tasks of a deployer's spec behind in this zone.
		if s.DeployerWrote || s.Author == "" {
			return nil, warden.Hint(warden.Errorf(warden.CodeInUse, op, "zone %s has a service %s, which a deployer may have written", zone, name),
				"remove that service, or protect another name")
		}
		warnings = append(warnings, "service "+name+" is in zone "+zone+", where this protection does not apply")
	}
	if len(next.TaskPolicy.Protected(name).Allowance()) > 0 {
		warnings = append(warnings, report.Line("these nodes get no tasks of service "+name+" until they are upgraded: ",
			olderNodes(v, next, warden.ProtectedVersion), "")...)
	}
	return warnings, nil
}

// exceedsZone reports whether the service or one of its tasks has something that the zone gives no
// other service. The tasks may have outlived the service.
func exceedsZone(v *store.View, service string, now, next *api.Zone) bool {
	var specs []*api.TaskSpec
	if s := v.ServiceByName(service); s != nil {
		specs = append(specs, s.Spec.Task)
	}
	for _, t := range v.Tasks() {
		if t.ServiceName == service && !t.GetStatus().GetState().Ended() {
			specs = append(specs, t.Spec)
		}
	}
	// The spec does not show these two: the policy decides them when a task starts.
	had, has := now.TaskPolicy.For(service), next.TaskPolicy
	return slices.ContainsFunc(specs, func(t *api.TaskSpec) bool {
		return t.GetZone() == next.Name &&
			(had.GetSetuidAllowed() && !has.GetSetuidAllowed() || had.GivesEngine(t) && !has.GivesEngine(t) || forbids(v, next, service, t))
	})
}
