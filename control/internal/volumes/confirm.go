package volumes

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/namelist"
	"warden/store"
)

// ownedBy returns a copy of the volume's record with the slot ref as its owner. ref has the form
// SERVICE or SERVICE.SLOT. The service must be in the node's zone, so the caller's right to deploy
// there covers the slot.
func ownedBy(v *store.View, n *api.Node, volume *api.Volume, ref string) (*api.Volume, error) {
	s, slot, err := slotOf(v, n, volume.Name, ref)
	if err != nil {
		return nil, err
	}
	next := api.Clone(volume)
	if next.ServiceName, next.Slot = s.Spec.Name, slot; next.Zone == "" {
		next.Zone = n.Zone
	}
	if !volume.Confirmed && owned(v, volume) && !belongsTo(volume, s.Spec.Name, slot) {
		return nil, warden.Errorf(warden.CodeInUse, "", "it belongs to %s", slotName(volume.ServiceName, volume.Slot))
	}
	if err := v.CheckVolumeOwner(n, next); err != nil {
		return nil, err
	}
	return next, checkSlot(v, s, slot, n, volume.Name)
}

// checkSlot refuses a slot that the service does not have. It accepts a slot without a task if that
// slot has lost a volume or owns one of this name. It accepts any slot of a service scaled to 0.
func checkSlot(v *store.View, s *api.Service, slot uint64, n *api.Node, volume string) error {
	slots := slotsMounting(v, s, n, volume)
	if s.Spec.Replicas == 0 && !s.Spec.Mode.Global() ||
		slices.ContainsFunc(slots, func(t *api.Task) bool { return t.Slot == slot }) ||
		slices.ContainsFunc(s.LostVolumes, func(l *api.LostVolume) bool { return l.Slot == slot }) ||
		slices.ContainsFunc(v.VolumesByName(volume), func(o *api.Volume) bool { return belongsTo(o, s.Spec.Name, slot) }) {
		return nil
	}
	err := warden.Errorf(warden.CodeNotFound, "", "service %s has no slot %d that can get the volume", s.Spec.Name, slot)
	if len(slots) == 0 {
		return err
	}
	return warden.Hint(err, slotCommands(v, n, volume, slots))
}

// slotOf resolves ref, which is SERVICE or SERVICE.SLOT. SERVICE is enough if only one of the
// service's slots can get the node's volume.
func slotOf(v *store.View, n *api.Node, volume, ref string) (*api.Service, uint64, error) {
	if dot := strings.LastIndexByte(ref, '.'); dot > 0 && v.ServiceByName(ref) == nil {
		if slot, err := strconv.ParseUint(ref[dot+1:], 10, 64); err == nil {
			id, err := v.Resolve(api.Kind_KIND_SERVICE, ref[:dot])
			return v.Service(id), slot, err
		}
	}
	id, err := v.Resolve(api.Kind_KIND_SERVICE, ref)
	if err != nil {
		return nil, 0, err
	}
	s := v.Service(id)
	switch slots := slotsMounting(v, s, n, volume); {
	case len(slots) == 1:
		return s, slots[0].Slot, nil
	case len(slots) > 1:
		return nil, 0, whichSlot(v, n, volume, slots)
	case s.Spec.Mode.Global():
		return nil, 0, warden.Errorf(warden.CodeInvalid, "", "no task of service %s mounts this volume on node %s", s.Spec.Name, n.Hostname)
	}
	return s, 1, nil
}

// needsOwner returns an error if the node's claimed volume could hold the data of several slots.
// If the request names no slot, the volume goes to the slot that lost it on a host of the same
// name, or else to the only slot that lacks it. If no slot lacks it, the next task that needs the
// volume gets it.
// The cost is linear in the tasks of the zone's services with volumes.
func needsOwner(v *store.View, n *api.Node, volume string) error {
	heirs, sameHost := v.VolumeHeirs(n, volume)
	if sameHost {
		return nil
	}
	// If this host has joined again, a slot with a volume on its former node will lose that volume.
	owners, rejoined := map[string]bool{}, map[string]bool{}
	for _, o := range v.VolumesByName(volume) {
		if host, slot := v.Node(o.NodeId), slotName(o.ServiceName, o.Slot); o.Zone == n.Zone && host.GetZone() == n.Zone {
			owners[slot], rejoined[slot] = true, rejoined[slot] || strings.EqualFold(host.GetHostname(), n.Hostname)
		}
	}
	var lacking []*api.Task
	for _, s := range v.Services() {
		for _, t := range slotsMounting(v, s, n, volume) {
			if s.Follows(t.On(n), volume) {
				continue
			}
			// The task of a global service gets no volume of another node.
			slot, global := slotName(t.ServiceName, t.Slot), s.Spec.Mode.Global()
			if t.NodeId == "" && (global || !owners[slot]) || !global && rejoined[slot] {
				lacking = append(lacking, t)
			}
		}
	}
	if len(lacking) <= max(1, heirs) {
		return nil
	}
	return whichSlot(v, n, volume, lacking)
}

