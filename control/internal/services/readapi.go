package services

import (
	"fmt"
	"slices"

	"warden/api"
	"warden/scheduler"
	"warden/store"
)

// This file tells operators what a mount of the engine's socket gives a task: the read-only API,
// the socket itself, or nothing.

// socketWarnings says which socket the tasks of a service get for a mount of the engine's socket,
// if the service's author may expect the other one. had is the service's former spec, or nil.
func socketWarnings(v *store.View, service string, spec, had *api.TaskSpec) (warnings []string) {
	zone := spec.GetZone()
	policy := v.Zone(zone).GetTaskPolicy().For(service)
	if policy.GivesEngine(spec) && (policy.GetReadApi() || v.Zone(had.GetZone()).GetTaskPolicy().GivesReadAPI(had)) {
		warnings = append(warnings,
			fmt.Sprintf("its tasks get the Docker Engine's own socket, which gives root on the node, "+
				"and not the read-only API: zone %s allows that path as a bind mount", zone))
	}
	if !policy.GivesReadAPI(spec) {
		return warnings
	}
	warnings = append(warnings,
		fmt.Sprintf("its Docker socket is a read-only API of zone %s: writes and calls for the engine, such as /containers, get 403. "+
			"A program that changes the cluster needs an operator's certificate from `wardenctl context export --docker`", zone))
	if c := managersOnly(spec); c != "" && !slices.ContainsFunc(v.Managers(), func(n *api.Node) bool {
		return n.GetZone() == zone && n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE
	}) {
		warnings = append(warnings,
			fmt.Sprintf("no manager takes tasks of zone %s, so the constraint %s keeps its tasks waiting. "+
				"The constraint is not needed for the socket, which works on workers: remove it", zone, c))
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
