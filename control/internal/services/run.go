package services

import (
	"warden/api"
)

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
