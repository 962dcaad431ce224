package state

import (
	"slices"

	"warden"
	"warden/api"
)

// company caches the data that one command needs to check affinities and anti-affinities. The zero
// value is ready to use.
type company struct {
	asked bool // bars has been initialized
	// bars holds the anti-affinities by service ID. It is nil if no service has any.
	bars  map[string][]warden.Affinity
	nodes map[string]map[kin]int // task counts by node ID, filled on demand
}

// kin groups the tasks that look the same to an affinity. The tasks of a service share a few specs
// (see specs), so a node has only a few groups.
type kin struct {
	service string // the service's ID
	spec    *api.TaskSpec
}

// shift updates the cached counts for a task that changes from old to next. Either may be nil.
func (c *company) shift(old, next *api.Task) {
	if on := c.nodes[old.GetNodeId()]; on != nil && old.Holds() {
		on[kin{old.GetServiceId(), old.GetSpec()}]--
	}
	if on := c.nodes[next.GetNodeId()]; on != nil && next.Holds() {
		on[kin{next.GetServiceId(), next.GetSpec()}]++
	}
}

// checkAntiAffinities refuses to place a task on a node that holds a conflicting task. The
// anti-affinity may belong to the service of either task. The leader may not know about the
// conflicting task if the result of the command that placed it was lost.
//
// If no service has an anti-affinity, the check costs one lookup per command. Otherwise it scans
// the node's tasks once per command.
func checkAntiAffinities(x *tx, node *api.Node, t *api.Task) error {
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
	protected := protection(x.txn, x.version(), node.GetZone()).Protected(t.GetServiceName()) != nil
	for other, n := range x.kinOn(node) { // the order of the map does not affect the result
		if n <= 0 {
			continue
		}
		// The anti-affinity of another service cannot keep a protected service off a node.
		conflicts := avoids(x, own, other) || (!protected && avoids(x, other, own))
		if conflicts {
			return warden.Errorf(warden.CodeNoFit, "", "node %s has a task that an anti-affinity keeps apart from service %s", node.GetHostname(), t.GetServiceName())
		}
	}
	return nil
}

// avoids reports whether the service of the first group has an anti-affinity that matches the
// second group.
func avoids(x *tx, one, other kin) bool {
	all, known := x.company.bars[one.service]
	if !known {
		for _, text := range x.service(one.service).GetSpec().GetPlacement().GetAntiAffinities() {
			all = append(all, warden.CutAffinity(text))
		}
		x.company.bars[one.service] = all
	}
	return slices.ContainsFunc(all, func(a warden.Affinity) bool { return matchesAffinity(x, a, other) })
}

// checkAffinities refuses to place a task on a node that has no task matching one of its
// affinities. The leader may have relied on an earlier placement that was refused.
//
// A task that is being stopped still counts as a match, because it could just as well be stopped a
// moment later. The new task also counts as its own match, because the first task of a group must
// be placed somewhere. The rule cannot tell whether the task is the first, because later commands
// of the same scheduling decision may stop the others.
func checkAffinities(x *tx, node *api.Node, t *api.Task) error {
	for _, text := range x.service(t.GetServiceId()).GetSpec().GetPlacement().GetAffinities() {
		a := warden.CutAffinity(text)
		met := matchesAffinity(x, a, kin{t.GetServiceId(), t.GetSpec()})
		for other, n := range x.kinOn(node) { // the order of the map does not affect the result
			if !met && n > 0 {
				met = matchesAffinity(x, a, other)
			}
		}
		if !met {
			return warden.Errorf(warden.CodeNoFit, "", "node %s has no task that matches the affinity %s", node.GetHostname(), warden.Clip(text))
		}
	}
	return nil
}

// matchesAffinity reports whether the affinity selects the tasks of the group k.
func matchesAffinity(x *tx, a warden.Affinity, k kin) bool {
	s := x.service(k.service).GetSpec()
	return a.Names(s.GetName(), s.GetLabels(), k.spec.GetLabels())
}

// kinOn returns how many tasks of each group the node holds. The first call for a node in a command
// scans the node's tasks.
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
