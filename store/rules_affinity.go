package store

import (
	"slices"

	"warden"
	"warden/api"
)

// company is what a command that places tasks has to know of those that must be together on a node, or must not. The zero value is ready.
type company struct {
	asked bool
	bars  map[string][]warden.Affinity // by service ID: what its tasks must not be with; nil: no service says anything
	nodes map[string]map[kin]int       // how many tasks each node holds, where somebody asked
}

// kin is what affinities see of a task. The tasks of a service have few specs (see specs), so that a node has few of them.
type kin struct {
	service string // ID
	spec    *api.TaskSpec
}

// shift notes that a task changes from old to next; either may be nil.
func (c *company) shift(old, next *api.Task) {
	if on := c.nodes[old.GetNodeId()]; on != nil && old.Holds() {
		on[kin{old.GetServiceId(), old.GetSpec()}]--
	}
	if on := c.nodes[next.GetNodeId()]; on != nil && next.Holds() {
		on[kin{next.GetServiceId(), next.GetSpec()}]++
	}
}

// separate refuses a task where its node has one that must not be with it, whichever of their services says so: the leader may not know of that
// one, if it was placed by a command whose answer was lost.
// Cost: one look-up per command while no service has an anti-affinity; else a pass over the tasks of the node, once per command.
func (x *tx) separate(node *api.Node, t *api.Task) error {
	c := &x.company
	if !c.asked {
		c.asked = true
		if first[*api.Service](x.txn, api.Kind_KIND_SERVICE, byBars, yes) != nil {
			c.bars = map[string][]warden.Affinity{}
		}
	}
	if c.bars == nil {
		return nil
	}
	own := kin{t.GetServiceId(), t.GetSpec()}
	for other, n := range x.kinOn(node) { // in any order: the answer is the same
		if n > 0 && (x.bars(own, other) || x.bars(other, own)) {
			return warden.Errorf(warden.CodeNoFit, "", "node %s has a task that must not be with one of service %s", node.GetHostname(), t.GetServiceName())
		}
	}
	return nil
}

// bars reports whether the service of one says that its tasks must not be with the other.
func (x *tx) bars(one, other kin) bool {
	all, known := x.company.bars[one.service]
	if !known {
		for _, text := range as[*api.Service](x.find(api.Kind_KIND_SERVICE, one.service)).GetSpec().GetPlacement().GetAntiAffinities() {
			all = append(all, warden.CutAffinity(text))
		}
		x.company.bars[one.service] = all
	}
	return slices.ContainsFunc(all, func(a warden.Affinity) bool { return x.means(a, other) })
}

// accompany refuses a task where its node lacks one that it is to be with: the leader may have counted on a placement that was refused. A task that
// is being stopped still counts, since it could as well be stopped a moment later. So does the task itself: the first of a kind has to go somewhere,
// and whether it is the first depends on tasks that later commands of the same decision stop.
func (x *tx) accompany(node *api.Node, t *api.Task) error {
	for _, text := range as[*api.Service](x.find(api.Kind_KIND_SERVICE, t.GetServiceId())).GetSpec().GetPlacement().GetAffinities() {
		a := warden.CutAffinity(text)
		met := x.means(a, kin{t.GetServiceId(), t.GetSpec()})
		for other, n := range x.kinOn(node) { // in any order: the answer is the same
			met = met || n > 0 && x.means(a, other)
		}
		if !met {
			return warden.Errorf(warden.CodeNoFit, "", "node %s has no task of %s", node.GetHostname(), warden.Clip(text))
		}
	}
	return nil
}

// means reports whether the affinity names such tasks.
func (x *tx) means(a warden.Affinity, k kin) bool {
	s := as[*api.Service](x.find(api.Kind_KIND_SERVICE, k.service)).GetSpec()
	return a.Names(s.GetName(), s.GetLabels(), k.spec.GetLabels())
}

// kinOn returns how many tasks of each kin the node holds. Cost: a pass over its tasks, once per command.
func (x *tx) kinOn(node *api.Node) map[kin]int {
	c := &x.company
	if on := c.nodes[node.GetId()]; on != nil {
		return on
	}
	on := map[kin]int{}
	for t := range each[*api.Task](x.txn, api.Kind_KIND_TASK, byNode, node.GetId()) {
		if t.Holds() {
			on[kin{t.GetServiceId(), t.GetSpec()}]++
		}
	}
	if c.nodes == nil {
		c.nodes = map[string]map[kin]int{}
	}
	c.nodes[node.GetId()] = on
	return on
}
