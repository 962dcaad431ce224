package transfers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/guarded"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/control/internal/volumes"
	"warden/internal/clients/browse"
	"warden/internal/placing/volumehint"
	"warden/internal/placing/volumerule"
	"warden/internal/shellword"
	"warden/scheduler"
	"warden/store"
)

// movedAtOnce bounds the volumes that one call names, and those that move together.
const movedAtOnce = 256

// MoveVolumes moves volumes from one node to another. It skips what an earlier call has done.
func MoveVolumes(ctx context.Context, s *core.Call, r *api.VolumeTransferRequest, send func(*api.TransferOutput) error) error {
	switch {
	case r.To == "" || r.Node == "" && len(r.References) == 0:
		return warden.Errorf(warden.CodeInvalid, "moving volumes", "the request must name the new node, and volumes or their node")
	case len(r.References) > movedAtOnce:
		return errTooMany
	}
	return run(ctx, s, "move", r, send, (*job).move)
}

var errTooMany = warden.Errorf(warden.CodeTooLarge, "moving volumes", "at most %d volumes can move together", movedAtOnce)

func (j *job) move() error {
	v, all := j.Seen(), len(j.request.References) == 0
	to, err := lookup.NodeOf(v, j.request.To)
	if err != nil {
		return err
	}
	from, names, err := j.sources(v, to)
	if err == nil {
		err = j.allow(v, to)
	}
	if err != nil {
		return err
	}
	// An earlier call may have ended before it had deleted the old copies.
	for _, o := range v.VolumesByNode(to.Id) {
		for _, old := range v.VolumesByName(o.Name) {
			if old.MovedTo == to.Id && (all && old.NodeId == from.Id || slices.Contains(j.request.References, o.Name)) {
				j.dropCopy(v.Node(old.NodeId), o.Name)
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	if from.Zone != to.Zone {
		return warden.Errorf(warden.CodeWrongZone, "moving volumes", "node %s is in zone %s, and node %s is in zone %s",
			from.Hostname, from.Zone, to.Hostname, to.Zone)
	}
	// Check all groups first, so that a refusal stops no task.
	slots := v.VolumeSlots(from)
	for name := range slots {
		// An unwritten volume need not move if the new node has a volume of that name. The task of
		// a global reader stays behind.
		o := v.Volume(from.Id, name)
		slots[name] = slices.DeleteFunc(slots[name], func(t *api.Task) bool {
			return o.Unwritten && v.Volume(to.Id, name) != nil || t.OnlyNode != "" && v.Borrows(t, o)
		})
	}
	var groups [][]string
	for _, group := range together(names, slots) {
		op := "moving volume " + report.Some(group)
		if why := bound(to, group, slots); why != "" && all {
			j.warn(fmt.Sprintf("volume %s stays on node %s: %s", report.Some(group), from.Hostname, why))
			continue
		} else if why != "" {
			return warden.Errorf(warden.CodeNoFit, op, "%s", why)
		}
		if slices.ContainsFunc(group, func(name string) bool { return !slices.Contains(names, name) }) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a task needs these volumes on one node"),
				"name them all: "+volumehint.Move(volumes.NodeRef(v, from), volumes.NodeRef(v, to), group...))
		}
		if err := j.checkGroup(from, to, group, slots); err != nil {
			return warden.Wrap(op, err)
		}
		groups = append(groups, group)
	}
	for i, group := range groups {
		if i > 0 { // The earlier groups have used up room.
			err = j.checkGroup(from, to, group, slots)
		}
		if err == nil {
			err = j.moveGroup(from, to, group)
		}
		if err != nil {
			return warden.Wrap("moving volume "+report.Some(group), err)
		}
	}
	return nil
}

// sources returns the volumes that the request names and that have not reached the destination. If
// there are none, from may be nil.
func (j *job) sources(v *store.View, to *api.Node) (from *api.Node, names []string, err error) {
	if j.request.Node != "" {
		if from, err = lookup.NodeOf(v, j.request.Node); err != nil {
			return nil, nil, err
		} else if from.Id == to.Id {
			return nil, nil, warden.Errorf(warden.CodeInvalid, "moving volumes", "the old and the new node are the same")
		}
	}
	if len(j.request.References) == 0 {
		for _, o := range v.VolumesByNode(from.Id) {
			if o.Zone != from.Zone {
				j.warn(fmt.Sprintf("volume %s stays on node %s: it has data of the node's former zone", o.Name, from.Hostname))
			} else if o.Unwritten && v.Volume(to.Id, o.Name) != nil {
				j.warn(fmt.Sprintf("volume %s stays on node %s: no task has written it", o.Name, from.Hostname))
			} else if !o.Removing {
				names = append(names, o.Name)
			}
		}
	}
	for _, name := range j.request.References {
		o, err := j.find(v, name)
		there := v.Volume(to.Id, name)
		switch {
		case o.GetNodeId() == to.Id, warden.CodeOf(err) == warden.CodeNotFound && there != nil && !there.Removing:
			j.warn(fmt.Sprintf("volume %s is on node %s already", warden.Clip(name), to.Hostname))
		case err != nil:
			return nil, nil, err
		case from != nil && from.Id != o.NodeId:
			return nil, nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "moving volumes", "the volumes are on different nodes"),
				"run the command once for each node")
		default:
			from, names = v.Node(o.NodeId), append(names, o.Name)
		}
	}
	return from, names, nil
}

