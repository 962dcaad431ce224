package api

import (
	"bytes"
	"crypto/x509"
	"math/big"
	"time"

	"warden"
)

// HowToSignRootCRL names the command that signs the revocation list of an offline root.
const HowToSignRootCRL = "run `wardenctl swarm ca crl --root-in FILE`"

// rootCRLWarning is how long before an offline root's revocation list expires the operator gets a
// warning.
const rootCRLWarning = 30 * 24 * time.Hour

// Amends reports whether the request keeps the cluster's root and issuing CA. Such a request can
// only update the root's revocation list or the CAs above the root.
func (r *RotateCARequest) Amends(c *Cluster) bool {
	listOnly := r.GetPlace() == RootPlace_ROOT_PLACE_FILE && len(r.GetIssuingCert()) == 0 && len(r.GetRootCrl()) > 0
	return bytes.Equal(r.GetRootCert(), c.GetRootCert()) && (listOnly || bytes.Equal(r.GetIssuingCert(), c.GetIssuingCert()))
}

// RootCRLTrouble returns a message that says why the stored revocation list of an offline root must
// be signed again, and how to sign it. It returns "" if the list is complete and valid for 30 more
// days, or if the root is not offline.
func (c *Cluster) RootCRLTrouble(now time.Time) string {
	if c.GetRootPlace() != RootPlace_ROOT_PLACE_FILE {
		return ""
	}
	var trouble string
	switch list, err := x509.ParseRevocationList(c.GetRootCrl()); {
	case err != nil:
		return "the root CA has signed no revocation list: if programs outside the cluster check the lists, " + HowToSignRootCRL
	case !RevokesAll(list, c.GetOldIssuers(), now):
		trouble = "lacks an issuing CA that was replaced, so programs outside the cluster may accept a removed manager"
	case now.Before(list.ThisUpdate):
		trouble = "is not valid before " + warden.FormatTime(list.ThisUpdate) + ", so programs that check it refuse all nodes"
	case now.After(list.NextUpdate):
		trouble = "expired at " + warden.FormatTime(list.NextUpdate) + ", so programs that check it refuse all nodes"
	case list.NextUpdate.Sub(now) < rootCRLWarning:
		trouble = "expires at " + warden.FormatTime(list.NextUpdate) + ", and programs that check it will then refuse all nodes"
	default:
		return ""
	}
	return "the revocation list of the root CA " + trouble + ": " + HowToSignRootCRL
}

// RevokesAll reports whether the list revokes every unexpired certificate in certs.
func RevokesAll(list *x509.RevocationList, certs []*IssuedCertificate, now time.Time) bool {
	named := map[string]bool{}
	for _, e := range list.RevokedCertificateEntries {
		named[e.SerialNumber.String()] = true
	}
	for _, c := range certs {
		if c.GetNotAfterNs() >= now.UnixNano() && !named[new(big.Int).SetBytes(c.GetSerial()).String()] {
			return false
		}
	}
	return true
}
