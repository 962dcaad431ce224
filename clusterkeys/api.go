package clusterkeys

import (
	"crypto"
	"crypto/x509"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
)

// APICA returns the certificate and the key of the CA that signs for Docker's port. Errors:
// CodeUnavailable if the record has no such CA.
func APICA(c *api.Cluster) (*x509.Certificate, crypto.Signer, error) {
	const op = "opening the API CA"
	if len(c.GetSealedApiCaKey()) == 0 {
		return nil, nil, warden.Errorf(warden.CodeUnavailable, op, "the cluster gets its API CA when all managers are upgraded")
	}
	cert, err := x509.ParseCertificate(c.ApiCaCert)
	if err != nil {
		return nil, nil, warden.Recode(warden.CodeCorrupt, op, err)
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	der, err := ks.Open(c.SealedApiCaKey, c.Id, sealedkeys.PurposeAPI)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	defer clear(der)
	key, err := ca.ParseKey(der)
	return cert, key, warden.Wrap(op, err)
}

// nextAPICA gives c a new API CA, whose key is sealed with c's keyset.
func nextAPICA(c *api.Cluster) error {
	const op = "making a new API CA"
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return warden.Wrap(op, err)
	}
	cert, key, err := ca.NewAPICA(c.Id)
	if err != nil {
		return err
	}
	der, err := ca.MarshalKey(key)
	if err != nil {
		return warden.Wrap(op, err)
	}
	defer clear(der)
	c.ApiCaCert = cert
	c.SealedApiCaKey, err = ks.Seal(der, c.Id, sealedkeys.PurposeAPI)
	return warden.Wrap(op, err)
}
