package check

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
)

const (
	sealedKeyMax  = 8 << 10  // bytes of a sealed CA key
	keysetMax     = 64 << 10 // bytes of the cluster keyset
	distrustedMax = 1024     // number of distrusted issuers
)

func Cluster(c *api.Cluster) error {
	ttl := c.GetLeafTtlNs()
	switch {
	case ttl < int64(warden.LeafTTLMin) || ttl > int64(warden.LeafTTLMax):
		return invalid("the lifetime of node certificates is %d s; it must be from %d to %d s", ttl/1e9, int64(warden.LeafTTLMin)/1e9, int64(warden.LeafTTLMax)/1e9)
	case len(c.GetSealedRootKey()) > sealedKeyMax:
		return invalid("the sealed root key is too long")
	case c.GetIssuingGeneration() == 0 || c.GetKeysetGeneration() == 0 || c.GetApplyVersion() == 0:
		return invalid("generations and the apply version start at 1")
	case c.GetAutolock() != (len(c.GetUnlockRecipient()) > 0), c.GetAutolock() != (c.GetUnlockKeyId() != ""):
		return invalid("an unlock recipient and its key ID are required with autolock, and not allowed without it")
	case len(c.GetDistrustedIssuers())%hashBytes != 0 || len(c.GetDistrustedIssuers()) > distrustedMax*hashBytes:
		return invalid("the list of distrusted issuers must have up to %d hashes of %d bytes", distrustedMax, hashBytes)
	}
	return cmp.Or(
		ID("the cluster's ID", c.GetId()),
		Bytes("the root certificate", c.GetRootCert(), warden.CertBytesMax),
		Bytes("the issuing certificate", c.GetIssuingCert(), warden.CertBytesMax),
		Bytes("the sealed issuing key", c.GetSealedIssuingKey(), sealedKeyMax),
		Bytes("the keyset", c.GetKeyset(), keysetMax),
		Hash("the unlock recipient", c.GetUnlockRecipient(), true),
		warden.CheckText("the unlock key's ID", c.GetUnlockKeyId(), warden.NameMax))
}

// AutoUnlock makes sure that every manager notices a change of the setting, and replaces the
// keys that its unlock program could reach when the setting is withdrawn.
func AutoUnlock(old, next *api.Cluster) error {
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

// BackupRecipients bounds the recipients. Package control parses their keys, because a rule
// must not change with the version of a library.
func BackupRecipients(c *api.Cluster) error {
	if c.GetApplyVersion() < warden.BackupVersion {
		return nil
	}
	all := c.GetBackupRecipients()
	if len(all) > warden.BackupRecipientsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "a cluster can have at most %d backup recipients", warden.BackupRecipientsMax)
	}
	for i, r := range all {
		same := func(other *api.BackupRecipient) bool {
			return other.GetId() == r.GetId() || r.GetName() != "" && other.GetName() == r.GetName()
		}
		switch {
		case r.GetKey() == "" || len(r.GetKey()) > warden.BackupRecipientBytes || r.GetId() != api.BackupKeyID(r.GetKey()):
			return invalid("a backup recipient has a malformed key or ID")
		case r.GetName() != "" && warden.CheckName("recipient", r.GetName()) != nil:
			return invalid("a backup recipient has a malformed name")
		case slices.ContainsFunc(all[:i], same):
			return warden.Errorf(warden.CodeExists, "", "another backup recipient has the same key or name")
		}
	}
	return nil
}
