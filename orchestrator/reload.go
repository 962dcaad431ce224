package orchestrator

import (
	"cmp"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/firstfiles"
)

// A program that reads its identity only once gets a new one through a restart: its task is
// replaced by a task with the same spec. Package firstfiles says when. A restart is not an update.
// It follows from the tasks alone, so it leaves the status of the last update and the rollback as
// they are. Its pause ends as soon as the failing slots work again.

// restartedForIdentity is the status message of a task that a restart stops.
const restartedForIdentity = "restarted to load a new identity"

// fitRetry is how long a restart waits before it looks again for nodes for its successors.
const fitRetry = 30 * time.Second

// spareCandidates is how many slots a pass tries beyond those that it may restart, in case some
// successors find no node.
const spareCandidates = 16

// restartNeed returns how urgently the task must be restarted, and reconciles the service again
// when that need rises.
func (r *reconciler) restartNeed(w *want, t *api.Task) firstfiles.Need {
	if t.GetSpec().GetIdentity() == nil || w.service.GetSpec().GetMode().Job() {
		return firstfiles.None
	}
	c := r.cluster
	need, next := firstfiles.Pace(c.settings, c.zone(t.GetSpec().GetZone()), w.service, t, r.in.Now)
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

// restartForIdentity replaces the tasks whose first identity is outdated. members is the number of
// slots that the service should have, including those on nodes that are down.
//
// It follows the service's update policy, but takes only a minority of the slots down, so that a
// quorum stays. Tasks that are cut off go all at once, because a successor could not join them.
// Failing successors pause the restart, except for tasks whose CA was stolen and has left the
// bundle. A task that still serves the company's clients does not count as cut off, and is not
// replaced during a pause. A task is stopped only if its successor would find a node.
func (r *reconciler) restartForIdentity(w *want, used []*slot, members int) {
	if !firstfiles.ServiceAsks(w.service) && w.service.GetRestartBefore() == 0 {
		return
	}
	due := r.dueSlots(w, used)
	if len(due) == 0 {
		return
	}
	room, pauses := r.restartRoom(w, used, members, due[0].need >= firstfiles.Late)
	var free, costly []dueSlot // The restart of a free slot takes nothing away that works.
	for _, x := range due {
		if pauses && r.overridesPause(x.current) {
			x.need = firstfiles.Unsafe
		}
		switch {
		case pauses && x.need < firstfiles.Unsafe:
		case x.need >= firstfiles.CutOff || !x.current.Serves():
			free = append(free, x)
		case room > 0 && len(costly) < room+spareCandidates:
			costly = append(costly, x)
		}
	}
	// Free slots go first. The next pass counts their successors before it stops a working task.
	if free = r.withSuccessors(w, free); len(free) > 0 {
		r.restartSlots(w, free)
		return
	}
	costly = r.withSuccessors(w, costly)
	r.restartSlots(w, costly[:min(len(costly), max(room, 0))])
}

// overridesPause reports whether the task must stop although successors fail. They may be
// failing because they cannot join a task whose CA is withdrawn. That guess does not justify an
// outage for the company's clients.
func (r *reconciler) overridesPause(t *api.Task) bool {
	c := r.cluster
	return firstfiles.Withdrawn(c.settings.GetWorkloadCa(), t) &&
		!firstfiles.ServesCompany(c.settings, c.zone(t.GetSpec().GetZone()), t, r.in.Now)
}

// dueSlots returns the slots that need a restart and can have one. The most urgent come first, and
// among them those whose successor can return to the same node.
func (r *reconciler) dueSlots(w *want, used []*slot) (due []dueSlot) {
	for _, x := range used {
		need := r.restartNeed(w, x.current)
		if need != firstfiles.None || x.older != nil {
			r.rolling[w.service.GetId()] = true
		}
		// A task that is still starting may finish its start, unless it cannot reach its peers.
		hasBegun := x.current.GetStatus().GetState() == api.TaskState_TASK_RUNNING || need >= firstfiles.CutOff
		mayStop := r.isReachable(x.current) && !w.stranded[x.current.GetId()]
		if need != firstfiles.None && hasBegun && mayStop && w.mayRestart(x, need) {
			due = append(due, dueSlot{x, need})
		}
	}
	mustLeave := func(x dueSlot) bool { return !r.cluster.welcomes(x.current.GetNodeId()) }
	slices.SortStableFunc(due, func(a, b dueSlot) int {
		return cmp.Or(cmp.Compare(b.need, a.need), compareBool(mustLeave(a), mustLeave(b)))
	})
	return due
}

func (r *reconciler) isReachable(t *api.Task) bool {
	n := r.cluster.host(t.GetNodeId())
	return n != nil && n.Ready
}

// failsRestart reports whether an ended task is the successor in a restart, and has not run long
// enough to prove itself.
func (w *want) failsRestart(t *api.Task) bool {
	return t.GetRestartsOn() != "" && ran(t) <= max(w.policy.Monitor(), warden.RestartDelayMax)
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

// restartRoom returns how many more working tasks may stop, and whether failing successors pause
// the restart. isLate says that a certificate is about to expire. The restart then ignores the
// policy's parallelism and delay, and the slots that are down for other reasons.
func (r *reconciler) restartRoom(w *want, used []*slot, members int, isLate bool) (room int, pauses bool) {
	rest := max(int64(w.policy.Monitor()), w.policy.GetDelayNs())
	if isLate {
		rest = int64(w.policy.Monitor())
	}
	starting, failing, lacking := 0, 0, members-len(used)
	for _, x := range used {
		t := x.current
		provenAt := max(t.GetRunningNs()+rest, steadyAt(w.spec, t))
		if t.Serves() && provenAt > r.in.Now {
			r.wake(w.service, provenAt)
		}
		isSuccessor, hasEnded := t.GetRestartsOn() != "", t.GetStatus().GetState().Ended()
		switch {
		case x.up && !t.Serves(): // The task has done its work.
		case t.Holds() && !r.isReachable(t):
			lacking++
		case t.Serves() && provenAt <= r.in.Now:
		case hasEnded && w.failsRestart(t), !hasEnded && isSuccessor && (t.GetRestarts() > 0 || r.late(w, t)):
			failing++
		case hasEnded, t.GetRestarts() > 0, !isSuccessor && (foundNoNode(t) || r.late(w, t)):
			lacking++
		default:
			starting++
		}
	}
	room = max(1, (members-1)/2) - starting
	if !isLate {
		room -= failing + lacking
	}
	if atOnce := int(w.policy.AtOnce()); atOnce > 0 && !isLate {
		room = min(room, atOnce-starting)
	}
	return room, !w.tolerates(failing)
}

// withSuccessors returns those of the slots for which a new task would find a node.
func (r *reconciler) withSuccessors(w *want, due []dueSlot) (fit []dueSlot) {
	if len(due) == 0 || r.cluster.forbidden(w.service.GetSpec().GetName(), w.spec) != "" {
		return nil
	}
	for i, fits := range r.findNodes(stopped(r.cluster.present(), currentTasks(due)), r.restarters(w, due)) {
		if fits {
			fit = append(fit, due[i])
		}
	}
	if len(fit) < len(due) {
		r.wake(w.service, r.in.Now+int64(fitRetry))
	}
	return fit
}

// restartSlots gives each slot a new task that prefers the node of the old one. With the order
// start-first, the old task stays meanwhile, unless it trusts a stolen CA or the new task needs
// its room.
func (r *reconciler) restartSlots(w *want, due []dueSlot) {
	fitsBeside := make([]bool, len(due))
	if w.startsFirst() && len(due) > 0 {
		fitsBeside = r.findNodes(r.cluster.present(), r.restarters(w, due))
	}
	for i, x := range due {
		old := x.current
		if fitsBeside[i] && old.Serves() && x.need < firstfiles.Unsafe {
			r.startBeside(w, x.slot, restartedForIdentity)
		} else {
			r.replace(w, x.slot, restartedForIdentity).Status.Message = waitForStop
		}
		x.current.RestartsOn = old.GetNodeId()
	}
}

// restarters returns the successor that a restart would create for each slot.
func (r *reconciler) restarters(w *want, due []dueSlot) []*api.Task {
	fresh := r.successors(w, currentTasks(due))
	for i, x := range due {
		fresh[i].RestartsOn = x.current.GetNodeId()
	}
	return fresh
}

func currentTasks(due []dueSlot) (tasks []*api.Task) {
	for _, x := range due {
		tasks = append(tasks, x.current)
	}
	return tasks
}
