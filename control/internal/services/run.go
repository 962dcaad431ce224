package services

import (
	"warden"
	"warden/api"
	"warden/control/internal/needs"
	"warden/store"
)

// checkRun refuses the settings of `docker run` while older managers would ignore them.
func checkRun(v *store.View, op string, spec *api.ServiceSpec) error {
	c := spec.Task.Container
	if v.ApplyVersion() < warden.RunVersion && (spec.Run != nil || c.GetStdin() != api.Stdin_STDIN_UNSPECIFIED || c.GetReportExposed()) {
		return needs.Upgrade(op, "older managers cannot run single containers")
	}
	return nil
}

// keepRun completes the new spec of a container from a client that knows only services. Such a
// client must neither turn the container into a service nor start it by accident.
func keepRun(now, next *api.ServiceSpec) {
	if now.Run == nil {
		return
	}
	if next.Run == nil {
		next.Run = now.Run
	}
	next.Task.Force = max(next.Task.Force, now.Task.Force)
}

// runWarnings returns a warning if a running container gets an update only at its next start.
func runWarnings(now, next *api.Service) []string {
	was, is := now.GetSpec().GetTask(), next.GetSpec().GetTask()
	if !next.RunsOnce() || next.Wanted() == 0 || was.GetForce() != is.GetForce() || !api.Changed(is, was) {
		return nil
	}
	return []string{"the container has no restart policy, so it gets the new settings only when it starts again: `docker restart " +
		next.Spec.Name + "`"}
}