// together divides a node's volumes into the smallest groups that keep the volumes of each slot
// together, and returns the groups that have one of the names. Pure.
func together(names []string, slots map[string][]*api.Task) (groups [][]string) {
	type slot struct {
		service string
		number  uint64
	}
	volumesOf := map[slot][]string{}
	for _, name := range slices.Sorted(maps.Keys(slots)) {
		for _, t := range slots[name] {
			volumesOf[slot{t.ServiceId, t.Slot}] = append(volumesOf[slot{t.ServiceId, t.Slot}], name)
		}
	}
	seen := map[string]bool{}
	for _, name := range names {
		var group []string
		for next := []string{name}; len(next) > 0; next = next[1:] {
			if !seen[next[0]] {
				seen[next[0]], group = true, append(group, next[0])
				for _, t := range slots[next[0]] {
					next = append(next, volumesOf[slot{t.ServiceId, t.Slot}]...)
				}
			}
		}
		if group != nil {
			groups = append(groups, group)
		}
	}
	return groups
}

// bound returns why no task would use the volumes on the destination node, or "". Pure.
func bound(to *api.Node, group []string, slots map[string][]*api.Task) string {
	for _, name := range group {
		for _, t := range slots[name] {
			if t.OnlyNode != "" {
				return "the global service " + t.ServiceName + " has a separate volume on each node"
			} else if !t.On(to).HasVolume(name) {
				return "service " + t.ServiceName + " names the volume after its node"
			}
		}
	}
	return ""
}

// checkGroup returns why the volumes cannot move, or why their tasks could not follow them.
func (j *job) checkGroup(from, to *api.Node, group []string, slots map[string][]*api.Task) error {
	v, fitting := j.Seen(), map[string]bool{}
	if len(group) > movedAtOnce {
		return errTooMany
	}
	for _, name := range group {
		volume := v.Volume(from.Id, name)
		if volume == nil {
			return warden.Errorf(warden.CodeConflict, "", "volume %s was removed", name)
		}
		if err := j.allowVolume(v, from, volume); err != nil {
			return err
		}
		if err := j.signed(v, to.Zone, name, to.GetDescription().GetHostname()); err != nil {
			return err
		}
		var err error
		if there := yielding(v, to, volume); there != nil {
			err = checkStop(v, there, to)
		} else {
			err = j.makeRoom(to, name)
		}
		if err != nil {
			return err
		}
		for _, t := range slots[name] {
			if s := v.Service(t.ServiceId); s != nil && !fitting[s.Id] {
				err := j.checkFit(v, s, to)
				if fitting[s.Id] = err == nil; err != nil && !v.Borrows(t, volume) {
					return err
				} else if err != nil {
					j.warn(fmt.Sprintf("%v. It only reads volume %s, and waits after the move", err, name))
				}
			}
		}
		if err := checkStop(v, volume, to); err != nil {
			return err
		}
	}
	return nil
}

