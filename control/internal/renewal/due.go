// Package renewal runs the rounds of jobs, and rotates the generated secrets that have a period.
//
// A round is one run of a job that has a schedule or makes secrets. A job that makes secrets is a
// maker. Its seed is a generated secret, which the job can use as the next password. The leader
// begins a round, with a new seed if the job has one. The orchestrator runs the job, and ends the
// round unless a maker has succeeded. The leader then collects the values from the node, and
// commits them with the end of the round. A round changes no spec, so stacks see no difference.
//
// Service.rounds is the only state, and every due time follows from the times in the records, so a
// new leader goes on where the old one stopped. The decisions in this file are pure. Invariants:
//   - A seed is in the log before any task gets it, and a failed round is repeated with its seed.
//   - A round with a seed begins only when no task uses an older value of the job's secrets. The
//     outside system therefore needs to accept only two values at a time. The exceptions are the
//     first round after a restore, and tasks on silent nodes (see holders).
//   - If a compromised node had one of a job's values, the job's next rounds have the cause
//     eviction.
//   - A failed round changes no secret that the job makes.
package renewal

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"warden/api"
	"warden/internal/clients/specrule"
	"warden/store"
)

// The delay after a maker's failure doubles from the first of these bounds to the second. Public
// CAs limit how often a request may fail in an hour.
const (
	retryMin = 10 * time.Second
	retryMax = time.Hour
)

// jobDue returns when the job's next round is due, or 0 if none is planned. One round makes up for
// all missed times of a schedule. While a round is open, the result concerns the round after it.
func jobDue(s *api.Service) (int64, error) {
	switch r := s.GetRounds(); {
	case s.GetSpec().Suspended():
		return 0, nil
	case !r.Settled() && r.Failing():
		delay := cmp.Or(time.Duration(s.Spec.Task.RestartDelayNs), retryMin)
		most := max(delay, retryMax)
		for n := r.Failures; n > 1 && delay < most; n-- {
			delay *= 2
		}
		return r.EndedNs + int64(min(max(delay, time.Second), most)), nil
	case !r.Settled():
		return max(r.EndedNs, r.AskedNs), nil
	}
	return scheduleDue(s)
}

// scheduleDue returns the first time of the job's schedule since its last round began, or 0 if the
// job has no schedule.
func scheduleDue(s *api.Service) (int64, error) {
	r, at := s.GetRounds(), s.GetSpec().GetSchedule()
	switch {
	case at.GetEveryNs() != 0 && r.GetBegunNs() == 0:
		return r.GetScheduledNs(), nil
	case at.GetEveryNs() != 0:
		return r.BegunNs + at.EveryNs, nil
	case at == nil:
		return 0, nil
	}
	next, err := specrule.NextRun(at, time.Unix(0, max(r.GetBegunNs(), r.GetScheduledNs())))
	if err != nil {
		return 0, err
	}
	return next.UnixNano(), nil
}

// secretDue returns when the leader generates the secret's next value, or 0 if the secret has no
// period.
func secretDue(v *store.View, s *api.Secret) int64 {
	if s.GetRotateEveryNs() == 0 {
		return 0
	}
	return v.SecretVersion(s.Id, s.CurrentVersion).GetMeta().GetCreatedNs() + s.RotateEveryNs
}

// holders returns the sorted names of the services whose tasks delay the job's next round. ready
// reports whether a node has a session.
//
// Every job waits for the tasks of its last round. A job with a seed also waits for the tasks that
// have an older value of its secrets. Before it gets a new seed, such a job also waits for its own
// lost tasks. A task on a silent node counts only for the job's timeout, and not at all after an
// eviction.
func holders(v *store.View, s *api.Service, now int64, ready func(nodeID string) bool) []string {
	m, r, names := s.Spec.Task.Makes, s.GetRounds(), map[string]bool{}
	runsSilently := func(t *api.Task, since int64) bool {
		orphan := t.GetStatus().GetState() == api.TaskState_TASK_ORPHANED
		return (orphan || t.Absent()) && r.GetCause() != api.RoundCause_ROUND_CAUSE_EVICTION && !r.GetRestored() &&
			now < max(since, t.Meta.UpdatedNs)+int64(m.Timeout()) && v.Node(t.NodeId) != nil && !(orphan && ready(t.NodeId))
	}
	for _, t := range v.TasksByService(s.Id) {
		if t.Holds() || m.GetSeed() != "" && !r.GetKeepsSeed() && runsSilently(t, 0) {
			names[s.Spec.Name] = true
		}
	}
	if m.GetSeed() == "" || r.GetRestored() {
		return slices.Collect(maps.Keys(names))
	}
	for _, name := range m.Secrets {
		secret := v.SecretByName(name)
		for t := range v.TasksBySecret(secret.GetId()) {
			if t.ServiceId == s.Id || t.NodeId == "" || names[t.ServiceName] {
				continue
			}
			if since, old := outdated(v, t, secret); old && (t.Holds() && !t.Absent() || runsSilently(t, since)) {
				names[t.ServiceName] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// outdated reports whether the task may have an older version of the secret, and since when a newer
// version exists. That time is 0 if it is unknown.
func outdated(v *store.View, t *api.Task, s *api.Secret) (since int64, old bool) {
	for _, ref := range t.Spec.GetSecrets() {
		if ref.SecretId == s.Id && (ref.Version < s.CurrentVersion || ref.InPlace() && t.Refreshing()) {
			return v.SecretVersion(s.Id, ref.Version+1).GetMeta().GetCreatedNs(), true
		}
	}
	return 0, false
}
