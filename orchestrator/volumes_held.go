package orchestrator

import (
	"slices"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// While a volume is backed up, restored or moved, it has a hold (api.VolumeHold). A task with such
// a volume is replaced like a task on a drained node. That does not count as a failure. Its
// successor waits until the hold has ended. Meanwhile no other task gets the successor's room, and
// afterwards the successor is placed first.

// held returns why the placed task must give up one of its volumes, or "".
func (c *cluster) held(t *api.Task) string {
	for name := range t.Volumes() {
		if hold := c.volume(t.GetNodeId(), name).GetHold(); hold != nil {
			return hold.Text(name)
		}
	}
	return ""
}

// awaitHolds adds each task whose volume has a hold to found.waits. A task that is bound to no node
// waits for every held volume of that name in its zone, because it might get that volume once the
// hold ends.
func (c *cluster) awaitHolds(found *volumes, waits []*api.Task, copies map[string][]*api.Volume) {
	held := map[string][]*api.Volume{}
	for name, all := range copies {
		for _, v := range all {
			if v.GetHold() != nil {
				held[name] = append(held[name], v)
			}
		}
	}
	for _, t := range waits {
		var nodes []string
		for _, need := range found.needs[t.GetId()] {
			nodes = append(nodes, nextHomes(need.Home, held[need.Name])...)
			for _, v := range held[need.Name] {
				mayGet := need.Home == "" && (t.GetOnlyNode() == "" || t.GetOnlyNode() == v.GetNodeId())
				if v.GetZone() == t.GetSpec().GetZone() && (mayGet || need.Home == v.GetNodeId()) {
					found.waits[t.GetId()] = warden.Reason{Class: scheduler.ClassHeld, Text: v.GetHold().Text(v.GetName())}
				}
			}
		}
		slices.Sort(nodes)
		for _, id := range slices.Compact(nodes) {
			// As a stopping task, the stand-in takes up room but satisfies no task's affinity.
			standIn := edit(t)
			standIn.NodeId, standIn.DesiredState = id, api.TaskState_TASK_SHUTDOWN
			found.kept = append(found.kept, standIn)
		}
	}
}

// nextHomes returns the IDs of the nodes on which a task may restart, if its volume on the node
// home has a hold. That is home itself, and in a move also the new node.
func nextHomes(home string, held []*api.Volume) (nodes []string) {
	own := slices.IndexFunc(held, func(v *api.Volume) bool { return v.GetNodeId() == home })
	for _, v := range held {
		if own >= 0 && v.GetHold().GetId() == held[own].GetHold().GetId() {
			nodes = append(nodes, v.GetNodeId())
		}
	}
	return nodes
}

// turn is 0 for a task that a hold has kept from its own volume, and otherwise 1.
func (found *volumes) turn(t *api.Task) int {
	if awaitsHold(t) && slices.ContainsFunc(found.needs[t.GetId()], func(need scheduler.Volume) bool { return need.Home != "" }) {
		return 0
	}
	return 1
}

// awaitsHold reports whether the task waits for the end of a hold.
func awaitsHold(t *api.Task) bool {
	return waiting(t) && t.GetStatus().GetReasonClass() == scheduler.ClassHeld
}
