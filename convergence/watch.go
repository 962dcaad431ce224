// Package convergence judges whether a service runs the tasks that its spec asks for, and if not,
// whether waiting will help.
//
// The caller lists the service's tasks again and again and passes each list to [Watch.Look]. The
// package reads no clock, does no I/O and prints nothing. Reasons can contain text from nodes,
// which are not trusted, so the caller must escape them before it shows them.
package convergence

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"warden/api"
	"warden/scheduler"
)

const (
	// SettleTime is how long the tasks must stay unchanged before a service counts as stuck or
	// ended.
	SettleTime = 3 * time.Second

	// listenTime replaces SettleTime for running programs that may still begin to listen on their
	// ports.
	listenTime = 30 * time.Second

	// retryTime is how long a watch waits for a pause that may end by itself.
	retryTime = time.Minute
)

// A Watch follows one service over several looks at its tasks. It measures all durations by the
// times that Look is given, so the clocks of the nodes do not matter. The zero value is ready for
// use. A Watch is not safe for concurrent use.
type Watch struct {
	// Scaling says that the caller has changed only the number of replicas. A paused update then
	// does not end the wait, and tasks of an older spec count, because tasks that start during the
	// pause run the last spec that worked.
	Scaling bool

	update       uint64           // log index of the first update that Look saw
	tasks        map[string]times // by task ID, for the tasks of the last look
	digest       [sha256.Size]byte
	changed      time.Time // when digest last changed
	pausedAt     time.Time // when Look first saw a pause that may end by itself
	mostRunning  int
	lastProgress time.Time
}

// times holds when a Watch first saw a task running, and when it first saw the task stopping.
type times struct{ running, stopping time.Time }

// Look judges the service at the time now. tasks holds all its tasks, as Browse lists them.
func (w *Watch) Look(s *api.Service, tasks []*api.Line, now time.Time) Progress {
	mode, update := s.GetSpec().GetMode(), s.GetUpdateStatus()
	if w.update == 0 {
		w.update = update.GetIndex()
	}
	w.remember(s, tasks, now)
	p := Progress{Total: int(s.Wanted()), Unchanged: now.Sub(w.changed), job: mode.Job(), monitor: s.Policy().Monitor(),
		uncounted: mode.Global() && update.GetState().Ongoing()}
	old := w.replaced(s, tasks, now)
	slots := w.judgeSlots(&p, s, tasks, old, now)
	if p.Running > w.mostRunning {
		// The orchestrator may wait for the delay and the monitor time before it starts the next
		// task.
		w.mostRunning, w.lastProgress = p.Running, now.Add(time.Duration(s.Policy().GetDelayNs()+s.Policy().GetMonitorNs()))
	}
	if old.inGrace && now.After(w.lastProgress) {
		w.lastProgress = now
	}
	p.LastProgress = w.lastProgress

	// A job that limits its concurrent tasks gets no further tasks while that many wait for a node.
	limit := int(s.GetSpec().GetMaxConcurrent())
	queued := limit > 0 && slots.waiting >= limit
	switch {
	case slots.moving || len(p.Slots) != p.Total && !queued || p.Verifying > 0:
	case slots.waiting > 0 && slots.failing:
		p.Obstacle = Failing
	case slots.waiting > 0:
		p.Obstacle = Unplaced
	case slots.ended:
		p.Obstacle = Ended
	case slots.notListening:
		p.Obstacle = NotListening
	}
	if p.Running < p.Total {
		p.Verifying = 0
	}
	if p.Verdict = w.verdict(update, p); s.GetRounds() != nil {
		p.judgeRounds(s)
	}
	if p.Verdict == Paused && w.mayResume(s, tasks, now) {
		p.Verdict = UnderWay
	}
	return p
}