// slotsMounting returns a task for each slot of the service that would mount the volume on the
// node, in the order of the slots. The tasks are not stored. A task's NodeId is the node of its
// slot's current task, or "" if there is none. The result includes slots whose tasks the
// orchestrator has not created yet, and idle slots that have lost a volume.
func slotsMounting(v *store.View, s *api.Service, n *api.Node, volume string) (slots []*api.Task) {
	if s.Spec.Task.GetZone() != n.Zone || !s.Spec.Task.KeepsVolumes() {
		return nil
	}
	global, nodes := s.Spec.Mode.Global(), map[uint64]string{} // by slot
	for _, t := range v.TasksByService(s.Id) {
		if t.DesiredState < api.TaskState_TASK_SHUTDOWN && (!global || t.OnlyNode == n.Id) && nodes[t.Slot] == "" {
			nodes[t.Slot] = t.NodeId
		}
	}
	add := func(slot uint64) {
		if _, known := nodes[slot]; !known {
			nodes[slot] = ""
		}
	}
	if !global {
		for _, l := range s.LostVolumes {
			if l.ReplacedOn == "" {
				add(l.Slot)
			}
		}
		for slot := uint64(1); uint64(len(nodes)) < s.Spec.Replicas; slot++ {
			add(slot)
		}
	}
	for _, slot := range slices.Sorted(maps.Keys(nodes)) {
		t := &api.Task{ServiceId: s.Id, ServiceName: s.Spec.Name, Slot: slot, Spec: s.Spec.Task, NodeId: nodes[slot]}
		if t.On(n).HasVolume(volume) {
			slots = append(slots, t)
		}
	}
	return slots
}

// whichSlot returns the refusal that asks the operator to choose among the slots.
func whichSlot(v *store.View, n *api.Node, volume string, slots []*api.Task) error {
	return warden.Hint(warden.Errorf(warden.CodeAmbiguous, "",
		"%d slots could get the volume, and the managers do not know whose data it holds", len(slots)), slotCommands(v, n, volume, slots))
}

// slotCommands returns a hint with the command for each of the first slots.
func slotCommands(v *store.View, n *api.Node, volume string, slots []*api.Task) string {
	// The entries after the first VolumesShown stay empty, because namelist.Some only counts them.
	commands := make([]string, len(slots))
	for i, t := range slots[:min(len(slots), report.VolumesShown)] {
		commands[i] = confirmCommand(v, n, "--for "+slotName(t.ServiceName, t.Slot)+" "+volume)
	}
	return "name the slot with one of these commands: " + namelist.Some(commands, report.VolumesShown)
}

// slotName returns the slot as `volume confirm --for` takes it.
func slotName(service string, slot uint64) string { return fmt.Sprintf("%s.%d", service, slot) }

func belongsTo(o *api.Volume, service string, slot uint64) bool {
	return o.ServiceName == service && o.Slot == slot
}

// owned reports whether the volume belongs to a service that still exists.
func owned(v *store.View, o *api.Volume) bool {
	return store.KeepsVolume(v.Whole().ServiceByName(o.ServiceName), o, v.ApplyVersion())
}

// unendedLosses warns that a repeated confirmation without a slot ends no loss, and gives the
// commands that do.
func unendedLosses(v *store.View, volume *api.Volume) (warnings []string) {
	if !volume.Confirmed || volume.Zone != v.Node(volume.NodeId).GetZone() {
		return nil
	}
	for _, s := range v.Services() {
		for _, l := range s.LostVolumes {
			if l.Name == volume.Name && l.ReplacedOn == "" && l.NodeId != volume.NodeId && !awaitsFolder(v, l) &&
				s.Spec.Task.GetZone() == volume.Zone && (!owned(v, volume) || belongsTo(volume, s.Spec.Name, l.Slot)) {
				warnings = append(warnings, "the volume is confirmed already. "+confirmOffer(v, s, l, volume))
			}
		}
	}
	return warnings[:min(len(warnings), copiesShown)]
}

