package clusterkeys

import (
	"cmp"
	"context"
	"crypto/x509"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
)

// RevocationList returns the signed list of unexpired certificates that programs outside the
// cluster must refuse. The issuing CA's list has the leaves of removed nodes. If root is set, the
// result is the root's list instead. That list has the replaced issuing CAs, and thereby revokes
// all leaves that they signed.
//
// For an offline root it returns the stored list, even an expired one, because some programs accept
// every certificate if they have no list.
//
// Errors: CodeUnavailable if there is no cluster record yet; CodeUnsupported if the root key is not
// available and no list is stored.
func (k *Keys) RevocationList(ctx context.Context, root bool) (der []byte, err error) {
	v, now := k.cfg.Store.View(), time.Now()
	c := v.Cluster()
	if !root {
		authority, err := k.Authority(c)
		if err != nil {
			return nil, err
		}
		var revoked []ca.Revoked
		for _, t := range v.Tombstones() {
			revoked = appendRevoked(revoked, t.Issued, t.RemovedNs, func(i *api.IssuedCertificate) bool {
				return i.Generation == c.IssuingGeneration && i.NotAfterNs >= now.UnixNano()
			})
		}
		return authority.CRL(revoked, now)
	}
	const op = "signing the revocation list of the root CA"
	if c.GetRootPlace() == api.RootPlace_ROOT_PLACE_FILE {
		if len(c.RootCrl) == 0 {
			return nil, warden.Hint(warden.Errorf(warden.CodeUnsupported, op, "the root key is offline, and has not signed a list yet"), api.HowToSignRootCRL)
		}
		return c.RootCrl, nil
	}
	key, err := rootKey(ctx, c)
	if err != nil {
		return nil, warden.Hint(warden.Wrap(op, err), cmp.Or(warden.HintOf(err), "sign the list where that key is"))
	}
	return ca.NewCRL(c.RootCert, key, revokedIssuers(c.OldIssuers, now), now)
}

// revokedIssuers returns the entries of a root's list for the issuing CAs that it has replaced.
func revokedIssuers(replaced []*api.IssuedCertificate, now time.Time) []ca.Revoked {
	return appendRevoked(nil, replaced, 0, func(i *api.IssuedCertificate) bool { return i.NotAfterNs >= now.UnixNano() })
}

// IssuedAs returns the data that a record stores about a certificate so that it can be revoked.
// generation is that of the issuing CA which signed the certificate, or, for an issuing CA, its
// own. Errors: those of crypto/x509.
func IssuedAs(der []byte, generation uint64) (*api.IssuedCertificate, error) {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return &api.IssuedCertificate{Serial: c.SerialNumber.FillBytes(make([]byte, max(ca.SerialBytes, len(c.SerialNumber.Bytes())))), NotAfterNs: warden.Nanos(c.NotAfter), Generation: generation}, nil
}

// Remember appends next to a list of revocable certificates, and drops the expired ones.
func Remember(all []*api.IssuedCertificate, next *api.IssuedCertificate, now time.Time) []*api.IssuedCertificate {
	return append(slices.DeleteFunc(all, func(c *api.IssuedCertificate) bool { return c.NotAfterNs < now.UnixNano() }), next)
}

// appendRevoked appends an entry for each certificate for which counts returns true. at is the
// revocation time, in Unix nanoseconds, for certificates that do not record one.
func appendRevoked(to []ca.Revoked, all []*api.IssuedCertificate, at int64, counts func(*api.IssuedCertificate) bool) []ca.Revoked {
	for _, i := range all {
		if counts(i) {
			to = append(to, ca.Revoked{Serial: i.Serial, At: time.Unix(0, max(at, i.RevokedNs))})
		}
	}
	return to
}
