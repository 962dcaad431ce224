package state

import (
	"slices"

	"warden"
	"warden/api"
	"warden/audit"
)

// ruleAuditKey checks the audit key and the epoch in the cluster's record. Keys are only appended,
// so an auditor always finds an earlier key again, and a replaced key never returns. old is nil for
// a new cluster.
func ruleAuditKey(old, next *api.Cluster) error {
	if next.GetApplyVersion() < warden.AuditVersion {
		return nil
	}
	was, is := old.GetAuditKeys(), next.GetAuditKeys()
	switch {
	case next.GetAuditEpoch() < old.GetAuditEpoch():
		return invalid("the epoch of the audit log cannot decrease")
	case len(next.GetSealedAuditKey()) > sealedKeyMax:
		return invalid("the sealed audit key is too long")
	case (len(is) == 0) != (len(next.GetSealedAuditKey()) == 0):
		return invalid("the audit key needs both its public and its sealed part")
	case slices.EqualFunc(was, is, sameAuditKey):
		if next.GetAuditEpoch() != old.GetAuditEpoch() {
			return invalid("a new epoch of the audit log needs a new audit key")
		}
		return nil
	case len(is) == 0 || !slices.EqualFunc(was[max(0, len(was)+1-audit.KeysMax):], is[:len(is)-1], sameAuditKey):
		return invalid("audit keys can only be appended, one at a time")
	}
	added := is[len(is)-1]
	if key, err := audit.ParseKey(added.GetVerifier()); err != nil || key.Cluster() != next.GetId() || key.Epoch() != next.GetAuditEpoch() {
		return invalid("the new audit key is not a key for this cluster and epoch")
	}
	if slices.ContainsFunc(was, func(k *api.AuditKey) bool { return sameAuditKey(k, added) }) {
		return invalid("a replaced audit key cannot return")
	}
	return nil
}

func sameAuditKey(a, b *api.AuditKey) bool { return a.GetVerifier() == b.GetVerifier() }
