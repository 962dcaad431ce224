package state

import (
	"slices"

	"warden"
	"warden/api"
	"warden/store/state/internal/redact"
)

// This file keeps Service.LostVolumes. Each change that cuts a slot off from its data adds a loss,
// whichever command makes that change. The loss is completed when the slot gets another volume. It
// ends when a task runs with the lost volume again, or when an operator accepts it.

// slotsOn returns, by the name of each of the node's volumes, one task for each slot that would
// return to the volume. The task has the current spec of its service, and is not stored. The cost
// is linear in the node's tasks and volumes.
func slotsOn(db source, node *api.Node, version uint32) map[string][]*api.Task {
	volumes := list[*api.Volume](db, api.Kind_KIND_VOLUME, byNode, node.GetId())
	if len(volumes) == 0 {
		return nil
	}
	users := make(map[string][]*api.Task)
	add := func(s *api.Service, slot uint64, v *api.Volume) {
		if s == nil || v == nil || v.GetRemoving() {
			return
		}
		if v.GetZone() != node.GetZone() || v.GetZone() != s.GetSpec().GetTask().GetZone() {
			return
		}
		isListed := slices.ContainsFunc(users[v.Name], func(t *api.Task) bool { return t.ServiceId == s.Id && t.Slot == slot })
		if isListed {
			return
		}
		t := &api.Task{ServiceId: s.Id, ServiceName: s.Spec.GetName(), Slot: slot, Spec: s.Spec.GetTask(), NodeId: node.Id, Node: node.Facts()}
		if s.Spec.GetMode().Global() {
			t.OnlyNode = node.Id
		}
		if t.HasVolume(v.Name) && (t.OnlyNode != "" || returnsTo(db, t, v)) {
			users[v.Name] = append(users[v.Name], t)
		}
	}
	for _, v := range volumes {
		if s := first[*api.Service](db, api.Kind_KIND_SERVICE, byName, v.GetServiceName()); KeepsVolume(s, v, version) {
			add(s, v.GetSlot(), v)
		}
		for _, o := range v.GetSharers() {
			add(first[*api.Service](db, api.Kind_KIND_SERVICE, byName, o.GetServiceName()), o.GetSlot(), v)
		}
	}
	for t := range each[*api.Task](db, api.Kind_KIND_TASK, byNode, node.GetId()) {
		for name := range t.Volumes() {
			add(first[*api.Service](db, api.Kind_KIND_SERVICE, byID, t.GetServiceId()), t.GetSlot(),
				first[*api.Volume](db, api.Kind_KIND_VOLUME, byID, VolumeID(node.Id, name)))
		}
	}
	return users
}

// returnsTo reports whether v has the newest data of t's slot. A slot can own an older volume of
// the same name on a node that has been in another zone for a while.
func returnsTo(db source, t *api.Task, v *api.Volume) bool {
	var last *api.Task
	for o := range selected[*api.Task](db, prefixed(api.Kind_KIND_TASK, byService, slotKey(t.ServiceId, t.Slot))) {
		if o.GetNodeId() != "" && (last == nil || o.GetMeta().GetCreatedNs() >= last.GetMeta().GetCreatedNs()) {
			last = o
		}
	}
	had := first[*api.Volume](db, api.Kind_KIND_VOLUME, byID, VolumeID(last.GetNodeId(), v.Name))
	hasData := had != nil && had.MovedTo == "" && !had.Hold.GetIncoming()
	if last.HasVolume(v.Name) && hasData {
		return last.NodeId == v.NodeId
	}
	for o := range each[*api.Volume](db, api.Kind_KIND_VOLUME, byName, v.Name) {
		isNewer := o.GetMeta().GetCreatedNs() > v.GetMeta().GetCreatedNs()
		if owns(t, o) && o.Zone == v.Zone && isNewer {
			return false
		}
	}
	return true
}

