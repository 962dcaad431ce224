// Package writerhint says how to end the wait of an exclusive service for a host. The reasons of
// tasks, `status` and the warnings of commands share these sentences. Each one names the condition
// before the command, because a wrong confirmation lets two tasks write.
package writerhint

import (
	"cmp"

	"warden/api"
	"warden/internal/placing/volumehint"
	"warden/internal/placing/volumerule"
	"warden/internal/shellword"
)

// Down returns the advice for a node that does not answer. A manager that may be locked is offered
// only the unlock, because a confirmation would start a second writer beside its task.
func Down(c *api.Cluster, n *api.Node) string {
	if volumerule.Autolocks(c, n) {
		return "With autolock, " + volumehint.Unlock
	}
	return "Bring the host back, or turn it off and run " + command(n.GetHostname())
}

// Removed returns the advice for a removed node, whose reports do not count.
func Removed(t *api.Tombstone) string {
	confirm := command(cmp.Or(t.GetHostname(), t.GetId()))
	if t.GetCompromised() {
		return "Once that host is off, or the storage server refuses it, run " + confirm
	}
	return "Once that host is off or has left the cluster, run " + confirm
}

// FormerHost returns the advice for the host whose place a restored manager has taken.
func FormerHost(n *api.Node) string {
	return "Once the host that was " + n.GetHostname() + " before the restore is off, run " + command(n.GetHostname())
}

func command(host string) string { return "`wardenctl node confirm-off " + shellword.Quote(host) + "`" }
