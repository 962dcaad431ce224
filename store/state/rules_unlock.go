package state

import (
	"warden"
	"warden/api"
)

// ruleAutoUnlock makes sure that every manager notices a change of the setting, and replaces the
// keys that its unlock program could reach when the setting is withdrawn.
func ruleAutoUnlock(old, next *api.Cluster) error {
	switch {
	case next.GetApplyVersion() < warden.AutoUnlockVersion:
	case next.GetAutoUnlock() && !next.GetAutolock():
		return invalid("automatic unlock needs autolock")
	case old == nil || old.GetAutoUnlock() == next.GetAutoUnlock():
	case next.GetLockGeneration() == old.GetLockGeneration():
		return invalid("allowing or forbidding automatic unlock needs a new lock generation")
	case old.GetAutoUnlock() && next.GetAutolock() && next.GetDekGeneration() == old.GetDekGeneration():
		return invalid("forbidding automatic unlock needs a new DEK generation")
	}
	return nil
}

// ruleShares keeps the shares of a cluster that requires them. In any other cluster it notes when
// the unlock key lost its shares, whichever command did that. A command can only clear that time.
func ruleShares(x *tx, old, next *api.Cluster) error {
	switch {
	case next.GetApplyVersion() < warden.SharesRequiredVersion:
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
