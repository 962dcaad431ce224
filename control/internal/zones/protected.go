package zones

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
)

// protectionChange judges how a change of a zone from now to next affects its protected services.
// r is nil for a new zone. The store has the rules for starting a protection. Errors: CodeInUse if
// the zone's deployers would take over tasks that have an allowance.
func protectionChange(v *store.View, op string, r *api.UpdateZoneRequest, now, next *api.Zone) (warnings []string, err error) {
	for _, name := range r.GetUnprotect() {
		if !now.TaskPolicy.Protects(name) {
			warnings = append(warnings, "the zone does not protect a service "+warden.Clip(name))
		}
	}
	for _, was := range now.TaskPolicy.GetProtectedServices() {
		// No record says with which allowance a task has started.
		if next.TaskPolicy.Protected(was.Name) == nil && hasTasks(v, was.Name, next.Name) {
			return nil, warden.Hint(warden.Errorf(warden.CodeInUse, op,
				"service %s has tasks, and deployers would get whatever these were allowed", was.Name),
				"scale the service to 0 or remove it, and wait until its tasks have ended")
		}
	}
	for _, is := range next.TaskPolicy.GetProtectedServices() {
		if is.Name == r.GetProtect().GetName() || !proto.Equal(is, now.TaskPolicy.Protected(is.Name)) {
			more, err := protect(v, op, is.Name, now, next)
			if err != nil {
				return nil, err
			}
			warnings = append(warnings, more...)
		}
	}
	return warnings, nil
}

// protect judges a new or changed protection of the named service.
func protect(v *store.View, op, name string, now, next *api.Zone) (warnings []string, err error) {
	if s := v.ServiceByName(name); s == nil {
		if err := v.CheckCase(api.Kind_KIND_SERVICE, name); err != nil {
			return nil, warden.Hint(warden.Wrap(op, err), "use the service's spelling, or remove the service")
		}
	} else if zone := s.Spec.Task.Zone; zone != next.Name {
		// The service may have left tasks of a deployer's spec behind in this zone.
		if s.DeployerWrote || s.Author == "" {
			return nil, warden.Hint(warden.Errorf(warden.CodeInUse, op, "zone %s has a service %s, which a deployer may have written", zone, name),
				"protect another name, or remove that service")
		}
		warnings = append(warnings, "service "+name+" is in zone "+zone+", where this protection does not apply")
	}
	// Ending the open streams would not be enough, because a command can leave a process behind.
	if !now.TaskPolicy.Protects(name) && hasTasks(v, name, next.Name) {
		warnings = append(warnings, "the team's earlier commands and attached clients stay in the running tasks of service "+name+
			"; replace those tasks with `wardenctl service update --force "+name+"`")
	}
	return warnings, nil
}

// hasTasks reports whether the zone has a task of the service that has not ended. The task may have
// outlived the service.
func hasTasks(v *store.View, service, zone string) bool {
	return slices.ContainsFunc(v.Tasks(), func(t *api.Task) bool {
		return t.ServiceName == service && t.Spec.GetZone() == zone && !t.GetStatus().GetState().Ended()
	})
}
