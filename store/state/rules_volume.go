package state

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// VolumeID returns the ID of a node's volume.
func VolumeID(nodeID, name string) string { return nodeID + "/" + name }

func ruleVolume(x *tx, old, next *api.Volume) error {
	if x.version() >= warden.ReplacedDataVersion {
		next.BackedUpNs, next.Stop = old.GetBackedUpNs(), old.GetStop()
	}
	if x.version() >= warden.VolumeTransferVersion {
		if old.GetHold() != nil {
			return errHeld(warden.CodeInUse, old)
		}
		next.Hold, next.MovedTo, next.Sharers = nil, old.GetMovedTo(), old.GetSharers()
		if next.MovedTo != "" && next.Confirmed { // An operator goes back to the old copy.
			old = api.Shallow(old)
			old.MovedTo, old.Removing, next.MovedTo, next.Confirmed = "", false, "", false
			return ruleOwner(x, old, next)
		}
		next.Removing = next.Removing || next.MovedTo != ""
	}
	if x.version() >= warden.DataElsewhereVersion {
		next.BeganEmpty, next.Unwritten = old.GetBeganEmpty(), old.GetUnwritten()
	}
	if old != nil {
		if next.GetRemoving() && !old.GetRemoving() {
			orphanAbsentUsers(x, old.GetId())
			if err := inUse(volumeUsers(x, old)); err != nil {
				return err
			}
		}
		if x.version() >= warden.LostVolumesVersion {
			next.Fresh, next.Confirmed = old.GetFresh(), old.GetConfirmed()
			if namesOwner(x, old, next) {
				return ruleOwner(x, old, next)
			}
		}
		return frozen(old, next, func(c *api.Volume) { c.Removing = old.GetRemoving() })
	}
	node := x.node(next.GetNodeId())
	claimed := x.version() >= warden.LostVolumesVersion && node.ClaimsVolume(next.GetName())
	hasOwner := next.GetServiceName() != "" || next.GetSlot() != 0
	switch {
	case next.GetId() != VolumeID(next.GetNodeId(), next.GetName()):
		return invalid("its ID does not match its node and name")
	case node == nil || x.find(api.Kind_KIND_TOMBSTONE, next.GetNodeId()) != nil:
		return warden.Errorf(warden.CodeNotFound, "", "there is no node %s", warden.Clip(next.GetNodeId()))
	case next.GetRemoving(), hasOwner && !claimed:
		return invalid("a new volume cannot belong to a task or be marked as being removed")
	}
	next.Zone = node.GetZone()
	if x.version() >= warden.LostVolumesVersion {
		next.Confirmed = false
	}
	if claimed {
		if err := confirmVolume(x, node, next); err != nil {
			return err
		}
	}
	return cmp.Or(taskspec.CheckVolumeName(next.GetName()), warden.CheckLabels("labels", next.GetLabels()), x.room(api.Kind_KIND_VOLUME, warden.VolumesMax))
}

// ruleDeleteVolume allows the removal of a volume only after the volume was marked as Removing. The
// mark ensures that no new task gets the volume.
func ruleDeleteVolume(old *api.Volume) error {
	if !old.GetRemoving() {
		return invalid("it must be marked as being removed first")
	}
	return nil
}

// volumeUsers names the tasks that use the volume and have not ended.
func volumeUsers(x *tx, v *api.Volume) []string {
	index, key := byVolume, v.GetId()
	if x.version() < warden.NetworkSharesVersion { // The index of volumes leaves out shares.
		index, key = byNode, v.GetNodeId()
	}
	var users []string
	for t := range each[*api.Task](x.txn, api.Kind_KIND_TASK, index, key) {
		if slices.Contains(volumeIDs(x.understood(t)), v.GetId()) {
			users = append(users, "task "+t.Name())
		}
	}
	return users
}

// understood returns the task with the mounts that the rules in force see. It is only for reading.
func (x *tx) understood(t *api.Task) *api.Task {
	if spec := t.GetSpec().MountsAt(x.version()); spec != t.GetSpec() {
		t = api.Shallow(t)
		t.Spec = spec
	}
	return t
}

