package cluster

import (
	"time"

	"warden"
	"warden/api"
	"warden/internal/clients/finding"
)

const hintMakeShares = "`wardenctl swarm unlock-key --rotate --shares N --threshold K`"

// setSharesRequired changes the setting if want is not nil, and reports whether the record has
// changed. Making shares optional also accepts that the key has lost its shares.
func setSharesRequired(c *api.Cluster, want *bool) (changed bool) {
	if want == nil {
		return false
	}
	changed = c.SharesRequired != *want || c.SharesDroppedNs != 0
	c.SharesRequired, c.SharesDroppedNs = *want, 0
	return changed
}

// checkShares refuses a change from old to next that leaves a cluster without the shares that it
// requires.
func checkShares(old, next *api.Cluster) error {
	switch {
	case !next.SharesRequired || next.UnlockShares != nil:
		return nil
	case old.SharesRequired && next.Autolock:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the cluster requires shares, and the new unlock key would be whole"),
			"make new shares with "+hintMakeShares+". To let one person hold the whole key, "+
				"run `wardenctl swarm update --unlock-shares optional`")
	case old.SharesRequired:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the cluster requires shares of the unlock key, so autolock must stay on"),
			"keep autolock on. Otherwise first run `wardenctl swarm update --unlock-shares optional`, "+
				"which also lets one person hold the whole key")
	case next.Autolock:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "shares cannot be required while the unlock key is whole"),
			"make shares first with "+hintMakeShares)
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "shares cannot be required while autolock is off"),
		"add `--autolock=true --shares N --threshold K`")
}

// DroppedShares reports that the unlock key has lost its shares, until there are new shares or an
// admin accepts the change. Pure.
func DroppedShares(c *api.Cluster) finding.List {
	if c.GetSharesDroppedNs() == 0 {
		return nil
	}
	effect, remedy := "one person can unlock a manager with the whole key "+c.UnlockKeyId, hintMakeShares
	if !c.Autolock {
		effect, remedy = "autolock was turned off", "`wardenctl swarm update --autolock=true --shares N --threshold K`"
	}
	return finding.List{finding.SharesDropped.New(warden.FormatTime(time.Unix(0, c.SharesDroppedNs)), effect, remedy)}
}

// UnlockThreshold returns how many shares make the unlock key: 1 for a whole key, 0 for no key.
func UnlockThreshold(c *api.Cluster) uint64 {
	if !c.GetAutolock() {
		return 0
	}
	return uint64(max(1, c.GetUnlockShares().GetThreshold()))
}
