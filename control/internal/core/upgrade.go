package core

import (
	"warden"
	"warden/api"
	"warden/internal/releases"
	"warden/store"
)

// RulesOf returns the apply version to check a request against. It is at least
// warden.OldestVersion, so that a paused cluster answers with the store's refusal.
func RulesOf(v *store.View) uint32 { return max(v.ApplyVersion(), warden.OldestVersion) }

// ManagersTooOld refuses something that managers of the last release do not support. The code is
// CodeUnsupported.
func ManagersTooOld(op, format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, op, format, args...),
		"upgrade all managers first: `wardenctl status` names the others")
}

// CheckUpgraded refuses to ask anything of a node that waits for its upgrade. n may be nil. Errors:
// CodeUnsupported.
func CheckUpgraded(n *api.Node) error {
	if !n.NeedsUpgrade() {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "node %s runs release %s, which is too old for this cluster",
		n.Hostname, ReleaseOf(n)), "upgrade Warden on that node to release "+releases.Number)
}

// ReleaseOf returns the number of the release that the node's daemon has reported.
func ReleaseOf(n *api.Node) string { return releases.Of(n.GetDescription().GetApplyVersion()) }
