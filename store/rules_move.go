package store

import (
	"slices"

	"warden"
	"warden/api"
)

// zonesOf returns the node's zone and, where it moves, the next one: neither can be removed.
func zonesOf(n *api.Node) []string {
	if n.Leaves() {
		return []string{n.GetZone(), n.GetNextZone()}
	}
	return []string{n.GetZone()}
}

// ruleMove judges, from apply version 4 on, how a node changes its zone. First next_zone names the other one: the node gets no more tasks. Its
// zone changes when none of its tasks is left, and next_zone is cleared when the node has shown that it has its certificate for the zone.
func (x *tx) ruleMove(old, next *api.Node) error {
	if next.GetNextZone() != "" {
		if err := x.zoneExists(next.GetNextZone()); err != nil {
			return err
		}
	}
	if old != nil && old.GetZone() != next.GetZone() {
		if old.GetNextZone() != next.GetZone() {
			return invalid("its zone can only change to the next zone, which was announced")
		}
		if slices.ContainsFunc(list[*api.Task](x.txn, api.Kind_KIND_TASK, byNode, next.GetId()), (*api.Task).Holds) {
			return warden.Errorf(warden.CodeInUse, "", "it has tasks of zone %s", old.GetZone())
		}
	}
	if next.GetNextZone() == next.GetZone() && next.GetLeafZone() == next.GetZone() && len(next.GetNextKeyHash()) == 0 {
		next.NextZone = ""
	}
	return nil
}
