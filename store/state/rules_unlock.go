package state

import (
	"warden"
	"warden/api"
)

// ruleShares keeps the shares of a cluster that requires them. In any other cluster it notes when
// the unlock key lost its shares, whichever command did that. A command can only clear that time.
func ruleShares(x *tx, old, next *api.Cluster) error {
	switch {
	case next.GetApplyVersion() < warden.SharesRequiredVersion:
		return nil
	case next.GetUnlockShares() != nil:
		next.SharesDroppedNs = 0
	case next.GetSharesRequired():
		return invalid("the cluster requires an unlock key that is split into shares")
	case old.GetUnlockShares() != nil:
		next.SharesDroppedNs = x.now
	case next.GetSharesDroppedNs() != 0:
		next.SharesDroppedNs = old.GetSharesDroppedNs()
	}
	return nil
}
