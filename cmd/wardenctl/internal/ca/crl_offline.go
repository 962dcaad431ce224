package ca

import (
	"context"
	"crypto"
	"crypto/x509"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/cmd/wardenctl/internal/cli"
)

// checkRootKey refuses a key from the file at path that is not the key of the cluster's root.
func checkRootKey(now *api.Cluster, key crypto.Signer, path string) error {
	if root, err := x509.ParseCertificate(now.GetRootCert()); err == nil && !ca.SameKey(root.PublicKey, key.Public()) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the key in %s is not that of the cluster's root", path),
			"the right file has the certificate that `wardenctl swarm ca` prints")
	}
	return nil
}

// signRootList returns the revocation list of the cluster's root. With replacing, the list also
// revokes the present issuing CA.
func signRootList(now *api.Cluster, key crypto.Signer, replacing bool) ([]byte, error) {
	var revoked []ca.Revoked
	for _, old := range now.GetOldIssuers() {
		revoked = append(revoked, ca.Revoked{Serial: old.GetSerial(), At: time.Unix(0, old.GetRevokedNs())})
	}
	if replacing {
		issuing, err := x509.ParseCertificate(now.GetIssuingCert())
		if err != nil {
			return nil, warden.Recode(warden.CodeCorrupt, "reading the issuing CA", err)
		}
		revoked = append(revoked, ca.Revoked{Serial: issuing.SerialNumber.Bytes(), At: time.Now()})
	}
	return ca.NewStoredCRL(now.GetRootCert(), key, revoked, time.Now())
}

// renewRootList signs the list of an offline root with the key from the file at path, and gives the
// list to the cluster.
func renewRootList(ctx context.Context, d *cli.Daemon, key crypto.Signer, path string) error {
	now, err := d.Cluster(ctx)
	if err != nil {
		return err
	}
	if now.GetRootPlace() != api.RootPlace_ROOT_PLACE_FILE {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "signing the revocation list of the root CA", "the root key is %s, not offline",
			now.RootKeyPlace()), "leave out --root-in")
	}
	if err := checkRootKey(now, key, path); err != nil {
		return err
	}
	list, err := signRootList(now, key, false)
	if err != nil {
		return err
	}
	_, err = d.Control.RotateCA(ctx, &api.RotateCARequest{Place: now.GetRootPlace(), RootCert: now.GetRootCert(), RootCrl: list})
	return err
}

// noteRootList warns if the list of an offline root has to be signed again. If this command has
// signed a good list, noteRootList says when that list expires.
func noteRootList(c *cli.Run, now *api.Cluster, signed bool) {
	if now.GetRootPlace() != api.RootPlace_ROOT_PLACE_FILE {
		return
	}
	switch trouble := now.RootCRLTrouble(time.Now()); {
	case trouble != "":
		c.Warn("%s", trouble)
	case signed:
		noteListEnd(c, now.GetRootCrl())
	}
}

func noteListEnd(c *cli.Run, der []byte) {
	c.Note("the revocation list of the root CA is %s", listEnd(der))
}

// listEnd says how long the list of an offline root is good, and how to renew it.
func listEnd(der []byte) string {
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return "missing: " + api.HowToSignRootCRL
	}
	return "good until " + warden.FormatTime(list.NextUpdate) + "; to renew it, " + api.HowToSignRootCRL
}