// checkFit returns why the node would not take another task of the service, apart from volumes.
func (j *job) checkFit(v *store.View, s *api.Service, to *api.Node) error {
	if j.Explain == nil {
		return nil
	}
	states, err := j.NodeStates(j.ctx, v)
	if err != nil {
		return err
	}
	// With another ID, the answer is about a new task, and not about one that waits for its volume.
	trial, known := api.Clone(s), browse.StatesByID(states)
	trial.Id = warden.NewID()
	trial.Spec.Task.Mounts = slices.DeleteFunc(trial.Spec.Task.Mounts,
		func(m *api.Mount) bool { return m.Type == api.MountType_MOUNT_TYPE_VOLUME })
	// The move stops the present task, so an exclusive service need not wait for that writer.
	for _, m := range trial.Spec.Task.Mounts {
		m.ReadOnly = m.ReadOnly || (trial.Spec.Task.Exclusive && m.Type == api.MountType_MOUNT_TYPE_BIND)
	}
	why := ""
	for _, n := range j.Explain(v, func(id string) api.Liveness { return known[id].GetLiveness() }, trial) {
		// An affinity may name a task that is about to move too.
		if n.NodeId == to.Id && !n.Fits && n.ReasonClass != scheduler.ClassAffinity {
			why = n.Reason
		}
	}
	there := slices.DeleteFunc(v.TasksByNode(to.Id), func(t *api.Task) bool { return t.ServiceId != s.Id || !t.Holds() })
	if most := int(s.Spec.Placement.GetReplicasMaxPerNode()); most > 0 && len(there) >= most {
		why = "the service already has its maximum number of tasks on that node"
	}
	if why == "" {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeNoFit, "", "service %s cannot run on node %s: %s", s.Spec.Name, to.Hostname, why),
		"choose another node, or update the node or the service so that they match; "+
			"if the updated service cannot run on its old node, its task waits until the volume has moved")
}

// yielding returns the node's volume that the moved volume may replace, or nil.
func yielding(v *store.View, node *api.Node, moved *api.Volume) *api.Volume {
	if o := v.Volume(node.Id, moved.Name); volumerule.Yields(node, o) && !moved.Unwritten {
		return o
	}
	return nil
}

// makeRoom frees the name on the node by deleting the old copy of a moved volume. It refuses if any
// other volume has the name.
func (j *job) makeRoom(node *api.Node, name string) error {
	v := j.Seen().Whole()
	old := v.Volume(node.Id, name)
	switch {
	case old == nil:
		return nil
	case old.MovedTo == "" || old.Zone != node.Zone:
		return warden.Hint(warden.Errorf(warden.CodeExists, "", "node %s has another volume %s", node.Hostname, name),
			"choose another node, or see `wardenctl status`. Removing that volume also makes room, but deletes its data")
	}
	if err := j.allow(v, node); err != nil {
		return err
	}
	if why := j.needed(v, old); why != "" {
		return warden.Errorf(warden.CodeExists, "", "%s", why)
	}
	if !j.dropCopy(node, name) {
		return warden.Errorf(warden.CodeExists, "", "node %s still has an old copy of volume %s", node.Hostname, name)
	}
	return nil
}