// otherCopies warns of each other volume of this name that belongs to the same slot.
func otherCopies(v *store.View, volume *api.Volume) (warnings []string) {
	if v.ServiceByName(volume.ServiceName).GetSpec().GetMode().Global() {
		return nil
	}
	for _, o := range v.VolumesByName(volume.Name) {
		if o.Id != volume.Id && o.Zone == volume.Zone && belongsTo(o, volume.ServiceName, volume.Slot) {
			warnings = append(warnings, fmt.Sprintf(
				"slot %s also has a volume %s on node %s, and may stay there until you remove that volume or node",
				slotName(o.ServiceName, o.Slot), o.Name, v.Node(o.NodeId).GetHostname()))
		}
	}
	return warnings
}

// OwnerOfRestored returns the slot that gets a volume after a restore. It returns nil if the volume
// keeps its owner, or if the store chooses the slot. ref is SERVICE, SERVICE.SLOT or empty. The
// volume need not have a record.
func OwnerOfRestored(v *store.View, n *api.Node, volume *api.Volume, ref string) (_ *api.VolumeSlot, warnings []string, _ error) {
	if volume.Unwritten { // The reader that has created the volume does not get the data.
		volume = api.Shallow(volume)
		volume.ServiceName = ""
	}
	if ref != "" {
		unconfirmed := api.Shallow(volume)
		unconfirmed.Confirmed = false // A restore does not take a volume away from a slot.
		next, err := ownedBy(v, n, unconfirmed, ref)
		if err != nil {
			return nil, nil, err
		}
		return &api.VolumeSlot{ServiceName: next.ServiceName, Slot: next.Slot}, otherCopies(v, next), nil
	}
	if owned(v, volume) {
		return nil, nil, nil
	}
	if err := needsOwner(v, n, volume.Name); err != nil {
		return nil, nil, warden.Hint(err, "name the slot with --for SERVICE.SLOT")
	}
	if heirs, _ := v.VolumeHeirs(n, volume.Name); heirs > 0 {
		return nil, nil, nil
	}
	for _, o := range v.VolumesByName(volume.Name) {
		if o.Zone == n.Zone && owned(v, o) && !o.Unwritten && len(warnings) < copiesShown {
			warnings = append(warnings, fmt.Sprintf("slot %s keeps its volume on node %s, and does not get the restored data. "+
				"If that node is lost, run %s, and then remove the node", slotName(o.ServiceName, o.Slot), v.Node(o.NodeId).GetHostname(),
				confirmCommand(v, n, "--for "+slotName(o.ServiceName, o.Slot)+" "+o.Name)))
		}
	}
	return nil, warnings, nil
}

// Superseded reports whether the records show that the target of a move still has the data. old is
// the copy that the move has left behind. If the result is false, old may be the last copy.
func Superseded(v *store.View, old *api.Volume) bool {
	next := v.Volume(old.MovedTo, old.Name)
	// A record that is younger than the move belongs to another volume.
	if next == nil || next.Removing || next.Meta.GetCreatedNs() > old.Meta.GetUpdatedNs() || v.Node(next.NodeId).GetZone() != old.Zone {
		return false
	}
	return !slices.ContainsFunc(v.ServiceByName(next.ServiceName).GetLostVolumes(), func(l *api.LostVolume) bool {
		return l.Name == old.Name && l.NodeId == next.NodeId && l.Cause == api.LossCause_LOSS_CAUSE_MISSING
	})
}

// revived returns the record that puts the old copy of a moved volume back into use. ref is
// SERVICE, SERVICE.SLOT or empty.
func revived(v *store.View, n *api.Node, old *api.Volume, ref string) (*api.Volume, error) {
	next := api.Clone(old)
	next.MovedTo, next.Removing, next.Confirmed = "", false, true
	switch {
	case old.Zone != n.Zone:
		return nil, warden.Errorf(warden.CodeWrongZone, "", "node %s has left zone %s", n.Hostname, old.Zone)
	case Superseded(v, old):
		return nil, warden.Hint(warden.Errorf(warden.CodeInUse, "", "it has moved to node %s", v.Node(old.MovedTo).GetHostname()),
			"if that node is lost, remove it first with `wardenctl node rm`")
	case ref != "":
		return ownedBy(v, n, next, ref)
	}
	return next, needsOwner(v, n, old.Name)
}