// VolumeUsers returns, by the name of each of the node's volumes, the sorted names of the services
// whose tasks use the volume or would return to it.
func (v *View) VolumeUsers(node *api.Node) map[string][]string {
	users := make(map[string][]string)
	for name, tasks := range slotsOn(v.txn(), node, v.ApplyVersion()) {
		for _, t := range tasks {
			users[name] = append(users[name], t.ServiceName)
		}
		slices.Sort(users[name])
		users[name] = slices.Compact(users[name])
	}
	return users
}

// VolumesAtStake returns, by service name, a loss for each volume of the node and each slot that
// uses the volume or would return to it. Cause is unset, and the losses are not sorted.
func (v *View) VolumesAtStake(node *api.Node) map[string][]*api.LostVolume {
	all := make(map[string][]*api.LostVolume)
	for name, tasks := range slotsOn(v.txn(), node, v.ApplyVersion()) {
		for _, t := range tasks {
			if v.Borrows(t, v.Volume(node.GetId(), name)) {
				continue
			}
			all[t.ServiceName] = append(all[t.ServiceName], newLoss(t, name, node, api.LossCause_LOSS_CAUSE_UNSPECIFIED))
		}
	}
	return all
}

// losses returns a loss for each slot that would return to a volume of the node, with the slot's
// task. A task of a global service never moves, so it replaces no volume of another node.
func losses(x *tx, node *api.Node, cause api.LossCause) (all []slotLoss) {
	users := slotsOn(x.txn, node, x.version())
	for v := range each[*api.Volume](x.txn, api.Kind_KIND_VOLUME, byNode, node.GetId()) {
		for _, t := range users[v.Name] {
			// A reader goes where the owner finds its data again.
			if t.OnlyNode == "" && !borrows(x.txn, t, v, x.version()) {
				all = append(all, slotLoss{t, newLoss(t, v.Name, node, cause)})
			}
		}
	}
	return all
}

type slotLoss struct {
	task *api.Task
	loss *api.LostVolume
}

func newLoss(t *api.Task, name string, node *api.Node, cause api.LossCause) *api.LostVolume {
	return &api.LostVolume{Slot: t.GetSlot(), Name: name, Source: t.VolumeSource(name),
		NodeId: node.GetId(), Hostname: node.GetHostname(), Zone: node.GetZone(), Cause: cause}
}

// loseVolumes records the losses of a node that leaves its zone or the cluster. A copy on another
// node prevents no loss: it may be outdated, and any host can join under any host name.
func loseVolumes(x *tx, node *api.Node, cause api.LossCause) {
	if x.version() < warden.LostVolumesVersion {
		return
	}
	for _, l := range losses(x, node, cause) {
		setLoss(x, l.task, l.loss.Name, l.loss)
	}
}

// setLoss stores the loss of the named volume in t's slot. A nil loss removes the stored one.
func setLoss(x *tx, t *api.Task, name string, loss *api.LostVolume) {
	if s := x.service(t.GetServiceId()); s != nil {
		s = api.Shallow(s)
		s.LostVolumes = withLoss(s, t, name, loss)
		x.amend(api.Kind_KIND_SERVICE, s)
	}
}

func withLoss(s *api.Service, t *api.Task, name string, loss *api.LostVolume) []*api.LostVolume {
	all := slices.Clone(s.GetLostVolumes())
	switch i := s.LossOf(t, name); {
	case i >= 0 && loss == nil:
		return slices.Delete(all, i, i+1)
	case i >= 0:
		all[i] = loss
	case loss != nil && len(all) < api.LostVolumesMax:
		return append(all, loss)
	}
	return all
}

