package stack

import (
	"slices"
	"time"

	"warden/api"
	"warden/convergence"
	"warden/stack/compose"
)

// retryFor is how long a Watch waits for the next attempt of a failing service, counted from when
// another service came up.
const retryFor = 30 * time.Second

// Watch follows the services of a deploy until each has come up or will not. It reads no clock and
// does no I/O.
type Watch struct {
	Services []*Watched // in the order of the changes

	index  uint64    // Plan.Index
	lastUp time.Time // when a service that the deploy has changed last came up
}

// Watched is the state of one service at the last look.
type Watched struct {
	*Change
	convergence.Progress
	Service *api.Service // nil before the first look, and if somebody has removed the service
	Settled bool         // The verdict is final.
	// Failed is the newest task of the deploy's spec that has failed, or nil.
	Failed *api.Task
	// Unchecked is true if a running task has no health check.
	Unchecked bool

	// If until is Started or Completed, the watch waits for that condition. Otherwise it waits
	// until all tasks are up.
	until    compose.Condition
	lastWork time.Time // when a task of an awaited job was last seen at work
	watch    convergence.Watch
}

// NewWatch returns a Watch for the changes that a plan with the index has made.
func NewWatch(changes []*Change, index uint64) *Watch {
	w := &Watch{index: index}
	for _, c := range changes {
		if c.Kind != api.Kind_KIND_SERVICE || c.Action == Remove {
			continue
		}
		s := &Watched{Change: c}
		if c.completes {
			s.until = compose.Completed
		}
		w.Services = append(w.Services, s)
	}
	return w
}

// NewDependencyWatch returns a Watch with an entry for each dependency. index is Plan.Index. An
// entry converges when its condition holds.
func NewDependencyWatch(all []Dependency, index uint64) *Watch {
	w := &Watch{index: index}
	for _, d := range all {
		w.Services = append(w.Services, &Watched{Change: d.Service, until: d.Condition})
	}
	return w
}

// Open returns the IDs of the services whose verdicts are not final.
func (w *Watch) Open() (ids []string) {
	for _, s := range w.Services {
		if !s.Settled {
			ids = append(ids, s.ID)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(ids)))
}

// Look judges the open services at the time now. tasks holds all their tasks, as Browse lists them.
func (w *Watch) Look(services []*api.Service, tasks []*api.Line, now time.Time) {
	byID, tasksOf := map[string]*api.Service{}, map[string][]*api.Line{}
	for _, s := range services {
		byID[s.GetId()] = s
	}
	for _, l := range tasks {
		id := l.GetObject().GetTask().GetServiceId()
		tasksOf[id] = append(tasksOf[id], l)
	}
	for _, s := range w.Services {
		if s.Settled {
			continue
		}
		first := s.Service == nil
		if s.Service = byID[s.ID]; s.Service == nil {
			s.Settled, s.Verdict = true, convergence.Ended
			continue
		}
		if s.until == compose.Completed {
			s.Service = asJob(s.Service)
		}
		status := s.Service.GetUpdateStatus()
		if first && status.GetIndex() > w.index && status.GetMessage() != "" && !status.GetState().Paused() {
			// The update was rolled back before the first look. convergence.Watch notices a
			// rollback only if it has seen an earlier state, so it is shown one.
			s.watch.Look(&api.Service{UpdateStatus: &api.UpdateStatus{Index: w.index}}, nil, now)
		}
		s.Progress = s.watch.Look(s.Service, tasksOf[s.ID], now)
		s.judgeCondition(tasksOf[s.ID], now)
		if first && s.Verdict == convergence.UnderWay && s.runsAsBefore(tasksOf[s.ID]) {
			s.Settled, s.Verdict, s.Up, s.Verifying = true, convergence.Converged, s.Total, 0
			continue
		}
		switch s.Verdict {
		case convergence.Converged:
			s.Settled, w.lastUp = true, now
		case convergence.Paused, convergence.RebalancePaused, convergence.RolledBack, convergence.Ended:
			s.Settled = true
		}
	}
}

// runsAsBefore reports whether the deploy has left the service alone, and all its tasks serve
// without ever having failed. Such tasks need not be watched for the monitor time.
func (s *Watched) runsAsBefore(tasks []*api.Line) bool {
	return s.Action == Keep && !s.Service.GetUpdateStatus().GetState().Ongoing() && s.Running >= s.Total && !slices.ContainsFunc(tasks, func(l *api.Line) bool {
		t := l.GetObject().GetTask()
		return t.GetDesiredState() == api.TaskState_TASK_RUNNING && !t.Absent() &&
			(!t.Serves() || t.GetRestarts() > 0 || t.Reason() != "" || s.Service.GetSpec().GetMode().Job())
	})
}

// Stuck reports whether waiting is unlikely to help any open service. A service often fails until
// another one is up, so it counts as stuck only once it has been tried again since then.
func (w *Watch) Stuck(now time.Time) bool {
	since := now.Sub(w.lastUp)
	return !slices.ContainsFunc(w.Services, func(s *Watched) bool {
		triesAgain := (s.Unchanged >= since && since < retryFor) || s.countsAttempts()
		return !s.Settled && (s.Verdict == convergence.UnderWay || (s.Verdict == convergence.Failing && triesAgain))
	})
}

// LastProgress returns the time from which to count a timeout for lack of progress.
func (w *Watch) LastProgress() time.Time {
	last := w.lastUp
	for _, s := range w.Services {
		if !s.Settled && s.LastProgress.After(last) {
			last = s.LastProgress
		}
	}
	return last
}
