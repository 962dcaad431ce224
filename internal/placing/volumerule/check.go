package volumerule

import (
	"cmp"
	"slices"

	"warden/api"
)

// Check returns the verdicts of Place that have a Kind, and adds the kinds that only warn. A volume
// can have several verdicts.
func (r *Rule) Check(s *api.Service, t, before *api.Task) (found []*Verdict) {
	for _, v := range r.Place(s, t, before) {
		if v.Kind != Together {
			found = append(found, v)
		}
		x := v.slot
		checks := []func(*Verdict){x.unshared, x.inEngine}
		switch {
		case v.Home != "" && t.GetOnlyNode() == "" && !x.allows(v.Home):
			checks = []func(*Verdict){func(v *Verdict) { v.Kind, v.data = Excluded, v.Home }}
		case v.accepted(), v.Kind > Early:
			continue
		case v.Kind == Early:
			checks = []func(*Verdict){x.unshared, x.maySplit}
		}
		for _, check := range checks {
			warning := *v
			warning.Waits = false
			if check(&warning); warning.Kind != v.Kind {
				found = append(found, &warning)
			}
		}
	}
	return found
}

// candidates returns the nodes on which the task may start.
func (x *slot) candidates() []*api.Node {
	if n := x.state.Node(x.node); n != nil {
		return []*api.Node{n}
	}
	return x.hosts()
}

// unshared looks for another service whose volume of the same name the task may not get.
func (x *slot) unshared(v *Verdict) {
	name, reads := x.task.GetServiceName(), x.task.OnlyReads(v.Name)
	// The orchestrator sends containers to existing data.
	if v.perNode() || x.service.GetSpec().GetRun() != nil || !reads && !v.empty() {
		return
	}
	theirs := func(n *api.Node) bool {
		o := v.stock.byNode[n.Id]
		return o.GetServiceName() != name && x.owner(o) != nil && !x.guardRefuses(v, x.owner(o))
	}
	for _, o := range v.stock.owned {
		switch other := x.owner(o); {
		case o.ServiceName == name, TaskOf(other, o.Slot).OnlyReads(v.Name) && (reads || v.own != nil):
		case !reads && v.own != nil && older(v.own, o): // The later service gets the warning.
		case v.Kind == Early && x.source(v) != nil:
		default:
			if !every(x.candidates(), func(n *api.Node) bool { return theirs(n) || x.certain(v, other, n) }) {
				v.Kind, v.Other, v.data = Unshared, other, o.NodeId
			}
			return
		}
	}
	if v.Home != "" || len(v.stock.owned) > 0 {
		return
	}
	for _, w := range x.writersOf(v.key()) {
		if w.Spec.Name != name && !x.willFollow(v, w) && !every(x.candidates(), func(n *api.Node) bool { return x.certain(v, w, n) }) {
			v.Kind, v.Other = Unshared, w
			return
		}
	}
}

func every(nodes []*api.Node, holds func(*api.Node) bool) bool {
	return !slices.ContainsFunc(nodes, func(n *api.Node) bool { return !holds(n) })
}

// certain reports whether the other service must use the volume on the node.
func (x *slot) certain(v *Verdict, other *api.Service, n *api.Node) bool {
	its := x.scopeOf(other.Spec.Task)
	return its.allows(n.Id) && (other.Spec.Mode.Global() || len(its.hosts()) == 1 && len(v.stock.sources) == 0) && !x.guardRefuses(v, other)
}

// willFollow reports whether the task can follow a writer that has no node yet, wherever it starts.
func (x *slot) willFollow(v *Verdict, w *api.Service) bool {
	hosts := x.scopeOf(w.Spec.Task).hosts()
	several := len(hosts) > 1 && (w.Spec.Mode.Global() || w.Spec.Replicas > 1 && TaskOf(w, w.Spec.Replicas+1).HasVolume(v.Name))
	return v.Follows && x.task.GetOnlyNode() == "" && !several && !x.needsOwnNode(v) && !x.guardRefuses(v, w) &&
		every(hosts, func(n *api.Node) bool { return x.allows(n.Id) })
}

// maySplit notes that a reader awaits a writer which need not start beside its other volumes.
func (x *slot) maySplit(v *Verdict) {
	others := x.candidates()
	if x.node == "" {
		first := x.verdicts[slices.IndexFunc(x.verdicts, func(o *Verdict) bool { return o.Kind == Early })]
		if first.Other == v.Other {
			return
		}
		others = x.scopeOf(first.Other.Spec.Task).hosts()
	}
	if x.task.GetOnlyNode() == "" && !every(others, func(n *api.Node) bool { return x.certain(v, v.Other, n) }) {
		v.Kind = MaySplit
	}
}

// enginesWith returns the nodes that claim to have the volume in their Docker Engine. The first
// call reads all nodes.
func (r *Rule) enginesWith(volume zoned) []*api.Node {
	if r.engines == nil {
		r.engines = map[zoned][]*api.Node{}
		for _, n := range r.state.Nodes() {
			for _, name := range slices.Compact(slices.Sorted(slices.Values(n.EngineVolumes()))) {
				r.engines[zoned{n.Zone, name}] = append(r.engines[zoned{n.Zone, name}], n)
			}
		}
	}
	return r.engines[volume]
}

// inEngine looks for an engine's volume that may hold the slot's data. It prefers the nodes on
// which the task may start, and gives each engine's volume to one slot.
func (x *slot) inEngine(v *Verdict) {
	// The writer gets the warning, so a reader needs none.
	if !v.empty() && !(v.Follows && v.Home != "" && blank(v.stock.byNode[v.Home])) ||
		x.task.OnlyReads(v.Name) && len(x.writersOf(v.key())) > 0 {
		return
	}
	hosts := x.enginesWith(v.key())
	if v.perNode() {
		hosts = slices.DeleteFunc(slices.Clone(x.candidates()), func(n *api.Node) bool {
			return !slices.Contains(x.enginesWith(zoned{n.Zone, nameOn(n, x.task, v.Name)}), n)
		})
	}
	var near, far *api.Node
	for _, n := range hosts {
		if cmp.Or(x.task.GetOnlyNode(), n.Id) != n.Id || v.stock.imported[n.Id] {
			continue
		}
		if o := v.stock.byNode[n.Id]; o != nil && o != v.own && (!blank(o) || x.owner(o) != nil) {
			continue // The node's volume is another slot's.
		}
		if cmp.Or(x.node, n.Id) == n.Id && x.allows(n.Id) {
			near = n
			break
		}
		far = cmp.Or(far, n)
	}
	if n := cmp.Or(near, far); n != nil {
		v.Kind, v.data, v.stock.imported[n.Id] = InEngine, n.Id, true
	}
}
