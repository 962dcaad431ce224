// Package sealedkeys lists and opens the keys that the keyset seals in a cluster's record. It needs
// no raft and no HSM, so wardenctl can check a backup on every system. Package clusterkeys creates
// and replaces the keys.
package sealedkeys

import (
	"crypto"
	"crypto/x509"
	"fmt"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/identity"
	"warden/internal/keys/fingerprint"
	"warden/secrets"
	"warden/store/state"
)

// The purposes that bind each sealed key to its use. See secrets.Keyset.Seal.
const (
	PurposeRoot    = "root-ca-key"
	PurposeIssuing = "issuing-ca-key"
	PurposeNext    = "next-issuing-ca-key"
	PurposeKMS     = "root-ca-kms"
	PurposeAudit   = "audit-key"
	PurposeAPI     = "api-ca-key"
)

// Field is a field of the cluster's record that the keyset seals. The field may be empty.
type Field struct {
	Sealed  *[]byte
	Purpose string
}

// Fields returns all sealed fields of the record.
func Fields(c *api.Cluster) []Field {
	keys := []Field{{&c.SealedRootKey, PurposeRoot}, {&c.SealedIssuingKey, PurposeIssuing}, {&c.SealedNextKey, PurposeNext},
		{&c.SealedRootKms, PurposeKMS}, {&c.SealedAuditKey, PurposeAudit}, {&c.SealedApiCaKey, PurposeAPI}}
	if w := c.WorkloadCa; w != nil {
		keys = append(keys, Field{&w.SealedKey, identity.KeyPurpose}, Field{&w.SealedNextKey, identity.KeyPurpose},
			Field{&w.SealedTokenKey, identity.TokenKeyPurpose}, Field{&w.SealedNextTokenKey, identity.TokenKeyPurpose})
	}
	if r := c.CompanyCa.GetRequest(); r != nil {
		keys = append(keys, Field{&r.SealedKey, identity.CompanyKeyPurpose})
	}
	for _, issuer := range c.CompanyCa.GetIssuers() {
		keys = append(keys, Field{&issuer.SealedKey, identity.CompanyKeyPurpose})
	}
	return keys
}

// Open returns the keyset and the issuing CA of the record. Errors: CodeUnavailable if c is nil.
func Open(c *api.Cluster) (*secrets.Keyset, *ca.Authority, error) {
	const op = "opening the issuing CA"
	if c == nil {
		return nil, nil, warden.Errorf(warden.CodeUnavailable, op, "the replica has no cluster record yet")
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	key, err := OpenKey(ks, c.Id, c.SealedIssuingKey, PurposeIssuing)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	au, err := ca.New(c.Id, c.RootCert, c.IssuingCert, key)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	return ks, au, nil
}

// SealKey seals a private key.
func SealKey(ks *secrets.Keyset, clusterID string, key crypto.Signer, purpose string) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	defer clear(der)
	return ks.Seal(der, clusterID, purpose)
}

// OpenKey opens a sealed private key.
func OpenKey(ks *secrets.Keyset, clusterID string, sealed []byte, purpose string) (crypto.Signer, error) {
	der, err := ks.Open(sealed, clusterID, purpose)
	if err != nil {
		return nil, err
	}
	defer clear(der)
	return ca.ParseRootKey(der)
}

// Check returns nil if every key of the cluster, every version of a secret and every fingerprint
// opens, and if the issuing CA belongs to its key, to the root and to the cluster. It reads no
// clock and asks no HSM.
func Check(v *state.View) error {
	c := v.Cluster()
	ks, _, err := Open(c)
	if err != nil {
		return err
	}
	for _, k := range Fields(c) {
		if len(*k.Sealed) == 0 {
			continue
		}
		key, err := ks.Open(*k.Sealed, c.Id, k.Purpose)
		if err != nil {
			return warden.Wrap("opening the "+k.Purpose, err)
		}
		clear(key)
	}
	for _, s := range v.Secrets() {
		// A secret has no version until its job has made the first one.
		if s.CurrentVersion != 0 && v.SecretVersion(s.Id, s.CurrentVersion) == nil {
			return warden.Errorf(warden.CodeCorrupt, "", "version %d of secret %q is missing", s.CurrentVersion, warden.Clip(s.Name))
		}
		for _, sv := range v.SecretVersions(s.Id) {
			value, err := secrets.OpenVersion(ks, c.Id, s.Id, sv.Version, sv.Ciphertext, sv.WrappedKey)
			if err != nil {
				return warden.Wrap(fmt.Sprintf("version %d of secret %q does not open", sv.Version, warden.Clip(s.Name)), err)
			}
			value.Wipe()
		}
	}
	for _, e := range v.Exposures() {
		if e.Fingerprint == nil {
			continue
		}
		digests, err := fingerprint.Open(ks, c.Id, e)
		if err != nil {
			return err
		}
		clear(digests)
	}
	return nil
}
