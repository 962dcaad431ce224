package status

import (
	"cmp"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/internal/clients/browse"
	"warden/internal/clients/finding"
	"warden/store"
)

// This file finds the services that cannot get new tasks. The count of missing tasks does not show
// these services.

// servicesShown limits the findings of one kind, so that they fit on a screen.
const servicesShown = 10

func perService(found finding.List) finding.List {
	return found.First(servicesShown, "and %d more such services: see `wardenctl service ls`")
}

// A gapsFunc says, by service ID, why the global services lack tasks.
type gapsFunc func(services []*api.Service) map[string]string

// gapsIn returns the gapsFunc for a view and the states of its nodes.
func gapsIn(s *core.Call, v *store.View, states []*api.NodeState) gapsFunc {
	return func(services []*api.Service) map[string]string {
		if s.Gaps == nil {
			return nil
		}
		known := browse.StatesByID(states)
		return s.Gaps(v, func(id string) api.Liveness { return known[id].GetLiveness() }, services)
	}
}

// blockedServices names the global services that lack nodes, and the services whose zone refuses
// their next task. Pure.
func blockedServices(v *store.View, gapsOf gapsFunc) finding.List {
	// Both lists hold global services. Those in empty have no node. Those in partial have nodes,
	// but their zone refuses new tasks.
	var empty, partial []*api.Service
	var forbidden finding.List
	for _, s := range v.Services() {
		if isStopped(s) {
			continue
		}
		// A job with rounds reports its own failure if no node fits.
		isGlobal := s.Spec.GetMode().Global() && s.Rounds == nil
		if isGlobal && s.Nodes == 0 {
			empty = append(empty, s)
			continue
		}
		err := zoneRefusal(v, s)
		if err == nil || !mayNeedTask(v, s) {
			continue
		}
		forbidden.Add(finding.ZoneForbids, s.Spec.Name, err, warden.HintOf(err), s.Spec.Task.GetZone())
		if isGlobal {
			partial = append(partial, s)
		}
	}
	return slices.Concat(perService(globalGaps(empty, partial, gapsOf)), perService(forbidden))
}

// globalGaps returns the findings about the global services. A reason costs a pass over all nodes,
// so only the first services of each list get one.
func globalGaps(empty, partial []*api.Service, gapsOf gapsFunc) (found finding.List) {
	if len(empty)+len(partial) == 0 {
		return nil
	}
	first := func(all []*api.Service) []*api.Service { return all[:min(len(all), servicesShown)] }
	gaps := gapsOf(slices.Concat(first(empty), first(partial)))
	for i, s := range empty {
		// If gaps has no reason for the service, the service is new, and the leader is about to
		// count its nodes.
		if why := gaps[s.Id]; why != "" || i >= servicesShown {
			found.Add(finding.GlobalUnplaced, s.Spec.Name, "fits no node", cmp.Or(why, "it has no task"))
		}
	}
	for _, s := range first(partial) {
		if why := gaps[s.Id]; why != "" {
			found.Add(finding.GlobalUnplaced, s.Spec.Name, "lacks a task on some of its nodes", why)
		}
	}
	return found
}

// zoneRefusal returns the error with which the service's zone refuses a new task, or nil.
func zoneRefusal(v *store.View, s *api.Service) error {
	name, spec, version := s.Spec.Name, s.Spec.Task, v.ApplyVersion()
	zone := v.Zone(spec.GetZone())
	if api.RefusesHostNetwork(version, zone, name, spec) {
		return api.HostNetworkRefusal(zone.GetName(), zone, name)
	}
	return zone.GetTaskPolicy().CheckFor(name, version, spec, nil)
}

// isStopped reports whether the service is meant to have no task. A global service cannot be scaled
// to 0, so operators stop it with the constraint node.id==none.
func isStopped(s *api.Service) bool {
	if !s.Spec.GetMode().Global() {
		return s.Spec.Replicas == 0 || s.Spec.Run.GetStopped()
	}
	stops := func(constraint string) bool { return strings.ReplaceAll(constraint, " ", "") == "node.id==none" }
	return slices.ContainsFunc(s.Spec.Task.GetConstraints(), stops)
}

// mayNeedTask reports whether the service may get another task without an operator's order. A job
// that is over gets none, and neither does a container without a restart policy.
func mayNeedTask(v *store.View, s *api.Service) bool {
	if s.Rounds != nil {
		return true
	}
	isActive := func(t *api.Task) bool { return !t.GetStatus().GetState().Ended() }
	return !s.RunsOnce() && slices.ContainsFunc(v.PresentByService(s.Id), isActive)
}
