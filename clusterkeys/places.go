package clusterkeys

import (
	"bytes"
	"context"
	"crypto"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/ca/hsm"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
)

// CA is a root with an issuing CA that has passed all checks, but is not stored in a record yet.
type CA struct {
	place         api.RootPlace
	root, issuing []byte
	rootKey       crypto.Signer // set if the root key is in the state or in an HSM
	uri           string        // set if the root key is in an HSM
	issuingKey    crypto.Signer
	crl           []byte // optional revocation list of a new cluster's offline root
}

// FirstCA returns the ID and the CA of a new cluster. Errors: those of ca.CheckIssuing;
// CodeUnsupported if an HSM does not answer.
func FirstCA(ctx context.Context, r *api.InitRequest, now time.Time) (clusterID string, first *CA, err error) {
	if len(r.RootCert) == 0 {
		ask := &api.RotateCARequest{}
		if r.RootKms != "" {
			ask.Place, ask.Data = api.RootPlace_ROOT_PLACE_HSM, []byte(r.RootKms)
		}
		clusterID = warden.NewID()
		first, err = newCA(ctx, clusterID, 1, ask, now)
		return clusterID, first, err
	}
	if r.RootKms != "" {
		return "", nil, warden.Errorf(warden.CodeInvalid, "", "the root key cannot be both offline and in an HSM")
	}
	root, err := ca.ParseRoot(r.RootCert, now)
	if err != nil {
		return "", nil, err
	}
	clusterID, err = ca.ClusterOf(root)
	if err != nil {
		return "", nil, err
	}
	first = &CA{place: api.RootPlace_ROOT_PLACE_FILE, root: r.RootCert, issuing: r.IssuingCert, crl: r.RootCrl}
	first.issuingKey, err = ca.ParseKey(r.IssuingKey)
	if err != nil {
		return "", nil, err
	}
	return clusterID, first, first.check(clusterID, now)
}

// newCA creates the CA for a request that keeps the root key in the state or in an HSM.
func newCA(ctx context.Context, clusterID string, generation uint64, r *api.RotateCARequest, now time.Time) (a *CA, err error) {
	a = &CA{place: r.Place, root: r.RootCert}
	if len(a.root) > 0 {
		if _, err := ca.ParseRoot(a.root, now); err != nil {
			return nil, err
		}
	}
	switch {
	case len(r.IssuingCert)+len(r.CrossCert) > 0:
		err = warden.Errorf(warden.CodeInvalid, "", "a cluster that has the root key at hand makes its issuing CA itself")
	case r.Place == api.RootPlace_ROOT_PLACE_HSM:
		open := hsm.Ensure
		if len(a.root) > 0 {
			open = hsm.Open
		}
		a.uri = string(r.Data)
		a.rootKey, err = open(ctx, a.uri)
	case len(a.root)+len(r.Data) > 0:
		a.rootKey, err = ca.ParseRootKey(r.Data)
	default:
		a.rootKey, err = ca.NewKey()
	}
	if err == nil && len(a.root) == 0 {
		a.root, err = ca.SignRoot(clusterID, a.rootKey, now)
	}
	if err == nil {
		a.issuing, a.issuingKey, err = ca.NewIssuing(a.root, a.rootKey, clusterID, generation, now)
	}
	if err != nil {
		return nil, notAtHand(err)
	}
	return a, a.check(clusterID, now)
}

// signedCA returns the CA for a request whose root key is outside the cluster. It pairs the
// request's certificates with the pending key from RequestIssuing, and removes that key from the
// record.
func signedCA(c *api.Cluster, ks *secrets.Keyset, r *api.RotateCARequest, now time.Time) (a *CA, err error) {
	if len(c.SealedNextKey) == 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "no CSR waits for a certificate: each serves once, and the removal of a manager ends it"),
			"have the output of `wardenctl swarm ca csr` signed")
	}
	a = &CA{place: r.Place, root: r.RootCert, issuing: r.IssuingCert}
	a.issuingKey, err = sealedkeys.OpenKey(ks, c.Id, c.SealedNextKey, sealedkeys.PurposeNext)
	if err != nil {
		return nil, err
	}
	c.SealedNextKey, c.IssuingCsr = nil, nil
	return a, a.check(c.Id, now)
}

func (a *CA) check(clusterID string, now time.Time) error {
	return ca.CheckIssuing(clusterID, a.root, a.issuing, a.issuingKey, now)
}

// put stores the CA in the record c, and seals its keys under ks.
func (a *CA) put(c *api.Cluster, ks *secrets.Keyset) (err error) {
	if !bytes.Equal(c.RootCert, a.root) {
		c.RootChain, c.RootCrl = nil, nil
	}
	if a.place != api.RootPlace_ROOT_PLACE_FILE {
		c.RootCrl = nil
	}
	c.RootCert, c.IssuingCert, c.RootPlace = a.root, a.issuing, a.place
	c.SealedRootKey, c.SealedRootKms, c.RootKms = nil, nil, ""
	switch a.place {
	case api.RootPlace_ROOT_PLACE_STATE:
		c.SealedRootKey, err = sealedkeys.SealKey(ks, c.Id, a.rootKey, sealedkeys.PurposeRoot)
	case api.RootPlace_ROOT_PLACE_HSM:
		c.RootKms = hsm.Redact(a.uri)
		c.SealedRootKms, err = ks.Seal([]byte(a.uri), c.Id, sealedkeys.PurposeKMS)
	}
	if err == nil {
		c.SealedIssuingKey, err = sealedkeys.SealKey(ks, c.Id, a.issuingKey, sealedkeys.PurposeIssuing)
	}
	return err
}

// rootKey returns the key of the record's root. Errors: CodeUnsupported if the key is not
// available; the other errors of hsm.Open.
func rootKey(ctx context.Context, c *api.Cluster) (crypto.Signer, error) {
	if len(c.GetSealedRootKey())+len(c.GetSealedRootKms()) == 0 {
		return nil, warden.Errorf(warden.CodeUnsupported, "", "the cluster does not have the root key")
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, err
	}
	if len(c.SealedRootKey) > 0 {
		return sealedkeys.OpenKey(ks, c.Id, c.SealedRootKey, sealedkeys.PurposeRoot)
	}
	uri, err := ks.Open(c.SealedRootKms, c.Id, sealedkeys.PurposeKMS)
	if err != nil {
		return nil, err
	}
	key, err := hsm.Open(ctx, string(uri))
	return key, notAtHand(err)
}

// notAtHand changes the code for an unresponsive HSM from CodeUnavailable to CodeUnsupported.
// Callers would take CodeUnavailable to mean that a change may have been made, and would retry.
func notAtHand(err error) error {
	if warden.CodeOf(err) == warden.CodeUnavailable {
		return warden.Recode(warden.CodeUnsupported, "", err)
	}
	return err
}
