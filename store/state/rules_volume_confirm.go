package state

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
)

// This file decides which slot gets a volume that an operator confirms, and which losses that
// volume ends. All of it applies from warden.LostVolumesVersion on.

// namesOwner reports whether the change of a volume's record confirms the volume for a slot. An
// operator can name the owner of a volume that has none, or whose service was removed. The operator
// can repeat or correct that until a task gets the volume.
func namesOwner(x *tx, old, next *api.Volume) bool {
	if next.GetServiceName() == "" || old.GetRemoving() || next.GetRemoving() {
		return false
	}
	if old.GetConfirmed() {
		return true
	}
	owner := first[*api.Service](x.txn, api.Kind_KIND_SERVICE, byName, old.GetServiceName())
	return !KeepsVolume(owner, old, x.version())
}

// ruleOwner checks and applies a change that names a volume's owner; see namesOwner.
func ruleOwner(x *tx, old, next *api.Volume) error {
	if err := frozen(old, next, func(c *api.Volume) { c.ServiceName, c.Slot = old.GetServiceName(), old.GetSlot() }); err != nil {
		return err
	}
	if old.Confirmed && (old.ServiceName != next.ServiceName || old.Slot != next.Slot) {
		reopenLosses(x, old)
	}
	return confirmVolume(x, x.node(old.GetNodeId()), next)
}

// reopenLosses takes the confirmed volume v away from the slots that confirmVolume has sent to it.
// If the lost volume still has a record, as after a move to another zone, each loss gets the ID of
// that volume's node again. Otherwise its NodeId is a placeholder that matches no node. The
// placeholder is not empty, because an empty ID stands for a new volume. It names v's slot, because
// losses with the same NodeId count as losses of one shared volume.
func reopenLosses(x *tx, v *api.Volume) {
	var sent []slotLoss
	for s := range every[*api.Service](x.txn, api.Kind_KIND_SERVICE) {
		for _, l := range s.GetLostVolumes() {
			if l.Name == v.Name && l.NodeId == v.NodeId && l.ReplacedOn == "" {
				sent = append(sent, slotLoss{&api.Task{ServiceId: s.Id, ServiceName: s.Spec.GetName(), Slot: l.Slot}, l})
			}
		}
	}
	from := fmt.Sprintf("former-node-of-%s.%d", v.ServiceName, v.Slot)
	for o := range each[*api.Volume](x.txn, api.Kind_KIND_VOLUME, byName, v.Name) {
		host := first[*api.Node](x.txn, api.Kind_KIND_NODE, byID, o.NodeId).GetHostname()
		if !o.Confirmed && slices.ContainsFunc(sent, func(l slotLoss) bool {
			samePlace := l.loss.Zone == o.Zone && l.loss.Hostname == host
			return owns(l.task, o) && samePlace && l.loss.Cause != api.LossCause_LOSS_CAUSE_NODE_REMOVED
		}) {
			from = o.NodeId
		}
	}
	for _, l := range sent {
		loss := api.Shallow(l.loss)
		loss.NodeId = from
		setLoss(x, l.task, v.Name, loss)
	}
}

// confirmVolume marks v as confirmed, and sends the slots that have lost its data to the node. If
// the operator has named no owner, heirs chooses one. The cost is linear in the number of services.
func confirmVolume(x *tx, node *api.Node, v *api.Volume) error {
	var back []slotLoss
	if v.ServiceName != "" || v.Slot != 0 {
		if err := checkOwner(x.txn, node, v); err != nil {
			return err
		}
		open := openLosses(x.txn, v.Zone, v.Name)
		if i := slices.IndexFunc(open, func(l slotLoss) bool { return owns(l.task, v) }); i >= 0 {
			// Slots that have shared the lost volume get it back together.
			from := open[i].loss.NodeId
			back = slices.DeleteFunc(open, func(l slotLoss) bool { return l.loss.NodeId != from })
		}
	} else {
		back, _ = heirs(x.txn, node, v.Name)
		// The first slot that is not a reader becomes the owner.
		if i := slices.IndexFunc(back, func(l slotLoss) bool {
			s := x.service(l.task.ServiceId)
			return !s.Follows(&api.Task{ServiceName: l.task.ServiceName, Slot: l.task.Slot, Spec: s.GetSpec().GetTask()}, v.Name)
		}); i >= 0 {
			v.ServiceName, v.Slot = back[i].task.ServiceName, back[i].task.Slot
		}
	}
	v.Confirmed = true
	for _, l := range back {
		loss := api.Shallow(l.loss)
		loss.NodeId = node.GetId()
		setLoss(x, l.task, v.Name, loss)
	}
	return nil
}

