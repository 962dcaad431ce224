package orchestrator

import (
	"slices"
	"time"

	"warden/api"
	"warden/store"
)

// A container is a service with an api.Run. It has one slot and no rolling updates.

const (
	// RemovalDelay is how long a container with auto_remove stays after its end. A client that
	// starts the container again, or removes it itself, gets there first.
	RemovalDelay = 5 * time.Second
	// ExitKept is how long the record of a removed container's task stays after the task's end. A
	// client that waits for the container on any manager reads the exit code in that time.
	ExitKept = 5 * time.Second
	// StartDeadline is how long the first task of a start may find no node before the leader gives
	// the start up. Docker's API does so much earlier, unless its manager has failed.
	StartDeadline = time.Minute
)

// container reconciles a service that has an api.Run.
func (r *reconciler) container(s *api.Service, tasks []*api.Task) {
	w, x := r.want(s), &slot{number: 1}
	w.free = -1
	slots := r.cluster.slotsOf(tasks)
	defer clear(slots)
	if len(slots) > 0 {
		x = &slots[0]
		r.setAside(w, x)
		r.pair(w, x)
		r.inUse(w, slots)
		r.findStranded(w, slots)
	}
	var last *api.Task
	if len(tasks) > 0 {
		last = slices.MinFunc(tasks, newest)
	}
	run := s.GetSpec().GetRun()
	ran := slices.ContainsFunc(tasks, func(t *api.Task) bool { return s.Started(t) && t.GetNodeId() != "" })
	over := run.GetStopped()
	switch {
	case over:
		r.halt(w, x, "the container was stopped")
	case ran && s.RunsOnce():
		if over = last.GetStatus().GetState().Ended(); x.moves != "" || waiting(x.current) {
			r.halt(w, x, x.moves)
		}
	case x.vacated():
		if r.needsStandIn(x) {
			r.standIn(w, x)
		}
	case x.current == nil:
		x.current = r.task(w, 1)
		x.current.AwaitClient = run.GetAwaitClient() && !ran
		r.starts = append(r.starts, Step{put(x.current)})
	// A container gets no notice, because Docker's clients would take that for the container.
	case w.stranded[x.current.GetId()]:
	case !s.Started(x.current):
		// A client waits only for the start of a container that has ended. Otherwise the field is
		// left from an earlier start, as after `service update --force`.
		awaited := run.GetAwaitClient() && x.current.GetStatus().GetState().Ended()
		r.replace(w, x, "the container was started again").AwaitClient = awaited
	case !ran && foundNoNode(x.current) && r.in.Now >= x.current.GetMeta().GetUpdatedNs()+int64(StartDeadline):
		r.retire(s)
		return
	case w.over(x.current):
		over = true
	case x.changed && !x.current.GetStatus().GetState().Ended():
		r.replace(w, x, updated).AwaitClient = run.GetAwaitClient() && !ran
	default:
		r.keep(w, x)
	}
	r.noteAbsent(w, slots)
	if !over {
		r.amend(w, x.current, nil)
		if !ran {
			r.wake(s, r.in.Now+int64(StartDeadline))
		}
	} else if !slices.ContainsFunc(tasks, func(t *api.Task) bool { return !t.GetStatus().GetState().Ended() }) {
		r.exited(s, last)
	}
	if x.current == nil { // The slot keeps its history, as if its newest task were still current.
		x.current = &api.Task{}
	}
	r.tidy(w, x)
}

// halt ends the slot's task without a replacement. A task that has a node stays as history.
func (r *reconciler) halt(w *want, x *slot, why string) {
	if x.current == nil {
		return
	}
	if waiting(x.current) { // The deletion of a task causes no further pass.
		r.wake(w.service, r.in.Now)
	}
	r.ends = append(r.ends, Step{r.end(w, x.current, why)})
	x.current = nil
}

// exited handles a container whose tasks have all ended, and which gets no further task. last is
// the newest task, or nil.
func (r *reconciler) exited(s *api.Service, last *api.Task) {
	switch at := last.GetMeta().GetUpdatedNs() + int64(RemovalDelay); {
	case last == nil:
	case s.GetSpec().GetRun().GetAutoRemove() && at > r.in.Now:
		r.wake(s, at)
	default:
		r.retire(s)
	}
}

// retire removes a container that has auto_remove, and stops any other. A stopped container holds
// no ports and wants no task.
func (r *reconciler) retire(s *api.Service) {
	switch run := s.GetSpec().GetRun(); {
	case run.GetAutoRemove():
		r.deletes = append(r.deletes, Step{store.Delete(s)})
	case !run.GetStopped():
		next := api.Clone(s)
		next.Spec.Run.Stopped = true
		r.ends = append(r.ends, Step{store.Put(next, s.GetMeta().GetVersion())})
	}
}

// keepsExit reports whether the task of a removed service must stay for now; see ExitKept.
func (r *reconciler) keepsExit(t *api.Task) bool {
	at := t.GetMeta().GetUpdatedNs() + int64(ExitKept)
	if !t.GetOfRun() || !t.GetStatus().GetState().Ended() || at <= r.in.Now {
		return false
	}
	r.wake(&api.Service{Id: t.GetServiceId()}, at)
	return true
}