// mayResume reports whether the service's pause may soon end by itself. The new versions of secrets
// are tried only while the old ones fail, so the pause is final once all tasks have stayed up on
// their first attempt, or have ended for good.
func (w *Watch) mayResume(s *api.Service, tasks []*api.Line, now time.Time) bool {
	if len(s.GetUpdateStatus().GetRetries().GetNewVersions()) == 0 {
		return false
	}
	if w.pausedAt.IsZero() {
		w.pausedAt = now
	}
	if now.Sub(w.pausedAt) >= retryTime {
		return false
	}
	return now.Sub(w.changed) < s.Policy().Monitor() || slices.ContainsFunc(tasks, func(l *api.Line) bool {
		t := l.GetObject().GetTask()
		isRetry := t.GetRestarts() > 0 && t.GetMeta().GetCreatedNs() >= s.GetUpdateStatus().GetEndedNs()
		return isRetry && t.GetDesiredState() == api.TaskState_TASK_RUNNING && !t.GetStatus().GetState().Ended()
	})
}

// verdict combines the state of the service's update with the progress of its tasks.
func (w *Watch) verdict(update *api.UpdateStatus, p Progress) Verdict {
	paused, rollingBack := update.GetState().Paused(), update.GetState() == api.UpdateState_UPDATE_ROLLING_BACK
	switch {
	case paused && !w.Scaling && update.GetRebalances():
		return RebalancePaused
	case paused && !w.Scaling:
		return Paused
	case !paused && !rollingBack && update.GetIndex() != w.update && update.GetMessage() != "":
		// A later update has a message only if it is the rollback of one that failed.
		return RolledBack
	case p.AllUp() && !rollingBack && !(update.GetRebalances() && update.GetState().Ongoing()):
		return Converged
	case p.Obstacle == NotListening && p.Unchanged < listenTime, p.Unchanged < SettleTime:
		return UnderWay
	}
	return p.Obstacle
}

// remember records whether anything has changed since the last look. It forgets the tasks that are
// gone, so that a long watch does not grow.
func (w *Watch) remember(s *api.Service, tasks []*api.Line, now time.Time) {
	if w.tasks == nil {
		w.lastProgress = now
	}
	kept, h := make(map[string]times, len(tasks)), sha256.New()
	fmt.Fprintln(h, s.Wanted(), s.GetMeta().GetVersion())
	for _, l := range tasks {
		t := l.GetObject().GetTask()
		fmt.Fprintln(h, t.GetId(), t.GetStatus().GetState(), t.GetStatus().GetMessage(), t.GetStatus().GetError(), t.PullFailure())
		kept[t.GetId()] = w.tasks[t.GetId()]
	}
	w.tasks = kept
	if digest := [sha256.Size]byte(h.Sum(nil)); digest != w.digest {
		w.digest, w.changed = digest, now
	}
}

// predecessors describes the tasks that were told to stop.
type predecessors struct {
	failure  map[uint64]string // by slot: why the newest failed task of the current spec failed
	stopping map[uint64]bool   // by slot: a task has not ended yet
	inGrace  bool              // A task is stopping, and its grace period is not over.
}

func (w *Watch) replaced(s *api.Service, tasks []*api.Line, now time.Time) predecessors {
	old := predecessors{failure: map[uint64]string{}, stopping: map[uint64]bool{}}
	for _, l := range tasks {
		t := l.GetObject().GetTask()
		if t.GetDesiredState() == api.TaskState_TASK_RUNNING {
			continue
		}
		switch state := t.GetStatus().GetState(); {
		case !state.Ended():
			seen := w.tasks[t.GetId()]
			if seen.stopping.IsZero() {
				seen.stopping = now
				w.tasks[t.GetId()] = seen
			}
			old.stopping[t.GetSlot()] = true
			old.inGrace = old.inGrace || now.Sub(seen.stopping) < time.Duration(s.GetSpec().GetTask().GetStopGraceNs())
		case t.Failed() && l.GetCurrent() && old.failure[t.GetSlot()] == "":
			old.failure[t.GetSlot()] = t.Reason()
		}
	}
	return old
}

// summary says what keeps the slots of a service from being up.
type summary struct {
	moving       bool // A task is on its way and needs no help.
	waiting      int  // tasks that wait for a node, for their restart delay, or for another pull
	failing      bool // A pull has failed, or a waiting task replaces one that failed.
	ended        bool // A task has ended and has no successor.
	notListening bool // A task runs, but nothing listens on a published port.
}

