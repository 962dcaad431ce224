package stack

import (
	"time"

	"warden/api"
	"warden/convergence"
	"warden/internal/clients/outcome"
	"warden/stack/compose"
)

// This file judges the conditions of depends_on for a Watch.

// asJob returns the service with the mode of a job, so that only its completed tasks count as up.
func asJob(s *api.Service) *api.Service {
	if s.GetSpec().GetMode().Job() {
		return s
	}
	job := api.Clone(s)
	job.Spec.Mode = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB
	if s.Spec.Mode.Global() {
		job.Spec.Mode = api.ServiceMode_SERVICE_MODE_GLOBAL_JOB
	}
	return job
}

// judgeCondition adapts the progress of the last look to the condition that the deploy waits for.
func (s *Watched) judgeCondition(tasks []*api.Line, now time.Time) {
	started := map[uint64]bool{} // by slot
	s.Failed, s.Unchecked = nil, false
	goesBack := s.Verdict == convergence.RolledBack || s.Service.GetUpdateStatus().GetState() == api.UpdateState_UPDATE_ROLLING_BACK
	for _, l := range tasks {
		t := l.GetObject().GetTask()
		if !hasStarted(t) {
			continue
		}
		// After a rollback, the failed task has the spec that the service has left.
		isOfDeploy := l.GetCurrent() != goesBack
		if isOfDeploy && t.Failed() && t.GetMeta().GetCreatedNs() >= s.Failed.GetMeta().GetCreatedNs() {
			s.Failed = t
		}
		if !l.GetCurrent() {
			continue
		}
		started[t.GetSlot()] = true
		runs := !t.GetStatus().GetState().Ended() && !t.Absent()
		if runs && t.GetStatus().GetHealth() == api.Health_HEALTH_UNSPECIFIED {
			s.Unchecked = true
		}
		// A migration may take long, so a running task counts as progress. A restarted task counts
		// only if the number of attempts is limited.
		if runs && s.until == compose.Completed && (t.GetRestarts() == 0 || s.countsAttempts()) {
			s.lastWork = now
		}
	}
	if s.lastWork.After(s.LastProgress) {
		s.LastProgress = s.lastWork
	}
	updateFailed := s.Verdict == convergence.Paused || goesBack
	allStarted := s.Service.GetRounds() != nil || (s.Total > 0 && len(started) >= s.Total)
	if s.until == compose.Started && allStarted && !updateFailed {
		s.Verdict = convergence.Converged
	}
}

// hasStarted reports whether the task's program was started, even if it has ended since. A task
// with a health check reports its health while its state is still "starting".
func hasStarted(t *api.Task) bool {
	switch t.GetStatus().GetState() {
	case api.TaskState_TASK_RUNNING, api.TaskState_TASK_COMPLETE:
		return true
	case api.TaskState_TASK_FAILED:
		return !outcome.NeverRan(t)
	case api.TaskState_TASK_STARTING:
		return t.GetStatus().GetHealth() != api.Health_HEALTH_UNSPECIFIED
	}
	return false
}

// countsAttempts reports whether the service is an awaited job that gives up after some attempts.
func (s *Watched) countsAttempts() bool {
	return s.until == compose.Completed && s.Service.GetSpec().GetTask().GetRestartAttemptsMax() > 0
}

// Awaited reports whether the watch waits for the service to complete.
func (s *Watched) Awaited() bool { return s.until == compose.Completed }
