package transfers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/fenced"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/internal/access/actorname"
	"warden/internal/clients/finding"
	"warden/internal/shellword"
	"warden/scheduler"
	"warden/store"
)

const (
	renewPeriod = 3 * time.Second
	// startFor is how long a call waits for the tasks that it has stopped to run again.
	startFor = 30 * time.Second
	// placeFor replaces startFor for tasks that have found no node.
	placeFor = 3 * time.Second
)

// hold is a job's api.VolumeHold on some volumes.
type hold struct {
	job     *job
	id      string
	volumes []*api.Volume // the records before the hold; a volume without Meta had none
	// stop ends the renewals, and waits until they have ended.
	stop     func()
	finished bool
}

// steps returns one operation for each volume.
func (h *hold) steps(step api.HoldVolume_Step) (ops []*api.Operation) {
	by := actorname.Text(h.job.Actor.Kind, h.job.Actor.Name)
	for _, v := range h.volumes {
		ops = append(ops, holdStep(step, v, &api.VolumeHold{Id: h.id, Purpose: h.job.purpose, By: by, Incoming: v.Meta == nil}))
	}
	return ops
}

func holdStep(step api.HoldVolume_Step, v *api.Volume, hold *api.VolumeHold) *api.Operation {
	return &api.Operation{Of: &api.Operation_HoldVolume{HoldVolume: &api.HoldVolume{Step: step, NodeId: v.NodeId, Name: v.Name,
		Hold: hold}}}
}

// holding calls work while the volumes have a hold and no task. work may end the hold with finish.
func (j *job) holding(volumes []*api.Volume, work func(*hold) error) error {
	h, system := &hold{job: j, id: warden.NewID(), volumes: volumes}, store.System("volumes", j.NodeID)
	renewing, cancel := context.WithCancel(j.ctx)
	var renewals sync.WaitGroup
	h.stop = func() { cancel(); renewals.Wait() }
	// The release also follows a failed TAKE, whose outcome may be unknown. It is not in the
	// operator's name, because the operator may have been removed.
	defer func() {
		j.decisive.Store(false)
		if h.stop(); h.finished {
			return
		}
		release := store.NamedCommand("release volume", system, h.steps(api.HoldVolume_RELEASE)...)
		if err := j.Submit(context.WithoutCancel(j.ctx), release); err != nil {
			j.warn(fmt.Sprintf("releasing the volumes: %v; the tasks restart once the cluster has had a leader for %s",
				err, warden.VolumeHoldLease))
		}
	}()
	if err := h.commit("reserve volume", h.steps(api.HoldVolume_TAKE)); err != nil {
		return err
	}
	renewals.Go(func() {
		for warden.Sleep(renewing, renewPeriod) {
			// Other errors are temporary, or lead to the loss of the hold.
			if err := h.renew(renewing); warden.CodeOf(err) == warden.CodeConflict {
				j.cancel(err)
			}
		}
	})
	if err := j.awaitStop(volumes); err != nil {
		return err
	}
	return work(h)
}

// awaitStop waits until no task uses the volumes. It gives up if the node of a fenced task is lost
// meanwhile, because nothing ends that task by itself.
func (j *job) awaitStop(volumes []*api.Volume) error {
	statesOf := func(ids []string) []*api.NodeState {
		states, _ := j.StatesOf(j.ctx, ids) // Without a leader, this manager's own view has to do.
		return states
	}
	var users []*api.Task
	var waits []string
	j.poll(warden.StopGraceMax+time.Minute, func(v *store.View) bool {
		users = nil
		for _, volume := range volumes {
			users = append(users, v.TasksByVolume(store.VolumeID(volume.NodeId, volume.Name))...)
		}
		waits = fenced.Waits(v, users, statesOf)
		return len(users) == 0 || len(waits) > 0
	})
	switch {
	case len(waits) > 0:
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the node was lost before its task had stopped"), waits[0])
	case len(users) > 0:
		return warden.Errorf(warden.CodeTimeout, "", "task %s has not stopped", users[0].Name())
	}
	return nil
}

// renew starts the hold's lease again. Errors: CodeConflict if a volume has lost the hold.
func (h *hold) renew(ctx context.Context) error {
	return h.job.Submit(ctx, store.Command(store.System("volumes", h.job.NodeID), h.steps(api.HoldVolume_RENEW)...))
}

// commit commits the operations in the operator's name, and waits until this replica has them.
func (h *hold) commit(action string, ops []*api.Operation) error {
	if err := h.job.Submit(h.job.ctx, store.NamedCommand(action, h.job.Actor, ops...)); err != nil {
		return core.Denied(err)
	}
	return h.job.CatchUp(h.job.ctx)
}

// finish ends the hold with steps of FINISH.
func (h *hold) finish(ops []*api.Operation) error {
	h.stop()
	err := h.commit("finish "+h.job.purpose, ops)
	h.finished = err == nil
	next := "repeat the command to finish the " + h.job.purpose
	if h.job.request.Replaced != nil { // A revert cannot be repeated.
		next = "no maker has run, so see `wardenctl status`, and rotate the passwords that the volume holds"
	}
	return warden.Hint(warden.Wrap("recording the result", err), "the node has stored the data; "+next)
}

