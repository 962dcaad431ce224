package clusterhealth

import (
	"fmt"

	"warden/api"
)

// This file holds fixed parts of the lines in a manager's replies. A client needs them to
// recognise the lines that have no code.

const (
	// AboutUpdates begins the line that names the services whose update is paused.
	AboutUpdates = "the update of "
	// AboutManagerCount begins the warning that a change has left an even number of managers.
	AboutManagerCount = "the cluster now has "
	// AboutIncomplete begins each step in a RemoveNodeReply that names a gap in the list of
	// secrets.
	AboutIncomplete = "the list of secrets may be incomplete: "
	// AboutLogin begins each step in a RemoveNodeReply that concerns the password of a registry.
	AboutLogin = "change the password for registry "
	// ListedAgain is part of the warning that a stolen value has been stored again.
	ListedAgain = ", so it is on the list of what a thief can still use: "
	// AboutUnchecked begins the warning of a login that the registry has not confirmed.
	AboutUnchecked = "the password was stored, but not checked: "
)

// AboutNode begins each line about one node. A node chooses its host name freely, so such a line
// can begin like any other. A client must therefore look for the lines about nodes first.
func AboutNode(n *api.Node) string { return fmt.Sprintf("%s (%s)", n.GetHostname(), n.GetId()) }

// RemoveStolen ends the message of a node whose key is also used elsewhere.
func RemoveStolen(nodeID string) string {
	return ". Remove the node for good with `wardenctl node rm --force --compromised " + nodeID + "`"
}

// RemoveIfStolen ends the note about the secrets of a node that is down.
func RemoveIfStolen(nodeID string) string {
	return ". If the host is stolen, remove the node for good: `wardenctl node rm --compromised --rotate " + nodeID + "`"
}

// AboutManagers begins the line that names the unreachable managers.
func AboutManagers(r *api.StatusReply) string {
	return fmt.Sprintf("%d of %d managers reachable, %d are needed for a majority", r.GetManagersReachable(), r.GetManagers(), r.GetManagers()/2+1)
}

// BringBack says how to bring back managers that do not answer. A locked manager opens no port, so
// the others cannot tell it from a manager that is switched off or stolen.
func BringBack(autolock bool) string {
	if autolock {
		return "A silent manager may be down, or locked after a restart: if its host is still in your hands, run `wardenctl swarm unlock` there"
	}
	return "Run `wardenctl status` on each silent manager, and start its daemon if it is down"
}

// AboutWorkers begins the line that names the workers that are not ready.
func AboutWorkers(r *api.StatusReply) string {
	return fmt.Sprintf("%d of %d workers ready", r.GetWorkersReady(), r.GetWorkers())
}

// AboutTasks is the line that says that tasks are missing.
func AboutTasks(r *api.StatusReply) string {
	return fmt.Sprintf("%d of %d tasks running", r.GetTasksRunning(), r.GetTasksWanted())
}

// WaitsAfterRestore says what to do about a node that waits for its approval after a restore.
func WaitsAfterRestore(s *api.NodeState) string {
	approve := "run `wardenctl node approve " + s.GetNodeId()
	if len(s.GetNewKey()) == 0 {
		return fmt.Sprintf("waits for approval at %s: unless the node was removed after the backup, %s`", s.GetWaitsAt(), approve)
	}
	return fmt.Sprintf("waits for approval at %s with a key that the backup does not know: if `wardenctl status` on that host shows the same key, %s --key %x`",
		s.GetWaitsAt(), approve, s.GetNewKey())
}