// moveGroup copies the volumes, and then moves them all with one command.
func (j *job) moveGroup(from, to *api.Node, group []string) error {
	var held []*api.Volume
	for _, name := range group {
		volume := j.Seen().Volume(from.Id, name)
		if volume == nil {
			return warden.Errorf(warden.CodeConflict, "", "volume %s was removed", name)
		}
		held = append(held, volume, cmp.Or(yielding(j.Seen(), to, volume), &api.Volume{NodeId: to.Id, Name: name}))
	}
	if err := j.note(from, group, field("to_node", to.Id), field("to_hostname", to.Hostname)); err != nil {
		return err
	}
	var receipts []*api.TransferOutput
	err := j.holding(held, func(h *hold) error {
		var ops []*api.Operation
		for _, name := range group {
			volume := j.Seen().Volume(from.Id, name)
			if volume == nil {
				return warden.Errorf(warden.CodeConflict, "", "node %s was removed", from.Hostname)
			}
			last, err := j.copy(from, to, volume)
			if err != nil {
				j.discard(h, to, receipts)
				return warden.Hint(err, strings.TrimSuffix("nothing has moved; "+warden.HintOf(err), "; "))
			}
			op := holdStep(api.HoldVolume_FINISH, &api.Volume{NodeId: to.Id, Name: name}, &api.VolumeHold{Id: h.id})
			op.GetHoldVolume().FromNodeId, last.Moved = from.Id, name
			ops, receipts = append(ops, op), append(receipts, last)
		}
		return h.finish(ops)
	})
	if err != nil {
		return err
	}
	for _, last := range receipts {
		if err := j.send(last); err != nil {
			return err
		}
	}
	j.awaitTasks(to.Id, group...)
	// In a guarded zone, the client says how to delete the old copies.
	if guarded.FirstGuarded(j.Seen(), from.Zone) == "" {
		for _, name := range group {
			j.dropCopy(from, name)
		}
	}
	return context.Cause(j.ctx)
}

// discard deletes the copies that a failed move has stored, so that no task starts with one later.
// The caller must not have submitted FINISH, because a submission that fails may still take effect.
func (j *job) discard(h *hold, to *api.Node, receipts []*api.TransferOutput) {
	for _, last := range receipts {
		if last.Receipt.GetStep() != api.VolumeReceipt_STORED {
			continue
		}
		// A successful renewal proves that the old node is still in the cluster. It also keeps
		// tasks and other moves away from the copy until the deadline.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(j.ctx), warden.VolumeHoldLease/2)
		// A reader's volume keeps its record, so its folder must not go missing.
		stays := guarded.FirstGuarded(j.Seen(), to.Zone) != "" || j.Seen().Volume(to.Id, last.Moved).GetUnwritten()
		gone := !stays && h.renew(ctx) == nil && j.Cluster.DeleteVolume(ctx, to.Id, last.Moved) == nil
		if cancel(); !gone {
			j.warn(fmt.Sprintf("node %s keeps a copy of volume %s from this attempt; any task that mounts that volume there gets this data",
				to.Hostname, last.Moved))
		}
	}
}

// copy passes a volume's archive from one node to the other, and returns the last receipt.
func (j *job) copy(from, to *api.Node, volume *api.Volume) (*api.TransferOutput, error) {
	receiver, err := j.open(to, &api.TransferStart{Volume: volume.Name, Labels: volume.Labels, Replace: yielding(j.Seen(), to, volume) != nil})
	if err != nil {
		return nil, err
	}
	defer receiver.Close()
	sender, err := j.open(from,
		&api.TransferStart{Volume: volume.Name, Recipients: []string{receiver.Ready.Receipt.Recipient}, Offer: receiver.Ready.Statement})
	if err != nil {
		return nil, err
	}
	defer sender.Close()
	if sender.Ready.Receipt.Blank {
		if volume.ServiceName != "" && !volume.Fresh || volume.Confirmed {
			return nil, warden.Errorf(warden.CodeNotFound, "", "the folder of volume %s is missing on node %s", volume.Name, from.Hostname)
		}
		return receipt(sender.Ready), nil
	}
	var stored *api.TransferOutput
	var refused error
	answered := make(chan struct{})
	go func() { // ends with receiver
		defer close(answered)
		stored, refused = await(to, receiver, api.VolumeReceipt_STORED, nil)
		sender.Close()
	}()
	errReceiver := errors.New("the receiver has ended the call")
	sent, err := await(from, sender, api.VolumeReceipt_SENT, func(data []byte) error {
		if j.copied.Add(uint64(len(data))); !receiver.Send(&api.TransferInput{Data: data}) {
			return errReceiver
		}
		return nil
	})
	if n := sent.GetReceipt().GetDevices(); n > 0 {
		err = warden.Hint(warden.Errorf(warden.CodeInvalid, "", "volume %s has %d device nodes, which would be lost", volume.Name, n),
			"delete them, or back the volume up and restore it without them")
	}
	switch {
	case err == nil:
		receiver.Send(&api.TransferInput{End: true, Statement: sent.Statement})
	case err != errReceiver && !errors.Is(err, context.Canceled):
		return nil, err
	}
	<-answered
	if refused == nil && err != nil {
		return nil, onNode(to, warden.Errorf(warden.CodeInvalid, "", "the node claims to have stored an incomplete archive"))
	}
	if refused == nil {
		j.warnOfReplaced(from, volume.Name, sent.Receipt.Replaced.GetCopies())
		if stored.Receipt.Replaced.GetReplacedNs() != 0 {
			j.warn(fmt.Sprintf("the move has replaced a volume %s on node %s that no task had written. If you had put files there, see "+
				"`wardenctl volume revert --list --node %s %[1]s`", volume.Name, to.Hostname, shellword.Quote(volumes.NodeRef(j.Seen(), to))))
		}
	}
	return stored, refused
}

