package orchestrator

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// A rotation can fail although its value is right, as when a database restarts with the same new
// password. The old value then fails too. If a paused update or rollback differs from the new spec
// only in versions of secrets, a slot whose old versions fail therefore gets a trial: a task with
// the new versions.
//
//   - A trial is the restart that the slot would get anyway, so it stops no task, waits for the
//     backoff, and counts as an attempt.
//   - A service has one trial at a time, so a bad value costs one replica.
//   - A trial that fails is followed at once by a task with the old versions, in the same attempt.
//   - A trial that works resumes the update.
//
// If the old versions were removed, every new task is a trial. Trials are recognised from the
// records alone, so a new leader goes on where the old one stopped.

// retries says what the new tasks of a service get while it is in the given paused state. It also
// returns the spec of a trial, or nil if the pause has no trials.
func (c *cluster) retries(s *api.Service, state api.UpdateState) (says *api.Retries, trial *api.TaskSpec) {
	if s.GetUpdateStatus().GetRebalances() {
		return nil, nil
	}
	says = &api.Retries{}
	var before, after *api.TaskSpec
	if state == api.UpdateState_UPDATE_ROLLBACK_PAUSED {
		before, after = c.resolve(s.GetSpec().GetTask()), c.resolve(s.Unpinned().GetTask())
	} else {
		before, after = c.fallback(s), c.resolve(s.GetSpec().GetTask())
		says.NoWayBack = c.lostWayBack(s)
	}
	if before == nil || after == nil {
		return nil, nil
	}
	rotated := api.Clone(before)
	for _, was := range rotated.GetSecrets() {
		for _, is := range after.GetSecrets() {
			sameFile := is.GetSecretId() == was.GetSecretId() && is.GetTarget() == was.GetTarget()
			if sameFile && is.GetVersion() != was.GetVersion() && !is.InPlace() {
				says.OldVersions, says.NewVersions = withVersion(says.OldVersions, was), withVersion(says.NewVersions, is)
				was.Version = is.GetVersion()
			}
		}
	}
	if len(says.NewVersions) == 0 && !says.NoWayBack {
		return nil, nil
	}
	onlyVersions := !api.Changed(after, rotated) && slices.Equal(after.GetConstraints(), rotated.GetConstraints())
	if len(says.NewVersions) == 0 || !onlyVersions {
		says.NewVersions = nil
		return says, nil
	}
	return says, after
}

// withVersion adds the reference to a list of api.Retries, unless the list has it.
func withVersion(list []string, r *api.SecretReference) []string {
	version := fmt.Sprintf("%s@%d", r.GetSecretName(), r.GetVersion())
	if slices.Contains(list, version) {
		return list
	}
	return append(list, version)
}

// lostWayBack reports whether the service had a spec to return to, and something that this spec
// needs was removed.
func (c *cluster) lostWayBack(s *api.Service) bool {
	return c.fallback(s) != nil && c.previous(s) == nil
}

// isTrial reports whether t is a trial of the present pause. A task that already ran before the
// pause is not a trial, because the update has failed in spite of that task.
func (w *want) isTrial(t *api.Task) bool {
	if w.trial == nil {
		return false
	}
	isRetry := t.GetRestarts() > 0 || w.retries.GetNoWayBack()
	ranBefore := t.GetRunningNs() != 0 && t.GetRunningNs() < w.service.GetUpdateStatus().GetEndedNs()
	return isRetry && !ranBefore && !api.Changed(w.trial, t.GetSpec())
}

// watchTrials resumes a paused update if a trial works. Otherwise it keeps UpdateStatus.retries up
// to date. It sets w.trying.
func (r *reconciler) watchTrials(w *want, used []*slot) {
	status := w.service.GetUpdateStatus()
	if !status.GetState().Paused() {
		return
	}
	works := false
	for _, x := range used {
		if w.isTrial(x.current) {
			w.trying, r.rolling[w.service.GetId()] = true, true
			works = works || r.passes(w, x.current)
		}
	}
	if works {
		r.advance(w, &api.AdvanceUpdate{Resumes: true})
	} else if !proto.Equal(status.GetRetries(), w.retries) {
		r.advance(w, &api.AdvanceUpdate{State: status.GetState()})
	}
}

// passes reports whether the trial has done its work, or takes connections and has run for long
// enough. It must outlast both the monitor period and its slot's crash loop (see steadyAt).
func (r *reconciler) passes(w *want, t *api.Task) bool {
	if !t.Serves() {
		return worked(w.trial, t) || api.Finished(w.trial, t)
	}
	return r.isDue(w, max(w.monitoredUntil(t), steadyAt(w.trial, t)))
}

// keepTrial is like keep, for a slot whose task is a trial and can stay on its node.
func (r *reconciler) keepTrial(w *want, x *slot) {
	t := x.current
	failed := t.GetStatus().GetState().Ended() && !r.passes(w, t)
	if failed || r.late(w, t) {
		fresh := r.replace(w, x, paused)
		fresh.Restarts, fresh.Attempts, fresh.AttemptsSinceNs = t.GetRestarts(), t.GetAttempts(), t.GetAttemptsSinceNs()
	}
}

// needsTrial reports whether the successor of the slot's ended task should be a trial. The task
// must show that the old versions fail too, so it must have started in the pause.
func (r *reconciler) needsTrial(w *want, x *slot) bool {
	t := x.current
	if w.trial == nil || w.trying || x.older != nil {
		return false
	}
	isRetry := t.GetMeta().GetCreatedNs() >= w.service.GetUpdateStatus().GetEndedNs()
	return isRetry && r.failedSoon(w, t) && !t.CutOff()
}
