package state

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// This file applies the steps of a volume's backup, restore or move. No task gets a volume that has
// a hold. A move takes effect in one step, and only while both volumes still have the hold, so no
// task has changed the data since it was copied.

func errHeld(code warden.Code, v *api.Volume) error {
	return warden.Errorf(code, "", "%s", v.GetHold().Text(v.GetName()))
}

func holdVolume(x *tx, h *api.HoldVolume) error {
	id := VolumeID(h.GetNodeId(), h.GetName())
	old := as[*api.Volume](x.find(api.Kind_KIND_VOLUME, id))
	if h.GetStep() == api.HoldVolume_TAKE {
		return takeHold(x, old, h)
	}
	if h.GetStep() == api.HoldVolume_BACKED_UP && x.version() >= warden.ReplacedDataVersion {
		return noteBackup(x, old)
	}
	if !hasHold(old, h) {
		if h.GetStep() == api.HoldVolume_RELEASE {
			return nil
		}
		return warden.Errorf(warden.CodeConflict, "", "the hold on volume %s has expired, or its node was removed",
			warden.Clip(h.GetName()))
	}
	next := api.Shallow(old)
	next.Hold = nil
	var err error
	switch step := h.GetStep(); {
	case step == api.HoldVolume_RENEW:
		next.Hold = api.Shallow(old.Hold)
		next.Hold.Renewals++
		x.mark(api.Kind_KIND_VOLUME, next)
		return nil
	case step == api.HoldVolume_RELEASE && old.Hold.Incoming:
		x.remove(api.Kind_KIND_VOLUME, old)
		return nil
	case step == api.HoldVolume_RELEASE:
		// Only the hold ends.
	case step != api.HoldVolume_FINISH:
		err = errUnknownOperation
	case x.node(old.NodeId).GetZone() != old.Zone:
		err = warden.Errorf(warden.CodeWrongZone, "", "the node has left zone %s", old.Zone)
	case h.GetFromNodeId() != "":
		err = moveVolume(x, next, h)
	case old.Unwritten: // The reader that has created the volume does not own the restored data.
		next.ServiceName, next.Slot = h.GetOwner().GetServiceName(), h.GetOwner().GetSlot()
		err = confirmVolume(x, x.node(old.NodeId), next)
	case !KeepsVolume(first[*api.Service](x.txn, api.Kind_KIND_SERVICE, byName, old.ServiceName), old, x.version()):
		// Restored data ends a loss in the same way as a confirmed claim.
		next.ServiceName, next.Slot = h.GetOwner().GetServiceName(), h.GetOwner().GetSlot()
		err = confirmVolume(x, x.node(old.NodeId), next)
		if next.ServiceName == "" {
			next.ServiceName, next.Slot = old.ServiceName, old.Slot
		}
	}
	if err != nil {
		return err
	}
	if h.GetStep() == api.HoldVolume_FINISH && h.GetFromNodeId() == "" {
		next.BeganEmpty, next.Unwritten = false, false
	}
	if next.Stop != nil {
		next.Stop = api.Shallow(next.Stop)
		next.Stop.EndedNs = x.now
	}
	x.store(api.Kind_KIND_VOLUME, old, next)
	if h.GetStep() == api.HoldVolume_FINISH && h.GetFromNodeId() == "" && x.version() >= warden.MakerLoginsVersion {
		distrustRestored(x, next, h.GetArchivedNs())
	}
	return nil
}

func hasHold(v *api.Volume, h *api.HoldVolume) bool {
	return v.GetHold() != nil && v.Hold.Id == h.GetHold().GetId()
}

// takeHold puts the hold on the volume old. If old is nil, it creates the volume's record.
func takeHold(x *tx, old *api.Volume, h *api.HoldVolume) error {
	hold := &api.VolumeHold{Id: h.GetHold().GetId(), Purpose: warden.Clip(h.GetHold().GetPurpose()), By: warden.Clip(h.GetHold().GetBy())}
	next := &api.Volume{Id: VolumeID(h.GetNodeId(), h.GetName()), NodeId: h.GetNodeId(), Name: h.GetName()}
	switch err := checkID("the hold's ID", hold.Id); {
	case err != nil:
		return err
	case old.GetHold() != nil:
		return errHeld(warden.CodeInUse, old)
	case old.GetRemoving():
		return warden.Errorf(warden.CodeInUse, "", "volume %s is being removed", old.Name)
	case (old == nil) != h.GetHold().GetIncoming():
		return warden.Errorf(warden.CodeConflict, "", "volume %s was created or removed just now", warden.Clip(h.GetName()))
	case old != nil:
		next = api.Shallow(old)
		next.Hold, next.Stop = hold, plannedStop(x, old)
		x.store(api.Kind_KIND_VOLUME, old, next)
		return nil
	}
	node := x.node(next.NodeId)
	if node == nil || x.find(api.Kind_KIND_TOMBSTONE, next.NodeId) != nil {
		return warden.Errorf(warden.CodeNotFound, "", "there is no node %s", warden.Clip(next.NodeId))
	}
	if err := cmp.Or(taskspec.CheckVolumeName(next.Name), x.room(api.Kind_KIND_VOLUME, warden.VolumesMax)); err != nil {
		return err
	}
	next.Zone, next.Hold, hold.Incoming = node.Zone, hold, true
	x.store(api.Kind_KIND_VOLUME, nil, next)
	return nil
}

