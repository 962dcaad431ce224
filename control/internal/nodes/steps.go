package nodes

import (
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/guarded"
	"warden/identity"
	"warden/internal/namelist"
	"warden/internal/placing/writerhint"
	"warden/store"
)

// This file words the main steps after a removal for a report that fits on a screen. The screen
// may end before the list does, so the order is that of urgency. RemoveNodeReply.todo has every
// step with its reason.

// stepNames bounds the names in one step.
const stepNames = 3

// firstSteps returns the steps that come before new values for the secrets. Pure.
func firstSteps(v *store.View, e *eviction, compromised bool, now time.Time) (steps []string) {
	if v.Held() {
		steps = append(steps, "Run `wardenctl swarm resume`, or the other nodes do not hear of this.")
	}
	if e.knew && v.Cluster().GetRotatedIndex() < e.index {
		steps = append(steps, "The cluster's keys are not replaced yet. The full report says what to do.")
	}
	if compromised && guarded.FirstGuarded(v, e.node.Zone) != "" {
		steps = append(steps, "Replace the key of zone "+e.node.Zone+": `wardenctl zone rotate-key FILE`")
	}
	if nodes := joiners(v, e.node); compromised && len(nodes) > 0 {
		var names []string
		for _, n := range nodes {
			names = append(names, n.Hostname)
		}
		steps = append(steps, "Check that these newer nodes are yours: "+namelist.Some(names, stepNames))
	}
	if len(e.writers) > 0 {
		steps = append(steps, "Exclusive services wait for its host. "+writerhint.Removed(e.tombstone))
	}
	if len(e.losses) > 0 {
		steps = append(steps, "Bring back the data of "+namelist.Plural(len(e.losses), "service", "services")+
			" with a volume there. See the full report.")
	}
	steps = append(steps, keySteps(v.Cluster(), v.ManagerKeys(e.tombstone), e, compromised)...)
	return append(steps, companySteps(v.Cluster().GetCompanyCa(), e.tombstone, now)...)
}

// keySteps returns the steps for those keys of a manager that only an operator can replace.
func keySteps(c *api.Cluster, had *api.ManagerKeys, e *eviction, compromised bool) (steps []string) {
	if !e.knew {
		return nil
	}
	if c.GetIssuingExposed() {
		steps = append(steps, "Replace the issuing CA: "+c.HowToRotateIssuing())
	}
	if !compromised {
		return append(steps, "Wipe its disk, which has every secret. If somebody else may have that disk, distrust it for good: "+
			"`wardenctl node rm --compromised --rotate "+e.tombstone.Id+"`")
	}
	steps = append(steps, rootSteps(c, had)...)
	if hadUnlockKey(c, had) {
		steps = append(steps, "Replace the unlock key: `wardenctl swarm unlock-key --rotate`")
	}
	return slices.Insert(steps, 0,
		"Look for access that the thief has added. If the host may have been unlocked, plan a new cluster. See docs/start/incident.md.")
}

// rootSteps returns the steps for the root keys that a compromised manager had.
func rootSteps(c *api.Cluster, had *api.ManagerKeys) (steps []string) {
	if len(had.GetHsmRoots()) > 0 {
		steps = append(steps, "End its access to the HSM, and change the PIN.")
	}
	switch stateOfRoots(c, slices.Concat(had.GetRoots(), had.GetHsmRoots())) {
	case rootInUse:
		return append(steps, "Replace the root CA: "+newRoot(c))
	case rootLeaving:
		return append(steps, "It had the key of the old root CA. See that the rotation ends: `wardenctl swarm ca --status`")
	}
	if hadOldRoot(c, had) {
		steps = append(steps, "It may have the key of an earlier root CA. Remove that root from outside programs.")
	}
	return steps
}

// laterSteps returns the steps that come after new values for the secrets. Pure.
func laterSteps(v *store.View, e *eviction, compromised bool, now time.Time) (steps []string) {
	switch {
	case compromised && v.SeesAllZones():
		steps = append(steps, "Replace the host's other credentials, such as SSH keys, and then run "+
			"`wardenctl secret revoked --node "+e.tombstone.Id+"`")
	case compromised:
		steps = append(steps, "Tell an admin, because the node may have had secrets that you cannot see.")
	}
	if names := staticKeyHolders(v, now); e.knew && len(names) > 0 {
		steps = append(steps, "Export the logins of "+namelist.Some(names, stepNames)+" again: `wardenctl context export`")
	}
	if v.Cluster().GetWorkloadCa() != nil && identity.Exposes(e.tombstone) {
		steps = append(steps, "Once the workload CA is replaced, run `wardenctl identity restart`.")
		steps = append(steps, "Give outside programs the new `wardenctl identity bundle`.")
	}
	if Slowed(v.Cluster().GetWorkloadCa(), e.tombstone) {
		steps = append(steps, "Ask an admin to run `wardenctl identity rotate --compromised`.")
	}
	if end := companyLeavesEnd(v, e.tombstone); end.After(now) {
		steps = append(steps, "Any company certificates of its tasks work until "+warden.FormatTime(end)+", unless the company revokes the CA.")
	}
	if len(e.revoked) > 0 {
		steps = append(steps, "Give new tokens to hosts that are still to join.")
	}
	return steps
}

// staticKeyHolders returns the sorted names of the operators who have a key in a file or in a
// Docker folder. Such a copy does not hear of a manager's removal.
func staticKeyHolders(v *store.View, now time.Time) (names []string) {
	isCopy := func(k *api.OperatorKey) bool { return k.Static && k.Oidc == nil && k.ExpiresNs > now.UnixNano() }
	for _, o := range v.Operators() {
		if slices.ContainsFunc(o.Keys, isCopy) {
			names = append(names, o.Name)
		}
	}
	slices.Sort(names)
	return names
}
