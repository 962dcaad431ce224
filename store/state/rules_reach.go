package state

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/shellword"
	"warden/policy"
)

// The rules in this file keep the tasks of limited operators away from managers. A task that
// escapes from its container on a manager gets all keys of the cluster, so a deployer who could
// start a task there would not be limited to a zone.

// deploysOnlyIn reports whether the operator may deploy in the zone but not in the whole cluster,
// either now or when a grant of the role admin has ended.
func deploysOnlyIn(o *api.Operator, zone string) bool {
	return slices.Contains(policy.ZonesWith(o.GetGrants(), policy.Deploy), zone) && !policy.Holds(o.LastingGrants(), policy.Deploy, "")
}

// takesTasks reports whether the node runs tasks or can get some. A drained node keeps a task until
// the task's successor is ready.
func takesTasks(x *tx, n *api.Node) bool {
	return n.GetAvailability() != api.Availability_AVAILABILITY_DRAIN || x.load(n.GetId()).tasks > 0
}

// checkManagersOutOfReach refuses grants that would let a limited operator run tasks on a manager.
func checkManagersOutOfReach(x *tx, o *api.Operator) error {
	for _, n := range list[*api.Node](x.txn, api.Kind_KIND_NODE, byManager, yes) {
		for _, zone := range zonesOf(n) {
			if deploysOnlyIn(o.KnownTo(x.version()), zone) && takesTasks(x, n) {
				return warden.Hint(warden.Errorf(warden.CodeInUse, "", "tasks of zone %s can run on the manager %s, so the right to deploy there would endanger the whole cluster", zone, n.GetHostname()),
					fmt.Sprintf("choose a zone without managers, or run `wardenctl node update --availability drain %s` "+
						"and wait until the manager's tasks have ended", shellword.Quote(n.GetHostname())))
			}
		}
	}
	return nil
}

// ruleReach refuses a change of a node that would let a limited operator run tasks on a manager.
func ruleReach(x *tx, old, next *api.Node) error {
	if !isManager(next) {
		return nil
	}
	for _, zone := range zonesOf(next) {
		unchanged := isManager(old) && old.GetAvailability() == next.GetAvailability() && slices.Contains(zonesOf(old), zone)
		if unchanged || !takesTasks(x, next) {
			continue
		}
		for o := range each[*api.Operator](x.txn, api.Kind_KIND_OPERATOR, byZone, zone) {
			if deploysOnlyIn(o.KnownTo(x.version()), zone) {
				return warden.Hint(warden.Errorf(warden.CodeInUse, "", "operators who are not admins can deploy in zone %s, so a manager there must be drained and have no tasks", zone),
					"give the node `--availability drain` first, or choose another zone; `wardenctl operator ls` shows the grants")
			}
		}
	}
	return nil
}
