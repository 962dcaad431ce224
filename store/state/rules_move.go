package state

import (
	"slices"

	"warden"
	"warden/api"
)

// zonesOf returns the node's zone and, if the node is moving, its next zone. Neither zone can be
// removed.
func zonesOf(n *api.Node) []string {
	if n.Leaves() {
		return []string{n.GetZone(), n.GetNextZone()}
	}
	return []string{n.GetZone()}
}

// ruleMove enforces the order of steps when a node changes its zone. First, next_zone is set to the
// new zone, and the node gets no more tasks. Second, the zone changes once the node holds no tasks.
// Third, next_zone is cleared once the node has shown its certificate for the new zone.
func ruleMove(x *tx, old, next *api.Node) error {
	if next.GetNextZone() != "" {
		if err := zoneExists(x, next.GetNextZone()); err != nil {
			return err
		}
	}
	if old != nil && old.GetZone() != next.GetZone() {
		if old.GetNextZone() != next.GetZone() && !x.catchesUp(old) {
			return invalid("its zone can only change to the zone that was announced as its next zone")
		}
		if slices.ContainsFunc(list[*api.Task](x.txn, api.Kind_KIND_TASK, byNode, next.GetId()), (*api.Task).Holds) {
			return warden.Errorf(warden.CodeInUse, "", "it still has tasks of zone %s", old.GetZone())
		}
		loseVolumes(x, old, api.LossCause_LOSS_CAUSE_NODE_MOVED)
	}
	if next.GetNextZone() == next.GetZone() && next.GetLeafZone() == next.GetZone() && len(next.GetNextKeyHash()) == 0 {
		next.NextZone = ""
	}
	return nil
}