// ruleServiceVolumes keeps the fields that only the store sets, and records the losses of a service
// that moves to another zone. Such a move costs a pass over all nodes.
func ruleServiceVolumes(x *tx, old, next *api.Service) {
	if x.version() < warden.LostVolumesVersion {
		return
	}
	next.LostVolumes = old.GetLostVolumes()
	if old == nil {
		return
	}
	next.VolumesHeld = old.GetVolumesHeld()
	if x.version() >= warden.DataElsewhereVersion {
		next.FollowsData, next.AcceptedEmpty = old.GetFollowsData(), old.GetAcceptedEmpty()
	}
	zone := old.GetSpec().GetTask().GetZone()
	if zone == next.GetSpec().GetTask().GetZone() || !old.GetSpec().GetTask().KeepsVolumes() || !next.GetSpec().GetTask().KeepsVolumes() {
		return
	}
	for _, node := range list[*api.Node](x.txn, api.Kind_KIND_NODE, byZone, zone) {
		for _, l := range losses(x, node, api.LossCause_LOSS_CAUSE_SERVICE_MOVED) {
			if l.task.ServiceId == old.GetId() {
				next.LostVolumes = withLoss(next, l.task, l.loss.Name, l.loss)
			}
		}
	}
}

// replaceVolumes runs before takeVolumes. It refuses a task that must wait for an operator, notes
// which lost volumes the task replaces, and tells the task's node which volumes must exist.
func replaceVolumes(x *tx, node *api.Node, t *api.Task) error {
	if x.version() < warden.LostVolumesVersion || !t.GetSpec().KeepsVolumes() {
		return nil
	}
	zone := x.zoneNamed(node.GetZone())
	for name := range t.Volumes() {
		s := x.service(t.GetServiceId())
		v := as[*api.Volume](x.find(api.Kind_KIND_VOLUME, VolumeID(node.GetId(), name)))
		if why := s.VolumeWait(zone, t, name, v.GetNodeId()); why != "" {
			return warden.Errorf(warden.CodeNoFit, "", "the task waits for an operator: %s", why)
		}
		// A reader leaves restored data without an owner, and must still notice if it is gone.
		readsRestored := v.GetConfirmed() && s.Follows(t, name)
		hasOwner := v.GetServiceName() != ""
		if !v.GetFresh() && (hasOwner || readsRestored) {
			t.ExpectedVolumes = append(t.ExpectedVolumes, name)
		}
		if i := s.LossOf(t, name); i >= 0 && s.LostVolumes[i].GetReplacedOn() == "" && s.LostVolumes[i].GetNodeId() != v.GetNodeId() {
			loss := api.Shallow(s.LostVolumes[i])
			isNew := v == nil && !node.ClaimsVolume(name)
			loss.ReplacedOn, loss.Empty = node.GetHostname(), isNew || v.GetUnwritten()
			setLoss(x, t, name, loss)
		}
	}
	endHold(x, t)
	return nil
}

// endHold ends the hold of t's service if t is the last replica that lacked a node. A global
// service stays held, because more of its nodes may join.
func endHold(x *tx, t *api.Task) {
	s := x.service(t.GetServiceId())
	if !s.GetVolumesHeld() || s.GetSpec().GetMode().Global() {
		return
	}
	placed := map[uint64]bool{t.GetSlot(): true}
	for o := range each[*api.Task](x.txn, api.Kind_KIND_TASK, byService, s.GetId()) {
		if o.GetNodeId() != "" && o.GetSpecVersion() == t.GetSpecVersion() {
			placed[o.GetSlot()] = true
		}
	}
	if uint64(len(placed)) >= s.GetSpec().GetReplicas() {
		s = api.Shallow(s)
		s.VolumesHeld = false
		x.amend(api.Kind_KIND_SERVICE, s)
	}
}

