package orchestrator

import (
	"cmp"
	"slices"
	"time"

	"warden/api"
	"warden/internal/keys/firstfiles"
)

// A program that reads its identity only once gets a new one through a restart: its task is
// replaced by a task with the same spec. Package firstfiles says when. A restart is no update. It
// follows from the tasks alone, so it leaves the status of the last update and the rollback as they
// are, and its pause ends as soon as the failing slots work again.

// restartedForIdentity is the status message of a task that a restart stops.
const restartedForIdentity = "restarted to load a new identity"

// fitRetry is how long a restart waits before it looks again for nodes for its successors.
const fitRetry = 30 * time.Second

// restartNeed returns how urgently the task must be restarted, and reconciles the service again
// when that need rises.
func (r *reconciler) restartNeed(w *want, t *api.Task) firstfiles.Need {
	if t.GetSpec().GetIdentity() == nil || w.service.GetSpec().GetMode().Job() {
		return firstfiles.None
	}
	c := r.cluster
	ttl := c.settings.SVIDLifetime(c.zone(t.GetSpec().GetZone()))
	need, next := firstfiles.Judge(c.settings.GetWorkloadCa(), w.service, t, ttl, r.in.Now)
	if next != 0 {
		r.wake(w.service, next)
	}
	return need
}

// dueSlot is a slot whose task needs a restart.
type dueSlot struct {
	*slot
	need firstfiles.Need
}

// restartForIdentity replaces the tasks whose first identity is outdated. replicas is the number of
// slots that the service should have.
//
// It follows the service's update policy, but takes only a minority of the slots down, so that a
// quorum stays. Tasks that are cut off go all at once, because a successor could not join them.
// Failing slots pause the restart of all tasks but those that trust a stolen CA. No task is stopped
// whose successor would find no node.
func (r *reconciler) restartForIdentity(w *want, used []*slot, replicas int) {
	if !firstfiles.Restarts(w.service) {
		return
	}
	due := r.dueSlots(w, used)
	if len(due) == 0 {
		return
	}
	down := r.countDown(w, used, replicas)
	pauses := !w.tolerates(down.failing)
	var allowed []dueSlot
	for _, x := range due {
		isFree := x.need >= firstfiles.CutOff || !x.current.Serves()
		if x.need == firstfiles.Unsafe || (!pauses && (isFree || down.room(w, replicas, x.need) > 0)) {
			allowed = append(allowed, x)
		}
	}
	for _, x := range r.withSuccessors(w, allowed) {
		if x.need < firstfiles.CutOff && x.current.Serves() {
			if down.room(w, replicas, x.need) <= 0 {
				continue
			}
			down.starting++
		}
		r.restartSlot(w, used, x)
	}
}

// dueSlots returns the slots that need a restart and can have one, the most urgent first.
func (r *reconciler) dueSlots(w *want, used []*slot) (due []dueSlot) {
	for _, x := range used {
		need := r.restartNeed(w, x.current)
		if need != firstfiles.None || x.older != nil {
			r.rolling[w.service.GetId()] = true
		}
		// A task that is still starting keeps its chance, unless it cannot reach its peers.
		hasBegun := x.current.GetStatus().GetState() == api.TaskState_TASK_RUNNING || need >= firstfiles.CutOff
		if need != firstfiles.None && hasBegun && r.isReachable(x.current) && w.mayRestart(x, need) {
			due = append(due, dueSlot{x, need})
		}
	}
	slices.SortStableFunc(due, func(a, b dueSlot) int { return cmp.Compare(b.need, a.need) })
	return due
}

func (r *reconciler) isReachable(t *api.Task) bool {
	n := r.cluster.host(t.GetNodeId())
	return n != nil && n.Ready
}

// mayRestart reports whether the slot's task may be replaced by one with the wanted spec. A task
// with another spec is left to the update for as long as possible. It always stays if the wanted
// spec has failed.
func (w *want) mayRestart(x *slot, need firstfiles.Need) bool {
	switch {
	case !x.changed:
		return true
	case w.paused:
		return w.fallsBack && need >= firstfiles.Late
	}
	return need >= firstfiles.CutOff
}

// downSlots counts the slots of a service that a restart cannot rely on.
type downSlots struct {
	starting int // the task is starting, or has yet to outlast the monitor period and the delay
	failing  int // the task has failed, or replaces failed tasks and has not proven itself
	lacking  int // the slot has no reachable node, for a reason other than a restart
}

func (r *reconciler) countDown(w *want, used []*slot, replicas int) downSlots {
	down := downSlots{lacking: replicas - len(used)}
	for _, x := range used {
		t := x.current
		provenAt := max(w.monitoredUntil(t), t.GetRunningNs()+w.policy.GetDelayNs(), steadyAt(w.spec, t))
		if t.Serves() && provenAt > r.in.Now {
			r.wake(w.service, provenAt)
		}
		switch {
		case x.up && !t.Serves(): // The task has done its work.
		case (t.Holds() && !r.isReachable(t)) || (foundNoNode(t) && t.GetRestartsOn() == ""):
			down.lacking++
		case t.Serves() && provenAt <= r.in.Now:
		case t.GetRestarts() > 0 || t.GetStatus().GetState().Ended():
			down.failing++
		default:
			down.starting++
		}
	}
	return down
}

// room returns how many more working tasks may stop. Shortly before its certificate expires, a task
// is restarted even if the missing slots then cost the quorum for a moment.
func (d downSlots) room(w *want, replicas int, need firstfiles.Need) int {
	room := max(1, (replicas-1)/2) - d.starting
	if need < firstfiles.Late {
		room -= d.failing + d.lacking
	}
	if atOnce := int(w.policy.AtOnce()); atOnce > 0 {
		room = min(room, atOnce-d.starting)
	}
	return room
}

// withSuccessors returns those of the slots for which a new task would find a node.
func (r *reconciler) withSuccessors(w *want, due []dueSlot) (fit []dueSlot) {
	if len(due) == 0 || r.cluster.forbidden(w.service.GetSpec().GetName(), w.spec) != "" {
		return nil
	}
	old := make([]*api.Task, len(due))
	for i, x := range due {
		old[i] = x.current
	}
	for i, fits := range r.trySuccessors(w, r.cluster.present(), old, true) {
		if fits {
			fit = append(fit, due[i])
		}
	}
	if len(fit) < len(due) {
		r.wake(w.service, r.in.Now+int64(fitRetry))
	}
	return fit
}

// restartSlot gives the slot a new task that prefers the node of the old one. A task that trusts a
// stolen CA stops at once, whatever the update order says.
func (r *reconciler) restartSlot(w *want, used []*slot, x dueSlot) {
	old := x.current
	if x.need < firstfiles.Unsafe && old.Serves() && r.beside(w, used, 1) > 0 {
		r.startBeside(w, x.slot, restartedForIdentity)
	} else {
		r.replace(w, x.slot, restartedForIdentity).Status.Message = waitForStop
	}
	x.current.RestartsOn = old.GetNodeId()
}
