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

// RevocationList signs the list of the certificates that programs outside the cluster must not accept any more, though they have not expired. The issuing CA's list has
// those of removed nodes. The root's has the issuing CAs before the present one, and with each of them all that it signed.
// The list of an offline root is the stored one, also if it has expired: without a list, some
// programs accept every certificate. Errors: CodeUnavailable where there is no cluster record yet;
// CodeUnsupported where the root key is not at hand and no list is stored.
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

// IssuedAs returns what a record keeps of a certificate, which the issuing CA of the generation signed, or is itself. Errors: those of crypto/x509.
func IssuedAs(der []byte, generation uint64) (*api.IssuedCertificate, error) {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return &api.IssuedCertificate{Serial: c.SerialNumber.FillBytes(make([]byte, max(ca.SerialBytes, len(c.SerialNumber.Bytes())))), NotAfterNs: warden.Nanos(c.NotAfter), Generation: generation}, nil
}

// Remember adds a certificate to those that can be revoked, without any that has expired.
func Remember(all []*api.IssuedCertificate, next *api.IssuedCertificate, now time.Time) []*api.IssuedCertificate {
	return append(slices.DeleteFunc(all, func(c *api.IssuedCertificate) bool { return c.NotAfterNs < now.UnixNano() }), next)
}

// appendRevoked adds those of the certificates that count. at is when they were revoked, where they do not say so themselves.
func appendRevoked(to []ca.Revoked, all []*api.IssuedCertificate, at int64, counts func(*api.IssuedCertificate) bool) []ca.Revoked {
	for _, i := range all {
		if counts(i) {
			to = append(to, ca.Revoked{Serial: i.Serial, At: time.Unix(0, max(at, i.RevokedNs))})
		}
	}
	return to
}