// judgeSlots adds a slot to p for each task that should run, and counts these tasks.
func (w *Watch) judgeSlots(p *Progress, s *api.Service, tasks []*api.Line, old predecessors, now time.Time) (sum summary) {
	anySpec := w.Scaling && s.GetUpdateStatus().GetState().Paused()
	for _, l := range tasks {
		t := l.GetObject().GetTask()
		if t.GetDesiredState() != api.TaskState_TASK_RUNNING || t.Absent() {
			continue
		}
		slot := Slot{Number: t.GetSlot(), State: t.GetStatus().GetState(), Outdated: !l.GetCurrent() && !anySpec, Reason: t.Reason()}
		runs := slot.State == api.TaskState_TASK_RUNNING
		// Without a lease, the predecessor on a lost node does not end by itself.
		awaitsAdmin := t.GetStatus().GetReasonClass() == scheduler.ClassWriter && s.GetSpec().GetTask().Lease() == 0
		awaitsStop := old.stopping[slot.Number] && !awaitsAdmin
		switch {
		case slot.Outdated && t.PullFailure() != "":
			sum.waiting++
			sum.failing = true
		case slot.Outdated && t.GetNextImage() != nil:
			slot.Reason, sum.moving = cmp.Or(slot.Reason, "its node is pulling the new image"), true
		case slot.Outdated:
			sum.moving = sum.moving || !runs
		case runs && p.job:
			sum.moving = true
		case runs:
			left := p.monitor - w.ranFor(t.GetId(), now)
			healthy := t.GetStatus().GetHealth().Serves()
			// Lists leave the network out of a task's spec, so the address shows whether it has
			// one.
			serves := healthy && (t.GetAddress() == "" || t.GetStatus().GetReady())
			if serves && worksWithSilentPorts(s, t) {
				slot.Reason, p.Silent = "", t.GetStatus().GetSilent()
			}
			slot.Up = left <= 0 && serves && slot.Reason == ""
			p.Verifying = max(p.Verifying, left)
			sum.notListening = sum.notListening || healthy && slot.Reason != ""
			sum.moving = sum.moving || !serves && (slot.Reason == "" || !healthy)
		case api.Finished(s.GetSpec().GetTask(), t):
			slot.Up = true
		case slot.State.Ended():
			sum.ended = true
		case slot.State <= api.TaskState_TASK_PENDING && t.GetNodeId() == "" && slot.Reason != "" && !awaitsStop:
			sum.waiting++
		default:
			sum.moving = true
		}
		if slot.Reason == slot.State.Word() { // The reason would only repeat the state.
			slot.Reason = ""
		}
		if failure := old.failure[slot.Number]; failure != "" && !slot.Outdated && slot.State < api.TaskState_TASK_RUNNING {
			if slot.Reason != "" {
				failure += "; " + slot.Reason
			}
			slot.Reason, sum.failing = failure, true
		}
		if slot.Up {
			p.Up++
		}
		if slot.Up || runs && !slot.Outdated {
			p.Running++
		}
		p.Slots = append(p.Slots, slot)
	}
	return sum
}

// ranFor returns the time since the first look that saw the task running.
func (w *Watch) ranFor(taskID string, now time.Time) time.Duration {
	seen := w.tasks[taskID]
	if seen.running.IsZero() {
		seen.running = now
		w.tasks[taskID] = seen
	}
	return now.Sub(seen.running)
}

// worksWithSilentPorts reports whether a ready task has silent ports and works in spite of them:
// its health check succeeds, or it listens on another published port.
func worksWithSilentPorts(s *api.Service, t *api.Task) bool {
	status := t.GetStatus()
	if len(status.GetSilent()) == 0 {
		return false
	}
	return status.GetHealth() == api.Health_HEALTH_HEALTHY || slices.ContainsFunc(s.GetPorts(), func(p *api.PortConfig) bool {
		return !(&api.HostPort{Protocol: p.GetProtocol(), Port: p.GetTarget()}).In(status.GetSilent())
	})
}
