package clusterkeys

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/secrets"
)

// issuersMax is how many issuing CAs may be distrusted before a plain rotation is refused: the store takes more, for evictions of managers and new roots.
const issuersMax = 768

// NextIssuing puts a new issuing CA into the record. Errors: CodeUnsupported where the root key is not at hand; CodeTooLarge
// where so many issuing CAs are distrusted that only the eviction of a manager may add another.
func (k *Keys) NextIssuing(ctx context.Context, c *api.Cluster) error {
	const op = "rotating the issuing CA"
	if err := roomForIssuer(c); err != nil {
		return warden.Wrap(op, err)
	}
	err := nextIssuing(ctx, c, time.Now())
	if warden.CodeOf(err) == warden.CodeUnsupported && c.RootPlace != api.RootPlace_ROOT_PLACE_HSM {
		err = warden.Hint(err, c.HowToRotateIssuing())
	}
	return warden.Wrap(op, err)
}

func roomForIssuer(c *api.Cluster) error {
	if n := len(c.DistrustedIssuers) / sha256.Size; n >= issuersMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "%d issuing CAs are distrusted already; the rest of the list is reserved for evictions of managers", n),
			"a root with a new key empties the list: see `wardenctl swarm ca --help`")
	}
	return nil
}

// nextIssuing makes a new generation of the issuing CA. After an error the record is as before.
func nextIssuing(ctx context.Context, c *api.Cluster, now time.Time) error {
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return err
	}
	signer, err := rootKey(ctx, c)
	if err != nil {
		return err
	}
	issuing, key, err := ca.NewIssuing(c.RootCert, signer, c.Id, c.IssuingGeneration+1, now)
	if err != nil {
		return notAtHand(err)
	}
	sealed, err := sealKey(ks, c.Id, key, purposeIssuing)
	if err != nil {
		return err
	}
	if err := distrustIssuing(c, now); err != nil {
		return err
	}
	c.IssuingCert, c.SealedIssuingKey = issuing, sealed
	return nil
}

// distrustIssuing ends the generation of the present issuing CA: its leaves pass only where a record vouches for their key.
func distrustIssuing(c *api.Cluster, now time.Time) error {
	if c.ApplyVersion >= warden.RootsVersion {
		cert, err := x509.ParseCertificate(c.IssuingCert)
		if err != nil {
			return err
		}
		old, err := IssuedAs(c.IssuingCert, c.IssuingGeneration)
		if err != nil {
			return err
		}
		old.RevokedNs = now.UnixNano()
		c.OldIssuers = Remember(c.OldIssuers, old, now)
		c.DistrustedKeys = append(c.DistrustedKeys, sum(cert.RawSubjectPublicKeyInfo)...)
	}
	c.DistrustedIssuers = append(c.DistrustedIssuers, sum(c.IssuingCert)...)
	c.IssuingExposed, c.CrossCert, c.CrossCrl = false, nil, nil
	c.IssuingGeneration++
	return nil
}

// RequestIssuing puts the key of the next issuing CA into the record, with its CSR. A key that waits there already stays: its CSR may be on the way.
func (k *Keys) RequestIssuing(c *api.Cluster) (changed bool, err error) {
	if len(c.SealedNextKey) > 0 {
		return false, nil
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return false, err
	}
	key, err := ca.NewKey()
	if err != nil {
		return false, err
	}
	if c.IssuingCsr, err = ca.IssuingCSR(c.Id, c.IssuingGeneration+1, key, time.Now()); err != nil {
		return false, err
	}
	c.SealedNextKey, err = sealKey(ks, c.Id, key, purposeNext)
	return true, err
}
