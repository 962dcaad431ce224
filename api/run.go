package api

// A container is a service that has a Run. Each start of a container raises TaskSpec.Force, so that
// field tells the tasks of one start from those of another.

// RunsOnce reports whether the service is a container without a restart policy. Each start of such
// a container runs at most one task, whatever happens to that task, its node or its secrets.
func (s *Service) RunsOnce() bool {
	return s.GetSpec().GetRun() != nil && s.GetSpec().GetTask().GetRestart() == RestartCondition_RESTART_NONE
}

// Started reports whether the task belongs to the latest start of the container.
func (s *Service) Started(t *Task) bool {
	return t != nil && t.GetSpec().GetForce() == s.GetSpec().GetTask().GetForce()
}

// Exited reports whether the service is a container that has ended and waits for another start.
// newest is the container's newest task, or nil. A container that never had a task has not exited.
func (s *Service) Exited(newest *Task) bool {
	return newest.GetStatus().GetState().Ended() && (s.GetSpec().GetRun().GetStopped() || s.RunsOnce() && s.Started(newest))
}

// Outdated is like the function Outdated, for the tasks of this service. A container that runs once
// takes a new spec only at its next start. In a job with rounds, the tasks of the open round count
// as up to date.
func (s *Service) Outdated(want *TaskSpec) func(*Task) bool {
	if s.GetRounds() != nil {
		return func(t *Task) bool { return !s.InRound(t) }
	}
	if s.RunsOnce() {
		return func(t *Task) bool { return !s.Started(t) || t.Refreshing() }
	}
	return Outdated(want)
}
