package api

import "warden"

// NeedsUpgrade reports whether the node's daemon is older than warden.OldestVersion. Such a node
// keeps its session and its tasks, and gets no new task. The result is false for a node that has
// not described itself yet.
func (n *Node) NeedsUpgrade() bool {
	d := n.GetDescription()
	return d != nil && d.GetApplyVersion() < warden.OldestVersion
}
