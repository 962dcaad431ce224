package orchestrator

import (
	"warden"
	"warden/api"
	"warden/scheduler"
)

// While a volume is backed up, restored or moved, it has a hold (api.VolumeHold). A task with such
// a volume is replaced like a task on a drained node, which is no failure. Its successor waits
// until the hold has ended.

// held returns why the placed task must give up one of its volumes, or "".
func (c *cluster) held(t *api.Task) string {
	for name := range t.Volumes() {
		if hold := c.volume(t.GetNodeId(), name).GetHold(); hold != nil {
			return hold.Text(name)
		}
	}
	return ""
}

// awaitHolds adds each task whose volume has a hold to found.waits. A task without a home waits for
// each volume of the name, because it might otherwise have got that volume's data.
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
		for _, need := range found.needs[t.GetId()] {
			for _, v := range held[need.Name] {
				mayGet := need.Home == "" && (t.GetOnlyNode() == "" || t.GetOnlyNode() == v.GetNodeId())
				if v.GetZone() == t.GetSpec().GetZone() && (mayGet || need.Home == v.GetNodeId()) {
					found.waits[t.GetId()] = warden.Reason{Class: scheduler.ClassHeld, Text: v.GetHold().Text(v.GetName())}
				}
			}
		}
	}
}

// awaitsHold reports whether the task waits for the end of a hold.
func awaitsHold(t *api.Task) bool {
	return waiting(t) && t.GetStatus().GetReasonClass() == scheduler.ClassHeld
}
