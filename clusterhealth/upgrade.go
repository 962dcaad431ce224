package clusterhealth

import (
	"cmp"

	"warden/api"
	"warden/internal/releases"
)

// WaitsForUpgrade reports whether a worker is connected, but too old to get new tasks.
func WaitsForUpgrade(n *api.Node, st *api.NodeState) bool {
	return n.NeedsUpgrade() && n.EffectiveRole() == api.Role_ROLE_WORKER && st.GetLiveness() == api.Liveness_LIVENESS_READY
}

// NodeState returns "ready", "waiting", "down" or "unknown". Docker's clients do not know
// "waiting", so Docker's API shows only the liveness and NodeMessage.
func NodeState(n *api.Node, st *api.NodeState) string {
	if WaitsForUpgrade(n, st) {
		return "waiting"
	}
	return st.GetLiveness().Word()
}

// NodeMessage returns the leader's message about a node. Without one, it says whether the node
// waits for its upgrade.
func NodeMessage(n *api.Node, st *api.NodeState) string {
	if !WaitsForUpgrade(n, st) {
		return st.GetMessage()
	}
	release := releases.Of(n.GetDescription().GetApplyVersion())
	return cmp.Or(st.GetMessage(), "waits for its upgrade from release "+release+": it keeps its tasks, and gets no new ones")
}