// takeVolumes gives the task the named volumes on its node. It creates a record for each volume
// that the node does not have yet. From then on the cluster assumes that the data is on that node,
// whatever the node reports. A volume belongs to the slot that used it first for as long as a
// service of that name exists, even if the service is waiting or scaled down.
func takeVolumes(x *tx, node *api.Node, t *api.Task) error {
	if err := replaceVolumes(x, node, t); err != nil {
		return err
	}
	tracked, traced := x.version() >= warden.LostVolumesVersion, x.version() >= warden.DataElsewhereVersion
	for name, labels := range x.understood(t).Volumes() {
		id := VolumeID(node.GetId(), name)
		old := as[*api.Volume](x.find(api.Kind_KIND_VOLUME, id))
		isReader := traced && x.service(t.GetServiceId()).Follows(t, name)
		switch {
		case old == nil:
			if err := x.room(api.Kind_KIND_VOLUME, warden.VolumesMax); err != nil {
				return warden.Hint(err, "find unused volumes with `wardenctl volume ls`; `wardenctl volume rm` deletes them with their data")
			}
			if x.version() >= warden.QuotasVersion && !x.txn.use.KeepsLabels(x.cluster(), x.zoneNamed(node.GetZone()), labels) {
				labels = nil
			}
			empty := traced && !node.ClaimsVolume(name)
			x.store(api.Kind_KIND_VOLUME, nil, &api.Volume{Id: id, Name: name, NodeId: node.GetId(), Zone: node.GetZone(), Labels: labels,
				ServiceName: t.GetServiceName(), Slot: t.GetSlot(), Fresh: tracked, BeganEmpty: empty, Unwritten: empty && isReader})
		case old.GetZone() != node.GetZone():
			return warden.Errorf(warden.CodeWrongZone, "", "volume %s of node %s has data of zone %s", name, node.GetHostname(), old.GetZone())
		case old.GetHold() != nil && x.version() >= warden.VolumeTransferVersion:
			return errHeld(warden.CodeNoFit, old)
		case old.GetRemoving():
			return warden.Errorf(warden.CodeNoFit, "", "volume %s of node %s is being removed", name, node.GetHostname())
		case isReader:
			continue // A reader never takes over a volume.
		// The volume has no owner, the service that owned it was removed, or that service is only a
		// reader.
		case traced && old.GetUnwritten(),
			!KeepsVolume(first[*api.Service](x.txn, api.Kind_KIND_SERVICE, byName, old.GetServiceName()), old, x.version()):
			next := api.Shallow(old)
			next.ServiceName, next.Slot = t.GetServiceName(), t.GetSlot()
			getsFirstOwner := tracked && old.GetServiceName() == ""
			next.Fresh = old.GetFresh() || getsFirstOwner
			next.Confirmed = old.GetConfirmed() && !tracked
			if traced {
				next.BeganEmpty = emptyForNewOwner(old)
				next.Unwritten = false
			}
			x.amend(api.Kind_KIND_VOLUME, next)
		case tracked && old.GetConfirmed():
			next := api.Shallow(old)
			next.Confirmed = false
			x.mark(api.Kind_KIND_VOLUME, next)
		}
	}
	return nil
}

// emptyForNewOwner reports whether the slot that takes over the volume begins without data. The
// volume of a removed service counts as data, unless it began empty and no task has run with it.
func emptyForNewOwner(v *api.Volume) bool {
	switch {
	case v.GetUnwritten():
		return true
	case v.GetConfirmed():
		return false
	case v.GetServiceName() == "":
		return true
	}
	return v.GetFresh() && v.GetBeganEmpty()
}

// KeepsVolume reports whether the volume still belongs to s, the service that has the name in the
// volume's record. s may be nil. From warden.OperatorsVersion on, a service in another zone counts
// only if it is not younger than the volume, and so may have moved there. A deployer can therefore
// not claim another zone's volume by taking the name of a removed service.
func KeepsVolume(s *api.Service, v *api.Volume, applyVersion uint32) bool {
	if s == nil {
		return false
	}
	if applyVersion < warden.OperatorsVersion {
		return true
	}
	sameZone := s.GetSpec().GetTask().GetZone() == v.GetZone()
	mayHaveMoved := s.GetMeta().GetCreatedNs() <= v.GetMeta().GetCreatedNs()
	return sameZone || mayHaveMoved
}

// Borrows reports whether t is only a reader of a volume that belongs to another service.
func (v *View) Borrows(t *api.Task, volume *api.Volume) bool {
	return borrows(v.txn(), t, volume, v.ApplyVersion())
}

func borrows(db source, t *api.Task, v *api.Volume, version uint32) bool {
	if version < warden.DataElsewhereVersion || v.GetServiceName() == t.GetServiceName() {
		return false
	}
	isReader := first[*api.Service](db, api.Kind_KIND_SERVICE, byID, t.GetServiceId()).Follows(t, v.GetName())
	if !isReader {
		return false
	}
	owner := first[*api.Service](db, api.Kind_KIND_SERVICE, byName, v.GetServiceName())
	return KeepsVolume(owner, v, version)
}

// forgetVolumes removes the records of a node's volumes. Their data stays on the host.
func forgetVolumes(x *tx, node *api.Node) {
	loseVolumes(x, node, api.LossCause_LOSS_CAUSE_NODE_REMOVED)
	for _, v := range list[*api.Volume](x.txn, api.Kind_KIND_VOLUME, byNode, node.GetId()) {
		x.remove(api.Kind_KIND_VOLUME, v)
	}
}

// volumeIDs returns the IDs of the volumes that the task holds on its node.
func volumeIDs(t *api.Task) (ids []string) {
	if t.Holds() {
		for name := range t.Volumes() {
			ids = append(ids, VolumeID(t.GetNodeId(), name))
		}
	}
	return ids
}
