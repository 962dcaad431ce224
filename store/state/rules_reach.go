package state

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/namelist"
	"warden/internal/shellword"
	"warden/policy"
)

// The rules in this file keep the tasks of limited operators away from managers. A task that
// escapes from its container on a manager gets all keys of the cluster, so a deployer who could
// start a task there would not be limited to a zone.
//
// A zone with DeployOnManagers gives that up, for clusters whose only hosts are managers. Its
// deployers still write only its records, but nothing except the isolation of their tasks keeps
// them from the keys, and so from every other zone that is not guarded.

// opensManagers reports whether the zone allows deployers beside managers that run tasks.
func opensManagers(version uint32, z *api.Zone) bool {
	return version >= warden.DeployOnManagersVersion && z.GetDeployOnManagers()
}

// orOpenManagers returns the last sentences of a hint, which offer the setting and name its cost.
func orOpenManagers(zone string) string {
	return fmt.Sprintf(". If the managers must run the tasks, run `wardenctl zone update --deploy-on-managers allow %s`, "+
		"or put `deploy-on-managers: allow` into that zone of the cluster's file. "+
		"A deployer's task that escapes on a manager then gets every key of the cluster", zone)
}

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
			if deploysOnlyIn(o.KnownTo(x.version()), zone) && takesTasks(x, n) && !opensManagers(x.version(), x.zoneNamed(zone)) {
				return warden.Hint(warden.Errorf(warden.CodeInUse, "", "tasks of zone %s can run on the manager %s, so the right to deploy there would endanger the whole cluster", zone, n.GetHostname()),
					fmt.Sprintf("choose a zone without managers, or run `wardenctl node update --availability drain %s` "+
						"and wait until the manager's tasks have ended", shellword.Quote(n.GetHostname()))+orOpenManagers(zone))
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
		if unchanged || !takesTasks(x, next) || opensManagers(x.version(), x.zoneNamed(zone)) {
			continue
		}
		for o := range each[*api.Operator](x.txn, api.Kind_KIND_OPERATOR, byZone, zone) {
			if deploysOnlyIn(o.KnownTo(x.version()), zone) {
				return warden.Hint(warden.Errorf(warden.CodeInUse, "", "operators who are not admins can deploy in zone %s, so a manager there must be drained and have no tasks", zone),
					"give the node `--availability drain` first, or choose another zone; `wardenctl operator ls` shows the grants"+
						orOpenManagers(zone))
			}
		}
	}
	return nil
}

// ruleCloseManagers refuses to turn DeployOnManagers off while the zone has both a deployer and a
// manager that takes tasks.
func ruleCloseManagers(x *tx, old, next *api.Zone) error {
	if !opensManagers(x.version(), old) || next.GetDeployOnManagers() {
		return nil
	}
	zone := old.GetName()
	var managers, deployers []string
	for n := range each[*api.Node](x.txn, api.Kind_KIND_NODE, byManager, yes) {
		if slices.Contains(zonesOf(n), zone) && takesTasks(x, n) {
			managers = append(managers, n.GetHostname())
		}
	}
	for o := range each[*api.Operator](x.txn, api.Kind_KIND_OPERATOR, byZone, zone) {
		if deploysOnlyIn(o, zone) {
			deployers = append(deployers, o.GetName())
		}
	}
	if len(managers) == 0 || len(deployers) == 0 {
		return nil
	}
	slices.Sort(managers)
	slices.Sort(deployers)
	return warden.Hint(warden.Errorf(warden.CodeInUse, "", "zone %s still has both deployers (%s) and managers that run tasks (%s)",
		zone, namelist.Some(deployers, 5), namelist.Some(managers, 5)),
		fmt.Sprintf("join workers to the zone, move the volumes there, drain each manager, and wait until its tasks have ended. "+
			"Or remove the zone's grants of deployer and maintainer, which `wardenctl operator ls --filter zone=%s` shows", zone))
}

// lastingReach keeps a caller whose access ends from bringing deployers closer to a manager. old
// may be nil.
func (g *guard) lastingReach(old, next Record) error {
	switch next := next.(type) {
	case *api.Zone:
		if opensManagers(g.version(), next) {
			return g.end.OpenZone(as[*api.Zone](old), next)
		}
	case *api.Node:
		for _, zone := range zonesOf(next) {
			enters := isManager(next) && !slices.Contains(zonesOf(as[*api.Node](old)), zone)
			if enters && opensManagers(g.version(), first[*api.Zone](g.txn, api.Kind_KIND_ZONE, byName, zone)) {
				return g.end.ManagerEnters()
			}
		}
	}
	return nil
}
