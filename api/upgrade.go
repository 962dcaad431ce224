package api

import (
	"slices"

	"warden"
)

// NeedsUpgrade reports whether the node's daemon is older than warden.OldestVersion. Such a node
// keeps its session and its tasks, and gets no new task. The result is false for a node that has
// not described itself yet.
func (n *Node) NeedsUpgrade() bool {
	d := n.GetDescription()
	return d != nil && d.GetApplyVersion() < warden.OldestVersion
}

// AwaitingUpgrade returns the sorted host names of those nodes that wait for an upgrade.
func AwaitingUpgrade(nodes []*Node) (names []string) {
	for _, n := range nodes {
		if n.NeedsUpgrade() {
			names = append(names, n.Hostname)
		}
	}
	slices.Sort(names)
	return names
}
