package orchestrator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
)

// While a round is open, a job with rounds is an ordinary job. The orchestrator ends the round when
// the tasks have ended. The exception is a maker's success, which needs the values from the node.
// Package control/internal/renewal ends such a round, and begins all rounds.

// roundMargin is added to a job's timeout on the leader, so that the node's more detailed report
// of the timeout arrives first.
const roundMargin = 30 * time.Second

// job reconciles a service that has rounds.
func (r *reconciler) job(s *api.Service, tasks []*api.Task) {
	if s.GetRounds().GetOpen() == 0 {
		r.idle(s, tasks)
	} else if why := r.givesUp(s, tasks); why != "" {
		r.endRound(s, why)
	} else {
		r.service(s, tasks)
	}
}

// idle turns the tasks of the last round into history. A node wipes the values of a maker's task
// when it is told to stop that task.
func (r *reconciler) idle(s *api.Service, tasks []*api.Task) {
	w := &want{service: s, spec: s.GetSpec().GetTask()}
	slots := r.cluster.slotsOf(tasks)
	defer clear(slots)
	for i := range slots {
		x := &slots[i]
		for _, t := range append(x.others, x.current) {
			if t != nil {
				r.ends = append(r.ends, Step{r.end(w, t, "the round has ended")})
			}
		}
		// The slots of a job that was scaled down keep no history.
		if x.current = nil; x.number <= max(1, s.GetSpec().GetReplicas(), s.GetNodes()) {
			x.current = &api.Task{}
		}
		r.tidy(w, x)
	}
}

// givesUp returns why an open round with a time limit cannot succeed any more, or "". A maker's
// task is not replaced within its round, because the next round must know that it may still run.
func (r *reconciler) givesUp(s *api.Service, tasks []*api.Task) string {
	spec := s.GetSpec().GetTask()
	if spec.Timeout() == 0 {
		return ""
	}
	var current *api.Task
	for _, t := range tasks {
		if s.InRound(t) && t.GetDesiredState() == api.TaskState_TASK_RUNNING && (current == nil || !current.Failed()) {
			current = t
		}
	}
	at := s.GetRounds().GetBegunNs() + int64(spec.Timeout()+roundMargin)
	switch lost := r.cluster.lost(current); {
	case spec.GetMakes() != nil && lost != "":
		return "the task was lost: " + lost
	case spec.GetMakes() != nil:
	case finishedRound(s, tasks): // The leader may look late, as after an election.
		return ""
	case current != nil && current.Failed() && spec.GetRestart() != api.RestartCondition_RESTART_NONE:
		at -= int64(roundMargin) // No task is restarted after the limit.
	}
	if r.in.Now < at {
		r.wake(s, at)
		return ""
	}
	why := fmt.Sprintf("the round took longer than %s (%s)", warden.FormatSpan(spec.Timeout()), spec.TimeoutFlag())
	if reason := current.Reason(); reason != "" {
		why += ": " + reason
	}
	return why
}

// finishedRound reports whether each slot of the open round has a task that has succeeded.
func finishedRound(s *api.Service, tasks []*api.Task) bool {
	var finished uint64
	for _, t := range tasks {
		if s.InRound(t) && t.GetDesiredState() == api.TaskState_TASK_RUNNING {
			if !api.Finished(s.GetSpec().GetTask(), t) {
				return false
			}
			finished++
		}
	}
	return finished >= max(1, s.GetSpec().GetReplicas())
}

// closeRound ends the round once the task of each slot has ended for good.
func (r *reconciler) closeRound(w *want, used []*slot) {
	if slices.ContainsFunc(used, func(x *slot) bool { return x.changed || !w.over(x.current) }) {
		return
	}
	switch i := slices.IndexFunc(used, func(x *slot) bool { return !api.Finished(w.spec, x.current) }); {
	case i >= 0:
		t := used[i].current
		r.endRound(w.service, fmt.Sprintf("task %s failed: %s", t.Name(), cmp.Or(t.Reason(), t.GetStatus().GetState().Word())))
	case len(used) == 0 && w.service.GetSpec().GetMode().Global():
		r.endRound(w.service, "no node fits the job")
	case len(used) == 0:
		r.endRound(w.service, "the job was scaled to 0")
	case w.spec.GetMakes() == nil:
		r.endRound(w.service, "")
	}
}

// endRound ends the open round. failure is empty for a success. The dashboard hides a failure
// that dashboard/reasons.go does not list.
func (r *reconciler) endRound(s *api.Service, failure string) {
	end := &api.EndRound{ServiceId: s.GetId(), Id: s.GetRounds().GetOpen(), Failed: failure != "", Message: failure}
	r.ends = append(r.ends, Step{{Of: &api.Operation_EndRound{EndRound: end}}})
}

// lingers reports whether the task is a maker's orphan that may still run. Its record must stay,
// because it delays the next seed.
func (r *reconciler) lingers(t *api.Task) bool {
	m := t.GetSpec().GetMakes()
	return m != nil && t.GetStatus().GetState() == api.TaskState_TASK_ORPHANED && r.in.Now < t.GetMeta().GetUpdatedNs()+int64(m.Timeout())
}
