package clusterkeys

import (
	"context"
	"crypto/x509"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
)

const (
	// issuersMax is the number of distrusted issuing CAs at which ordinary rotations are refused.
	issuersMax = api.DistrustedOrdinaryMax
	// evictedIssuersMax is the number at which even an eviction or a restore keeps the issuing CA.
	// The store allows 1,024. The last places are for new roots, because only those empty the list.
	evictedIssuersMax = 1024 - warden.HandoversMax
)

// NextIssuing puts a new issuing CA into the record. Errors: CodeUnsupported if the root key is not
// available; CodeTooLarge if issuersMax issuing CAs are already distrusted.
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
	if n := c.Distrusted(); n >= issuersMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "%d issuing CAs are distrusted already; the rest of the list is reserved for evictions of managers", n),
			api.HowToEmptyDistrusted)
	}
	return nil
}

// nextIssuing creates the next generation of the issuing CA. On error the record is unchanged.
func nextIssuing(ctx context.Context, c *api.Cluster, now time.Time) error {
	if c.Distrusted() >= evictedIssuersMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "the list of distrusted issuing CAs is full"), api.HowToEmptyDistrusted)
	}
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
	sealed, err := sealedkeys.SealKey(ks, c.Id, key, sealedkeys.PurposeIssuing)
	if err != nil {
		return err
	}
	if err := distrustIssuing(c, now); err != nil {
		return err
	}
	c.IssuingCert, c.SealedIssuingKey = issuing, sealed
	return nil
}

// distrustIssuing distrusts the current issuing CA and advances the generation. From then on, a
// leaf from that CA is accepted only if the node's record holds its key.
func distrustIssuing(c *api.Cluster, now time.Time) error {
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
	c.DistrustedIssuers = append(c.DistrustedIssuers, sum(c.IssuingCert)...)
	c.IssuingExposed, c.CrossCert, c.CrossCrl = false, nil, nil
	c.IssuingGeneration++
	return nil
}

// RequestIssuing puts a key for the next issuing CA into the record, together with its CSR. If the
// record already has a pending key, it keeps that key, because an operator may be having its CSR
// signed.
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
	c.IssuingCsr, err = ca.IssuingCSR(c.Id, c.IssuingGeneration+1, key, time.Now())
	if err != nil {
		return false, err
	}
	c.SealedNextKey, err = sealedkeys.SealKey(ks, c.Id, key, sealedkeys.PurposeNext)
	return true, err
}
