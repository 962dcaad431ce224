package clusterkeys

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"slices"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
	"warden/store"
)

// AuditSigner returns the key that signs the checkpoints of the audit log. Errors: CodeUnavailable
// if the record has no such key.
func AuditSigner(c *api.Cluster) (*audit.Signer, error) {
	const op = "opening the audit key"
	if len(c.GetSealedAuditKey()) == 0 {
		return nil, warden.Errorf(warden.CodeUnavailable, op, "the cluster has no audit key yet")
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	seed, err := ks.Open(c.SealedAuditKey, c.Id, sealedkeys.PurposeAudit)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	defer clear(seed)
	return audit.NewSigner(c.Id, c.AuditEpoch, seed)
}

// CompleteRecord adds the keys that the record of an older release lacks. The apply version in c
// must be warden.OldestVersion or higher.
func CompleteRecord(c *api.Cluster) error {
	if len(c.SealedApiCaKey) == 0 {
		if err := nextAPICA(c); err != nil {
			return err
		}
	}
	if len(c.SealedAuditKey) > 0 {
		return nil
	}
	return nextAuditKey(c)
}

// NextEpoch begins a new epoch of the audit log in c, with a new key. A recovery needs both: it can
// lose records that were already signed, and the lost managers know the old key. They know the
// key of the API CA too, so NextEpoch also replaces that CA.
func NextEpoch(c *api.Cluster) error {
	c.AuditEpoch++
	return cmp.Or(nextAuditKey(c), nextAPICA(c))
}

// nextAuditKey gives c a new audit key, sealed with c's keyset.
func nextAuditKey(c *api.Cluster) error {
	const op = "making a new audit key"
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return warden.Wrap(op, err)
	}
	seed := make([]byte, ed25519.SeedSize)
	defer clear(seed)
	rand.Read(seed)
	signer, err := audit.NewSigner(c.Id, c.AuditEpoch, seed)
	if err != nil {
		return warden.Wrap(op, err)
	}
	c.AuditKeys = append(c.AuditKeys[max(0, len(c.AuditKeys)+1-audit.KeysMax):], &api.AuditKey{Verifier: signer.Key().String()})
	c.SealedAuditKey, err = ks.Seal(seed, c.Id, sealedkeys.PurposeAudit)
	return warden.Wrap(op, err)
}

// followsRecovery reports whether the rotation that is due was caused by a recovery. The recovery
// has already replaced the audit key, and auditors should not have to fetch a second one.
func followsRecovery(v *store.View) bool {
	index := v.ManagerEvicted()
	return index > v.Cluster().GetRotatedIndex() && slices.ContainsFunc(v.Tombstones(), func(t *api.Tombstone) bool {
		return t.LeftBehind && t.GetMeta().GetIndex() == index
	})
}
