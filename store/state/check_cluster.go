package state

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/audit"
)

const (
	sealedKeyMax  = 8 << 10  // bytes of a sealed CA key
	keysetMax     = 64 << 10 // bytes of the cluster keyset
	distrustedMax = 1024     // number of distrusted issuers
)

func checkCluster(c *api.Cluster) error {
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
		checkID("the cluster's ID", c.GetId()),
		checkBytes("the root certificate", c.GetRootCert(), warden.CertBytesMax),
		checkBytes("the issuing certificate", c.GetIssuingCert(), warden.CertBytesMax),
		checkBytes("the sealed issuing key", c.GetSealedIssuingKey(), sealedKeyMax),
		checkBytes("the keyset", c.GetKeyset(), keysetMax),
		checkHash("the unlock recipient", c.GetUnlockRecipient(), true),
		warden.CheckText("the unlock key's ID", c.GetUnlockKeyId(), warden.NameMax))
}

// checkAutoUnlock makes sure that every manager notices a change of the setting, and replaces the
// keys that its unlock program could reach when the setting is withdrawn.
func checkAutoUnlock(old, next *api.Cluster) error {
	switch {
	case next.GetApplyVersion() < warden.AutoUnlockVersion:
		return nil
	case next.GetAutoUnlock() && !next.GetAutolock():
		return invalid("automatic unlock needs autolock")
	case old == nil || old.GetAutoUnlock() == next.GetAutoUnlock():
		return nil
	case next.GetLockGeneration() == old.GetLockGeneration():
		return invalid("allowing or forbidding automatic unlock needs a new lock generation")
	case old.GetAutoUnlock() && next.GetAutolock() && next.GetDekGeneration() == old.GetDekGeneration():
		return invalid("forbidding automatic unlock needs a new DEK generation")
	}
	return nil
}

// checkBackupRecipients bounds the recipients. Package control parses their keys, because a rule
// must not change with the version of a library.
func checkBackupRecipients(c *api.Cluster) error {
	if c.GetApplyVersion() < warden.BackupVersion {
		return nil
	}
	all := c.GetBackupRecipients()
	if len(all) > warden.BackupRecipientsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "a cluster can have at most %d backup recipients", warden.BackupRecipientsMax)
	}
	for i, r := range all {
		same := func(other *api.BackupRecipient) bool {
			sameName := r.GetName() != "" && other.GetName() == r.GetName()
			return other.GetId() == r.GetId() || sameName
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

// checkRoot allows the root certificate to change only through a rotation that nodes can follow. It
// also prevents a retired root from being trusted again.
func checkRoot(old, next *api.Cluster) error {
	roots, rotation := next.GetOldRoots(), next.GetRootRotation()
	switch issuers := len(next.GetDistrustedIssuers()); {
	case len(roots) > warden.HandoversMax:
		return invalid("it has %d old roots; the limit is %d", len(roots), warden.HandoversMax)
	case len(next.GetDistrustedKeys())%hashBytes != 0 || len(next.GetDistrustedKeys()) > issuers || int64(rotation.GetLeavingIssuers())*hashBytes > int64(issuers):
		return invalid("it refers to more distrusted issuers than its list contains")
	}
	for _, o := range roots {
		for _, der := range [][]byte{o.GetCert(), o.GetIssuingCert(), o.GetHandover()} {
			if err := checkBytes("a certificate of an old root", der, warden.CertBytesMax); err != nil {
				return err
			}
		}
		isCurrent := bytes.Equal(o.GetCert(), next.GetRootCert())
		outlivesRotation := o.GetLeftNs() == 0 && !rotation.UnderWay()
		if isCurrent || outlivesRotation {
			return invalid("an old root is trusted only until its rotation ends")
		}
		for _, was := range old.GetOldRoots() {
			if was.GetLeftNs() != 0 && o.GetLeftNs() == 0 && bytes.Equal(was.GetCert(), o.GetCert()) {
				return invalid("a retired root cannot be trusted again")
			}
		}
	}
	if bytes.Equal(old.GetRootCert(), next.GetRootCert()) {
		return nil
	}
	hasNewIssuer := next.GetIssuingGeneration() != old.GetIssuingGeneration()
	rotatesToIssuer := rotation.GetGeneration() == next.GetIssuingGeneration()
	if !trustsLast(roots, old.GetRootCert()) || !hasNewIssuer || !rotatesToIssuer {
		return invalid("the root certificate changes only by a rotation, with a new issuing CA")
	}
	return nil
}

// trustsLast reports whether cert is the last of the old roots, and is still trusted.
func trustsLast(roots []*api.OldRoot, cert []byte) bool {
	if len(roots) == 0 {
		return false
	}
	last := roots[len(roots)-1]
	return bytes.Equal(last.GetCert(), cert) && last.GetLeftNs() == 0
}

// checkAPICA bounds the API CA in the cluster's record.
func checkAPICA(next *api.Cluster) error {
	cert, key := len(next.GetApiCaCert()), len(next.GetSealedApiCaKey())
	switch {
	case next.GetApplyVersion() < warden.DockerTLSVersion:
		return nil
	case cert > warden.CertBytesMax || key > sealedKeyMax:
		return invalid("the API CA is too long")
	case (cert == 0) != (key == 0):
		return invalid("the API CA needs both its certificate and its sealed key")
	}
	return nil
}

// checkWorkloadCA checks the settings and the CA for the identities of tasks.
func checkWorkloadCA(next *api.Cluster) error {
	const textMax = 255
	w, ttl := next.GetWorkloadCa(), time.Duration(next.GetIdentityTtlNs())
	announced, r := len(w.GetNextCert()) > 0, w.GetRotation()
	switch {
	case next.GetApplyVersion() < warden.IdentityVersion:
		return nil
	case ttl < 0 || ttl > warden.IdentityTTLMax:
		return invalid("the lifetime of SVIDs is out of range")
	case len(next.GetTrustDomain()) > textMax:
		return invalid("the trust domain is too long")
	case next.GetApplyVersion() >= warden.AudiencesVersion && !next.HasValidTokenSettings(sealedKeyMax):
		return invalid("the issuer of tokens is too long, or their keys do not match the workload CAs")
	case w == nil:
		return nil
	case len(w.Cert) == 0 || len(w.SealedKey) == 0 || announced != (len(w.SealedNextKey) > 0):
		return invalid("a workload CA needs both its certificate and its sealed key")
	case (r != nil) != (announced || len(w.OldCerts) > 0):
		return invalid("the trust bundle must have several CAs during a rotation, and otherwise one")
	case r.GetOverlapNs() < 0 || r.GetOverlapNs() > int64(warden.IdentityOverlapMax):
		return invalid("the overlap of the rotation is out of range")
	case len(w.OldCerts) >= warden.IdentityBundleMax || len(w.Externals) > warden.ExternalsMax || max(len(w.SealedKey), len(w.SealedNextKey)) > sealedKeyMax:
		return invalid("the record of the workload CA is too large")
	}
	for _, der := range append([][]byte{w.Cert, w.NextCert}, w.OldCerts...) {
		if len(der) > warden.CertBytesMax {
			return invalid("the certificate of a workload CA is too long")
		}
	}
	return warden.CheckText("the reason of the rotation", r.GetReason(), 2*textMax)
}

// checkAuditKey checks the audit key and the epoch in the cluster's record. Keys are only appended,
// so an auditor always finds an earlier key again, and a replaced key never returns. old is nil for
// a new cluster.
func checkAuditKey(old, next *api.Cluster) error {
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