// dropCopy deletes the old copy of a moved volume, and reports whether it is gone. Otherwise it
// warns.
func (j *job) dropCopy(node *api.Node, name string) bool {
	v := j.Seen()
	old := v.Volume(node.Id, name)
	if old.GetMovedTo() == "" {
		return old == nil
	}
	if why := j.needed(v, old); why != "" {
		j.warn(why)
		return false
	}
	if guarded.FirstGuarded(v, node.Zone) == "" && j.Cluster.DeleteVolume(j.ctx, node.Id, name) == nil {
		err := j.Submit(j.ctx, store.NamedCommand("remove volume", j.Actor, store.Delete(old)))
		if (err == nil || warden.CodeOf(err) == warden.CodeNotFound) && j.CatchUp(j.ctx) == nil {
			return true
		}
	}
	j.warn(oldCopy(v, node, name))
	return false
}

// needed calls lastCopy with the current state of the volume's new node.
func (j *job) needed(v *store.View, old *api.Volume) string {
	states, _ := j.StatesOf(j.ctx, []string{old.MovedTo}) // Without a state, the copy stays.
	return lastCopy(v, old, states)
}

// lastCopy returns why the old copy of a moved volume must stay, and how to use it, or "".
func lastCopy(v *store.View, old *api.Volume, states []*api.NodeState) string {
	node := v.Node(old.NodeId)
	text := fmt.Sprintf("node %s may have the last copy of volume %s, because ", node.GetHostname(), old.Name)
	args := " --node " + shellword.Quote(volumes.NodeRef(v, node)) + " " + old.Name + "`"
	switch {
	case !volumes.Superseded(v, old):
		return text + "the volume is gone from the node to which it was moved. The copy lacks all changes since the move. " +
			"To use, replace or remove it, first run `wardenctl volume confirm" + args
	case !slices.ContainsFunc(states, func(s *api.NodeState) bool {
		return s.GetNodeId() == old.MovedTo && s.GetLiveness() == api.Liveness_LIVENESS_READY
	}):
		return text + "its new node " + v.Node(old.MovedTo).GetHostname() + " does not answer. " +
			"If that node is lost, remove it, and run `wardenctl volume confirm" + args
	}
	return ""
}

// oldCopy returns a note that says how to delete the old copy of a moved volume.
func oldCopy(v *store.View, node *api.Node, name string) string {
	text := fmt.Sprintf("node %s still has the old copy of volume %s, which has moved", node.GetHostname(), name)
	remove := "--node " + shellword.Quote(volumes.NodeRef(v, node)) + " " + name + "`"
	if guarded.FirstGuarded(v, node.GetZone()) != "" {
		return text + ". Managers cannot prove the move. If `volume move` showed no signed receipt, first check the data on the new node. " +
			"To delete the old copy, run `wardenctl volume rm " + name + "` on " + node.GetHostname() +
			", and then `wardenctl volume rm --force " + remove
	}
	return text + ". To delete the old copy, run `wardenctl volume rm " + remove
}