func owns(t *api.Task, v *api.Volume) bool { return t.ServiceName == v.ServiceName && t.Slot == v.Slot }

// CheckVolumeOwner returns an error unless the node's volume can belong to the slot that the
// volume's record names.
func (v *View) CheckVolumeOwner(node *api.Node, volume *api.Volume) error {
	return checkOwner(v.txn(), node, volume)
}

func checkOwner(db source, node *api.Node, v *api.Volume) error {
	s := first[*api.Service](db, api.Kind_KIND_SERVICE, byName, v.GetServiceName())
	t := &api.Task{ServiceId: s.GetId(), ServiceName: v.GetServiceName(), Slot: v.GetSlot(), Spec: s.GetSpec().GetTask()}
	switch zone := t.GetSpec().GetZone(); {
	case s == nil:
		return warden.Errorf(warden.CodeNotFound, "", "there is no service %q", warden.Clip(t.ServiceName))
	case zone != v.GetZone() || zone != node.GetZone():
		return warden.Errorf(warden.CodeWrongZone, "", "service %s is in zone %s, and the volume or its node is not", t.ServiceName, zone)
	case t.Slot == 0:
		return invalid("the first slot of a service is 1")
	case !t.On(node).HasVolume(v.GetName()):
		return warden.Errorf(warden.CodeInvalid, "", "slot %s.%d does not mount a volume of this name", t.ServiceName, t.Slot)
	}
	return nil
}

// openLosses returns the open losses of the named volume in the zone's services. A loss is open
// until its slot gets another volume or gets its data back. A missing folder counts only after its
// record was removed.
func openLosses(db source, zone, name string) (open []slotLoss) {
	for s := range every[*api.Service](db, api.Kind_KIND_SERVICE) {
		for _, l := range s.GetLostVolumes() {
			if l.Name != name || l.ReplacedOn != "" || s.GetSpec().GetTask().GetZone() != zone {
				continue
			}
			lost := first[*api.Volume](db, api.Kind_KIND_VOLUME, byID, VolumeID(l.NodeId, name))
			if !usableIn(db, zone, lost) {
				open = append(open, slotLoss{&api.Task{ServiceId: s.Id, ServiceName: s.Spec.GetName(), Slot: l.Slot}, l})
			}
		}
	}
	return open
}

// usableIn reports whether the tasks of the zone can get the volume. v may be nil.
func usableIn(db source, zone string, v *api.Volume) bool {
	if v == nil || v.Removing {
		return false
	}
	node := first[*api.Node](db, api.Kind_KIND_NODE, byID, v.NodeId)
	return v.Zone == zone && node.GetZone() == zone
}

// heirs returns the open losses that the node's volume ends if the operator names no slot. If some
// losses were on nodes with this node's host name, only those count, and sameHost is true. heirs
// returns nothing if the losses that count were on several nodes.
func heirs(db source, node *api.Node, name string) (all []slotLoss, sameHost bool) {
	all = openLosses(db, node.GetZone(), name)
	elsewhere := func(l slotLoss) bool { return !sameHostname(l.loss.Hostname, node.GetHostname()) }
	if here := slices.DeleteFunc(slices.Clone(all), elsewhere); len(here) > 0 {
		all, sameHost = here, true
	}
	if slices.ContainsFunc(all, func(l slotLoss) bool { return l.loss.NodeId != all[0].loss.NodeId }) {
		return nil, false
	}
	return all, sameHost
}

// VolumeHeirs returns the number of slots that get their data back if an operator confirms the
// node's volume and names no slot. sameHost reports that they lost it on a host of the node's name.
func (v *View) VolumeHeirs(node *api.Node, name string) (slots int, sameHost bool) {
	all, sameHost := heirs(v.txn(), node, name)
	return len(all), sameHost
}