// checkStop returns an error if one of the volume's tasks could not start again after a stop. home
// is the node on which the tasks would start.
func checkStop(v *store.View, volume *api.Volume, home *api.Node) error {
	disk := home.GetDescription().WorstDisk()
	for _, t := range v.TasksByVolume(volume.Id) {
		switch s := v.Service(t.ServiceId); {
		case t.DesiredState != api.TaskState_TASK_RUNNING:
		case s.GetSpec().GetMode().Job() || s.RunsOnce():
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "task %s uses the volume, and cannot continue after a stop", t.Name()),
				"wait until the task has ended; a backup also works with --live")
		case home.Availability != api.Availability_AVAILABILITY_ACTIVE:
			return warden.Hint(warden.Errorf(warden.CodeNoFit, "",
				"task %s could not start again, because the availability of node %s is %s",
				t.Name(), home.Hostname, home.Availability.Word()),
				"run `wardenctl node update --availability active "+shellword.Quote(home.Hostname)+"`; a backup also works with --live")
		case disk != nil && disk.Full():
			return warden.Hint(warden.Errorf(warden.CodeNoFit, "", "task %s could not start again on node %s: %s",
				t.Name(), home.Hostname, disk.Text()),
				"make room on the node; a backup also works with --live")
		default:
			if err := fenced.CheckRestart(v, t); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitTasks waits a while for the tasks of the node's volumes to run, and warns of the others.
func (j *job) awaitTasks(nodeID string, volumes ...string) {
	if j.CatchUp(j.ctx) != nil {
		return
	}
	v := j.Seen()
	var slots, late []*api.Task
	all := v.VolumeSlots(v.Node(nodeID))
	for _, name := range volumes {
		slots = append(slots, all[name]...)
	}
	begun := time.Now()
	j.poll(startFor, func(v *store.View) bool {
		late = nil
		for _, slot := range slots {
			for _, t := range v.TasksBySlot(slot.ServiceId, slot.Slot) {
				if t.DesiredState == api.TaskState_TASK_RUNNING && t.Status.GetState() < api.TaskState_TASK_RUNNING &&
					!slices.Contains(late, t) {
					late = append(late, t)
				}
			}
		}
		return !slices.ContainsFunc(late, func(t *api.Task) bool {
			class := t.Status.GetReasonClass()
			return class == "" || class == scheduler.ClassHeld || time.Since(begun) < placeFor
		})
	})
	for _, t := range late {
		j.warn(fmt.Sprintf("task %s does not run yet: %s; see `wardenctl service ps %s`", t.Name(),
			cmp.Or(t.Reason(), t.Status.GetState().Word()), t.ServiceName))
	}
}

// awaitOtherHolds waits for the end of a hold that an interrupted call has left on the request's
// volumes. It refuses if the other call still renews its hold.
func (j *job) awaitOtherHolds() (err error) {
	r, seen := j.request, map[string]uint64{}
	j.poll(2*warden.VolumeHoldLease, func(*store.View) bool {
		v := j.Seen()
		var volumes []*api.Volume
		for _, ref := range r.References {
			found, _ := lookup.VolumesOf(v, ref, r.Node) // The handler reports errors.
			volumes = append(volumes, found...)
		}
		if node, _ := lookup.NodeOf(v, r.Node); node != nil && len(r.References) == 0 {
			volumes = v.VolumesByNode(node.Id)
		}
		i := slices.IndexFunc(volumes, func(o *api.Volume) bool { return o.Hold != nil })
		if err = nil; i < 0 {
			return true
		}
		hold := volumes[i].Hold
		err = warden.Hint(warden.Errorf(warden.CodeInUse, "", "%s, by %s", hold.Text(volumes[i].Name), hold.By),
			"try again when it has ended")
		if _, known := seen[hold.Id]; !known {
			seen[hold.Id] = hold.Renewals
		}
		// One renewal may have been on its way.
		return hold.Renewals > seen[hold.Id]+1
	})
	return err
}

// ExpireHolds releases each hold that has not been renewed for warden.VolumeHoldLease, until ctx
// ends. It measures that time on this leader, so the clocks of other managers do not matter.
func ExpireHolds(ctx context.Context, s *core.Server) {
	type renewal struct {
		hold  string
		count uint64
	}
	var since map[renewal]time.Time
	for warden.Sleep(ctx, renewPeriod) {
		next := map[renewal]time.Time{}
		var ops []*api.Operation
		for _, v := range s.Store.View().Volumes() {
			if v.Hold == nil {
				continue
			}
			last := renewal{v.Hold.Id, v.Hold.Renewals}
			if next[last] = cmp.Or(since[last], time.Now()); time.Since(next[last]) > warden.VolumeHoldLease {
				ops = append(ops, holdStep(api.HoldVolume_RELEASE, v, v.Hold))
			}
		}
		for some := range slices.Chunk(ops, 2*movedAtOnce) {
			s.Logger.Warn("releasing volumes whose backup, restore or move was interrupted", "volumes", len(some))
			release := store.NamedCommand("release volume", store.System("volumes", s.NodeID), some...)
			if _, err := s.Store.Propose(ctx, release); err != nil {
				s.Logger.Warn("failed to release volumes", "error", err)
			}
		}
		since = next
	}
}

// Findings names the volumes that have a hold, and the old copies of moved volumes. Pure.
func Findings(v *store.View, states []*api.NodeState) (found finding.List) {
	for _, o := range v.Volumes() {
		switch node := v.Node(o.NodeId); {
		case o.Hold != nil && !o.Hold.Incoming:
			found.Add(finding.VolumeBusy, o.Hold.Text(o.Name), node, o.Hold.By, warden.FormatTime(time.Unix(0, o.Meta.GetUpdatedNs())))
		case o.MovedTo != "":
			found.Add(finding.VolumeOldCopy, cmp.Or(lastCopy(v, o, states), oldCopy(v, node, o.Name)))
		}
	}
	return found.First(report.ProblemsMax, "and %d more such volumes: see `wardenctl volume ls`")
}