// plannedStop returns the stop that a new hold on the volume causes, or nil. It leaves out the
// slots that are down for another reason.
func plannedStop(x *tx, v *api.Volume) *api.VolumeStop {
	stop := &api.VolumeStop{BegunNs: x.now}
	for t := range each[*api.Task](x.txn, api.Kind_KIND_TASK, byVolume, v.Id) {
		if t.GetStatus().GetState() == api.TaskState_TASK_RUNNING {
			stop.Slots = append(stop.Slots, &api.VolumeSlot{ServiceName: t.ServiceName, Slot: t.Slot})
		}
	}
	if len(stop.Slots) == 0 || x.version() < warden.ReplacedDataVersion {
		return nil
	}
	return stop
}

// noteBackup records that a client has saved a whole archive of the volume.
func noteBackup(x *tx, old *api.Volume) error {
	if old == nil || old.Removing {
		return warden.Errorf(warden.CodeNotFound, "", "the volume was moved or removed")
	}
	next := api.Shallow(old)
	next.BackedUpNs = x.now
	x.store(api.Kind_KIND_VOLUME, old, next)
	return nil
}

// moveVolume finishes a move. It replaces the volume on h.FromNodeId with the new record, to.
func moveVolume(x *tx, to *api.Volume, h *api.HoldVolume) error {
	from := as[*api.Volume](x.find(api.Kind_KIND_VOLUME, VolumeID(h.GetFromNodeId(), to.Name)))
	heldAsSource := hasHold(from, h) && !from.Hold.Incoming
	if !heldAsSource || from.Zone != to.Zone || from.Id == to.Id {
		return warden.Errorf(warden.CodeConflict, "", "volume %s is no longer held on the node that had the data", to.Name)
	}
	if err := inUse(volumeUsers(x, from)); err != nil {
		return err
	}
	to.Labels, to.Fresh, to.Confirmed, to.NodeImplied = from.Labels, from.Fresh, from.Confirmed, from.NodeImplied
	if to.Unwritten {
		to.ServiceName, to.Slot = "", 0
	}
	to.BeganEmpty, to.Unwritten = from.BeganEmpty, from.Unwritten
	to.BackedUpNs, to.Stop = from.BackedUpNs, from.Stop
	// A service of the same name in another zone must not own the new record; see KeepsVolume. A
	// removed service stays the owner, so that its slots find their data if it is created again.
	if s := first[*api.Service](x.txn, api.Kind_KIND_SERVICE, byName, from.ServiceName); s == nil || KeepsVolume(s, from, x.version()) {
		to.ServiceName, to.Slot = from.ServiceName, from.Slot
	}
	for _, t := range slotsOn(x.txn, x.node(from.NodeId), x.version())[to.Name] {
		if !to.Shares(t.ServiceName, t.Slot) {
			to.Sharers = append(to.Sharers, &api.VolumeSlot{ServiceName: t.ServiceName, Slot: t.Slot})
		}
	}
	slices.SortFunc(to.Sharers, func(a, b *api.VolumeSlot) int {
		return cmp.Or(cmp.Compare(a.ServiceName, b.ServiceName), cmp.Compare(a.Slot, b.Slot))
	})
	// If a slot has its lost data back but has not run yet, its loss must name the new node.
	for _, s := range slices.Collect(every[*api.Service](x.txn, api.Kind_KIND_SERVICE)) {
		for _, l := range s.LostVolumes {
			if l.Name == to.Name && l.NodeId == from.NodeId && l.ReplacedOn == "" {
				loss := api.Shallow(l)
				loss.NodeId = to.NodeId
				setLoss(x, &api.Task{ServiceId: s.Id, ServiceName: s.Spec.GetName(), Slot: l.Slot}, l.Name, loss)
			}
		}
	}
	// The old copies from earlier moves must point to the node that now has the data.
	for _, o := range list[*api.Volume](x.txn, api.Kind_KIND_VOLUME, byName, to.Name) {
		if o.MovedTo == from.NodeId && from.GetMeta().GetCreatedNs() <= o.GetMeta().GetUpdatedNs() {
			next := api.Shallow(o)
			next.MovedTo = to.NodeId
			x.store(api.Kind_KIND_VOLUME, o, next)
		}
	}
	x.store(api.Kind_KIND_VOLUME, from,
		&api.Volume{Id: from.Id, Name: from.Name, NodeId: from.NodeId, Zone: from.Zone, Labels: from.Labels, Removing: true,
			MovedTo: to.NodeId})
	return nil
}

// VolumeSlots returns the slots that use each of the node's volumes or would return to it, by the
// volume's name. Each slot is described by a task that has no record.
func (v *View) VolumeSlots(node *api.Node) map[string][]*api.Task {
	return slotsOn(v.txn(), node, v.ApplyVersion())
}
