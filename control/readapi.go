package control

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/store"
)

// This file tells operators what a mount of the engine's socket gives a task: the read-only API,
// the socket itself, or nothing.

// needsReadAPI returns the error for the read-only API, which older managers would not serve.
func needsReadAPI(op string) error {
	return upgradeFirst(op, "the read-only API becomes available when all managers are upgraded")
}

// warnOfSocket adds the socketWarnings of a service to the reply of a call that has changed the
// service, unless the call has failed. before is the state from before the call.
func (s *call) warnOfSocket(before *store.View, reply **api.ChangeReply) {
	if r := *reply; r != nil {
		v := s.view()
		r.Warnings = append(r.Warnings, socketWarnings(v, v.Service(r.Id).GetSpec().GetTask(), before.Service(r.Id).GetSpec().GetTask())...)
	}
}

// socketWarnings says which socket the tasks of a service get for a mount of the engine's socket,
// if the service's author may expect the other one. had is the service's former spec, or nil.
func socketWarnings(v *store.View, spec, had *api.TaskSpec) (warnings []string) {
	zone := spec.GetZone()
	policy := v.Zone(zone).GetTaskPolicy()
	if policy.GivesEngine(spec) && (policy.GetReadApi() || v.Zone(had.GetZone()).GetTaskPolicy().GivesReadAPI(had)) {
		warnings = append(warnings, fmt.Sprintf("its tasks get the Docker Engine's own socket, which gives root on the node, and not the read-only API: zone %s allows that path as a bind mount", zone))
	}
	if !policy.GivesReadAPI(spec) {
		return warnings
	}
	warnings = append(warnings, fmt.Sprintf("its Docker socket is a read-only API of zone %s: writes and calls for the engine, such as /containers, get 403. "+
		"A program that changes the cluster needs an operator's certificate from `wardenctl context export --docker`", zone))
	if c := managersOnly(spec); c != "" && !slices.ContainsFunc(v.Managers(), func(n *api.Node) bool {
		return n.GetZone() == zone && n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE
	}) {
		warnings = append(warnings, fmt.Sprintf("no manager takes tasks of zone %s, so the constraint %s keeps its tasks waiting. The constraint is not needed for the socket, which works on workers: remove it", zone, c))
	}
	return warnings
}

// managersOnly returns a constraint of the spec that excludes all workers by their role, or "".
func managersOnly(spec *api.TaskSpec) string {
	for _, text := range spec.GetConstraints() {
		if c, err := scheduler.ParseConstraint(text); err == nil && (c.String() == "node.role==manager" || c.String() == "node.role!=worker") {
			return c.String()
		}
	}
	return ""
}

// socketChange judges how a change of a zone from now to next affects the services that mount the
// engine's socket. It returns CodeInUse if a service would go from the read-only API straight to
// the engine's socket, because its next task would silently be root on its node.
func socketChange(v *store.View, op string, now, next *api.Zone) (warnings []string, err error) {
	was, is := now.GetTaskPolicy(), next.GetTaskPolicy()
	var raised, toEngine, toAPI, cut, keep []string
	for _, sv := range v.Services() {
		for _, t := range specsInUse(v, sv) {
			switch name := sv.GetSpec().GetName(); {
			case t.GetZone() != next.GetName():
			case is.GivesEngine(t) && !was.GivesEngine(t) && was.GivesReadAPI(t):
				raised = append(raised, name)
			case is.GivesEngine(t) && !was.GivesEngine(t):
				toEngine = append(toEngine, name)
			case is.GivesReadAPI(t) && !was.GivesReadAPI(t):
				toAPI = append(toAPI, name)
			case was.GivesReadAPI(t) && !is.GivesReadAPI(t):
				cut = append(cut, name)
			case is.GivesEngine(t) && is.GetReadApi() && !was.GetReadApi():
				keep = append(keep, name)
			}
		}
	}
	if len(raised) > 0 {
		slices.Sort(raised)
		return nil, warden.Hint(warden.Errorf(warden.CodeInUse, op, "these services have the read-only API, and would get the Docker Engine's own socket, which gives root on the node: %s", some(slices.Compact(raised))),
			"allow the engine's socket in another zone. If these services are meant to have root, first run `wardenctl zone update --docker-api off "+next.GetName()+"`")
	}
	warn := func(text string, names []string) {
		if len(names) > 0 {
			slices.Sort(names)
			warnings = append(warnings, text+": "+some(slices.Compact(names)))
		}
	}
	warn("new tasks of these services get the Docker Engine's own socket, which gives root on the node", toEngine)
	warn("new tasks of these services get the read-only API. Running tasks keep the socket that they were started with, until `wardenctl service update --force` replaces them", toAPI)
	warn("the read-only API stops answering the running tasks of these services", cut)
	warn("the zone allows the Docker Engine's own socket as a bind mount. Until --bind-mount-rm removes that path, these services keep the Docker Engine's own socket", keep)
	if is.GetReadApi() && !was.GetReadApi() {
		var old []string
		for _, n := range v.Nodes() {
			if d := n.GetDescription(); n.GetZone() == next.GetName() && d != nil && d.GetApplyVersion() < warden.ReadAPIVersion {
				old = append(old, n.GetHostname())
			}
		}
		warn("these nodes get no tasks with the read-only API until they are upgraded", old)
	}
	return warnings, nil
}

// specsInUse returns the specs of a service's tasks that have not ended, and those with which the
// service may start tasks without an operator's order. Until an update has completed, the previous
// spec is one of them.
func specsInUse(v *store.View, s *api.Service) []*api.TaskSpec {
	specs := []*api.TaskSpec{s.GetSpec().GetTask()}
	if state := s.GetUpdateStatus().GetState(); s.GetPrevious() != nil && (state.Ongoing() || state.Paused()) {
		specs = append(specs, s.GetPrevious().GetSpec().GetTask())
	}
	for _, t := range v.TasksByService(s.GetId()) {
		if !t.GetStatus().GetState().Ended() {
			specs = append(specs, t.GetSpec())
		}
	}
	return specs
}
