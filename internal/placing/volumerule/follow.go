package volumerule

import (
	"cmp"
	"slices"

	"warden/api"
)

// mayLeave reports whether a reader is free to leave the volume that it has used: nobody has
// written that volume, or the task's constraints now choose another copy.
func (x *slot) mayLeave(v *Verdict) bool {
	return v.Follows && !v.perNode() && x.task.GetOnlyNode() == "" && (v.own.Unwritten || !x.allows(v.own.NodeId) && x.source(v) != nil)
}

// follow sends a reader without data to the node that has the data.
func (x *slot) follow(v *Verdict) {
	if !v.Follows || v.Home != "" {
		return
	}
	o := x.source(v)
	if (v.own == nil || v.own.Unwritten) && (len(v.stock.sources) == 0 || o != nil && blank(o) && !x.opened(o)) {
		// The first task fills a volume from its image, and decides who owns the files.
		if w := x.awaited(v, o); w != nil && !v.accepted() {
			v.Kind, v.Other, v.Waits = Early, w, true
			return
		}
		v.Alone = len(v.stock.byNode) == 0 && len(x.writersOf(v.key())) == 0
	}
	if o == nil || v.own != nil && blank(o) && !x.opened(o) {
		return
	}
	for _, other := range x.verdicts {
		if other.Near != "" && other.Near == other.data { // The task adopts data there.
			x.node = cmp.Or(x.node, other.Near)
		}
	}
	switch {
	case x.reaches(o):
		v.Home, x.node = o.NodeId, o.NodeId
	case !v.accepted():
		v.Kind, v.data, v.Waits = Split, o.NodeId, v.own == nil
	}
}

// opened reports whether the volume's owner has started with it, healthy or not. A writer may need
// its reader to become healthy.
func (r *Rule) opened(o *api.Volume) bool {
	w := r.owner(o)
	return w != nil && slices.ContainsFunc(r.state.Slot(w.Id, o.Slot), func(t *api.Task) bool {
		state := t.GetStatus().GetState()
		return t.NodeId == o.NodeId && t.HasVolume(o.Name) && (state == api.TaskState_TASK_STARTING || state == api.TaskState_TASK_FAILED)
	})
}

// fallBack returns a reader that has found no data to the volume that it has used. Somebody may
// have put files there on the host.
func (x *slot) fallBack(v *Verdict) {
	if v.Home == "" && !v.Waits && v.own != nil && (x.reaches(v.own) || len(v.stock.sources) == 0) {
		v.Home, x.node = v.own.NodeId, cmp.Or(x.node, v.own.NodeId)
	}
}

func (v *Verdict) key() zoned { return zoned{v.slot.task.GetSpec().GetZone(), v.Name} }

// source returns the volume that a reader is to read, or nil if there is no clear choice. Copies
// that no service owns, such as those that an operator has restored, go to the slots in turn.
func (x *slot) source(v *Verdict) *api.Volume {
	if only := x.task.GetOnlyNode(); only != "" {
		if o := v.stock.byNode[only]; !o.GetUnwritten() && !o.GetRemoving() {
			return o
		}
		return nil
	}
	var found []*api.Volume
	best := 0
	for _, o := range v.stock.sources {
		rank := x.rank(o)
		if rank < best || !x.allows(o.NodeId) || x.intrudes(o.NodeId) || x.guardRefuses(v, x.owner(o)) {
			continue
		}
		if rank > best {
			found, best = nil, rank
		}
		if found = append(found, o); best == hasWriter && len(found) > 1 {
			return nil
		}
	}
	if len(found) > 1 && slices.ContainsFunc(found, func(o *api.Volume) bool { return x.owner(o) != nil }) {
		return nil
	}
	turn := max(1, x.task.GetSlot()) - 1
	if len(found) == 0 || turn >= uint64(len(found)) && x.needsOwnNode(v) {
		return nil
	}
	return found[turn%uint64(len(found))]
}

