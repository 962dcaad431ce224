package clusterkeys

import (
	"context"
	"crypto/x509"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
)

// ReplaceRestored replaces the keys in the record c of a backup, which the lost managers and the
// readers of the backup know: the keyset, the audit key, the API CA and the issuing CA. The next
// leader seals the secrets under the new keyset. c.Restore must be set.
//
// If the root key is not at hand, the issuing CA stays, c.IssuingExposed is set, and kept says why.
// The returned authority is the issuing CA that c has afterwards.
func ReplaceRestored(ctx context.Context, c *api.Cluster, now time.Time) (_ *ca.Authority, kept, err error) {
	const op = "replacing the keys of the backup"
	issuing, err := x509.ParseCertificate(c.IssuingCert)
	if err != nil {
		return nil, nil, warden.Recode(warden.CodeCorrupt, op, err)
	}
	c.Restore.IssuerSums = append(c.Restore.IssuerSums, sum(issuing.Raw), sum(issuing.RawSubjectPublicKeyInfo))
	c.RecoveredGeneration, c.SealedNextKey, c.IssuingCsr = c.IssuingGeneration, nil, nil
	if err := nextKeyset(c); err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	if err := NextEpoch(c); err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	kept = nextIssuing(ctx, c, now)
	c.IssuingExposed = kept != nil
	authority, err := new(Keys).Authority(c)
	return authority, kept, err
}
