package secrets

import (
	"warden"
	"warden/api"
	"warden/control/internal/guarded"
	"warden/internal/state/quota"
	"warden/store"
)

// madePrunesMax bounds the versions that a made secret loses at once, so that the operations for
// all secrets of a round fit into one command.
const madePrunesMax = warden.CommandOpsMax/warden.MadeSecretsMax - 3

// versionsOverQuota returns the oldest unused versions of a secret or config that must go so that
// the new version fits into the quotas of its zones, or all of them if that is not enough. gone is
// a version that goes anyway, or nil.
func versionsOverQuota(guards guarded.Checker, v *store.View, of *api.Secret, added, gone *api.SecretVersion) (over []*api.SecretVersion) {
	v = v.Whole() // A service that the caller cannot see keeps its version too.
	excess := int64(0)
	for _, zone := range quota.Payers(of) {
		for _, u := range v.Quotas(zone) {
			if u.Name == quota.Stored.String() && u.Limit != nil {
				excess = max(excess, u.Used+quota.VersionBytes(added)-*u.Limit)
			}
		}
	}
	if gone != nil {
		excess -= quota.VersionBytes(gone)
	}
	if excess <= 0 {
		return nil
	}
	made := makerOf(v, of) != nil
	for _, version := range UnusedVersions(v, of, RollbackVersions(v)) {
		if excess <= 0 || made && len(over) == madePrunesMax {
			break
		}
		// The outside system of a maker may still accept the previous value; see mayRemove.
		if version == gone || made && version.Version == of.CurrentVersion-1 || guards.CheckGuardedRemoval(v, store.Wrap(version)) != nil {
			continue
		}
		over, excess = append(over, version), excess-quota.VersionBytes(version)
	}
	return over
}