// A reader chooses among the volumes of the highest rank, so that neither an empty leftover nor a
// trial restore keeps it from its writer.
const (
	isBlank = iota
	hasData
	hasWriter
)

func (r *Rule) rank(o *api.Volume) int {
	switch t := TaskOf(r.owner(o), o.Slot); {
	case t.HasVolume(o.Name) && !t.OnlyReads(o.Name):
		return hasWriter
	case blank(o):
		return isBlank
	}
	return hasData
}

// intrudes reports whether the task would write to a volume of another slot on the node.
func (x *slot) intrudes(nodeID string) bool {
	for name := range x.task.Volumes() {
		o := x.stockOf(x.task, name).byNode[nodeID]
		if !x.task.OnlyReads(name) && x.owner(o) != nil && !o.Shares(x.task.GetServiceName(), x.task.GetSlot()) {
			return true
		}
	}
	return false
}

// needsOwnNode reports whether the service's replicas all read the volume, but cannot all run on
// one node, or would write to one volume there.
func (x *slot) needsOwnNode(v *Verdict) bool {
	spec, next := x.service.GetSpec(), TaskOf(x.service, x.task.GetSlot()+1)
	if spec.GetReplicas() < 2 || !next.HasVolume(v.Name) {
		return false
	}
	for name := range x.task.Volumes() {
		if !x.task.OnlyReads(name) && next.HasVolume(name) {
			return true
		}
	}
	most := uint64(spec.GetPlacement().GetReplicasMaxPerNode())
	return most > 0 && most < spec.Replicas || len(spec.GetPlacement().GetAntiAffinities()) > 0 ||
		slices.ContainsFunc(spec.Ports, func(p *api.PortConfig) bool { return p.Mode == api.PublishMode_PUBLISH_HOST })
}

// guardRefuses reports whether a guarded node would keep the task from the other service's volume,
// because one of the two names it with a placeholder. other may be nil.
func (x *slot) guardRefuses(v *Verdict, other *api.Service) bool {
	return other != nil && other.Id != x.task.GetServiceId() && x.state.Zone(v.key().zone).GetGuard() != nil &&
		(v.Source() != v.Name || TaskOf(other, 1).VolumeSource(v.Name) != v.Name)
}

// awaited returns the service that is about to write the reader's volume, or nil. o is the blank
// volume that the reader would get, if any.
func (x *slot) awaited(v *Verdict, o *api.Volume) *api.Service {
	for _, w := range x.writersOf(v.key()) {
		starts := !w.Spec.HasRounds() && (w.Wanted() > 0 || w.Spec.Mode.Global())
		lost := slices.ContainsFunc(w.LostVolumes, func(l *api.LostVolume) bool { return l.Name == v.Name && l.ReplacedOn == "" })
		switch {
		case w.Id == x.task.GetServiceId(), !starts && !lost, x.guardRefuses(v, w):
		case o.GetServiceName() == w.Spec.Name: // The writer has its node.
			return w
		case x.owner(o) != nil, slices.ContainsFunc(v.stock.owned, func(o *api.Volume) bool { return o.ServiceName == w.Spec.Name }):
		case len(w.Spec.GetPlacement().GetAffinities()) > 0 && !lost:
			// A writer with affinities may wait for the reader.

		// Among services that read each other's volumes, the first by name starts.
		case x.task.GetServiceName() > w.Spec.Name || !x.feeds(w, map[string]bool{}):
			return w
		}
	}
	return nil
}

// feeds reports whether s follows a volume of the task's service, directly or through others.
func (x *slot) feeds(s *api.Service, seen map[string]bool) bool {
	seen[s.Id] = true
	t := TaskOf(s, 1)
	for name := range t.Volumes() {
		if s.Follows(t, name) && slices.ContainsFunc(x.writersOf(zoned{t.Spec.Zone, name}), func(w *api.Service) bool {
			return w.Id == x.task.GetServiceId() || !seen[w.Id] && x.feeds(w, seen)
		}) {
			return true
		}
	}
	return false
}