// reportVolumes draws the conclusions from a node's report, which changes a task from old to next.
// A node creates an expected volume anew only after the loss has been committed here, so that no
// crash can hide the loss.
func reportVolumes(x *tx, old, next *api.Task) {
	if x.version() < warden.LostVolumesVersion {
		return
	}
	state, name := next.GetStatus().GetState(), next.GetStatus().GetMissingVolume()
	if state != api.TaskState_TASK_ACCEPTED || !slices.Contains(next.GetExpectedVolumes(), name) {
		next.Status.MissingVolume = ""
	} else if name != old.GetStatus().GetMissingVolume() && next.GetDesiredState() == api.TaskState_TASK_RUNNING {
		node := x.node(next.GetNodeId())
		loss := newLoss(next, name, node, api.LossCause_LOSS_CAUSE_MISSING)
		if !x.zoneNamed(node.GetZone()).GetWaitForLostVolumes() {
			loss.ReplacedOn, loss.Empty = node.GetHostname(), true
			giveUp(x, next, name)
		}
		setLoss(x, next, name, loss)
	}
	hasRun := state == api.TaskState_TASK_RUNNING || state == api.TaskState_TASK_COMPLETE
	if state == old.GetStatus().GetState() || !hasRun || !next.GetSpec().KeepsVolumes() {
		return
	}
	for name := range next.Volumes() {
		setFresh(x, next.GetNodeId(), name, false)
		s := x.service(next.GetServiceId())
		if i := s.LossOf(next, name); i >= 0 && s.LostVolumes[i].GetReplacedOn() == "" && s.LostVolumes[i].GetNodeId() == next.GetNodeId() {
			setLoss(x, next, name, nil)
		}
	}
}

// giveUp lets the node create the task's missing volume anew. t must not be shared yet.
func giveUp(x *tx, t *api.Task, name string) {
	t.ExpectedVolumes = slices.DeleteFunc(slices.Clone(t.ExpectedVolumes), func(n string) bool { return n == name })
	setFresh(x, t.GetNodeId(), name, true)
}

func setFresh(x *tx, nodeID, name string, fresh bool) {
	if v := as[*api.Volume](x.find(api.Kind_KIND_VOLUME, VolumeID(nodeID, name))); v != nil && v.GetFresh() != fresh {
		v = api.Shallow(v)
		v.Fresh = fresh
		x.mark(api.Kind_KIND_VOLUME, v)
	}
}

// decideVolumes applies the operation, and returns the new version of the service.
func decideVolumes(x *tx, d *api.DecideVolumes) (uint64, error) {
	old := x.service(d.GetServiceId())
	if old == nil {
		return 0, warden.Errorf(warden.CodeNotFound, "deciding on the volumes of service "+warden.Clip(d.GetServiceId()), "it does not exist")
	}
	next := api.Shallow(old)
	next.VolumesHeld = d.GetHold()
	if !d.GetHold() {
		next.LostVolumes = nil
		if x.version() >= warden.DataElsewhereVersion {
			next.AcceptedEmpty = nil
			for _, m := range old.GetSpec().GetTask().GetMounts() {
				if slices.Contains(d.GetAcceptedEmpty(), m.GetSource()) {
					next.AcceptedEmpty = append(next.AcceptedEmpty, m.GetSource())
				}
			}
		}
		for _, l := range old.GetLostVolumes() {
			if l.GetCause() == api.LossCause_LOSS_CAUSE_MISSING && l.GetReplacedOn() == "" {
				setFresh(x, l.GetNodeId(), l.GetName(), true)
			}
		}
		for _, t := range list[*api.Task](x.txn, api.Kind_KIND_TASK, byService, old.GetId()) {
			if name := t.GetStatus().GetMissingVolume(); name != "" && t.Holds() {
				released := api.Shallow(t)
				giveUp(x, released, name)
				x.store(api.Kind_KIND_TASK, t, released)
			}
		}
	}
	return x.store(api.Kind_KIND_SERVICE, old, next), nil
}

// redactedLosses hides the nodes of the losses in zones that the operator does not see.
func (s *sight) redactedLosses(r *api.Service) *api.Service {
	if !slices.ContainsFunc(r.GetLostVolumes(), func(l *api.LostVolume) bool { return !s.view.has(l.GetZone()) }) {
		return r
	}
	r = api.Clone(r)
	for _, l := range r.LostVolumes {
		if !s.view.has(l.Zone) {
			l.NodeId, l.Hostname, l.Zone = "", redact.Value, ""
		}
	}
	return r
}
