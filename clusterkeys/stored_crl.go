package clusterkeys

import (
	"crypto/x509"
	"time"

	"warden"
	"warden/api"
)

// storedListMax limits the size of a revocation list in the record. It leaves room for all
// distrusted issuers.
const storedListMax = 64 << 10

// keepRootList stores in the record the list that wardenctl has signed with an offline root key. It
// does nothing if der is empty. Errors: those of checkList.
func keepRootList(c *api.Cluster, der []byte, now time.Time) error {
	if len(der) == 0 {
		return nil
	}
	if c.RootPlace != api.RootPlace_ROOT_PLACE_FILE {
		return warden.Errorf(warden.CodeInvalid, "storing the revocation list of the root CA", "the root key is %s, not offline", c.RootKeyPlace())
	}
	c.RootCrl = der
	return checkList(c.RootCert, der, c.OldIssuers, now)
}

// keepCrossList is like keepRootList, but stores the final list of the root that is being replaced.
func keepCrossList(c *api.Cluster, der []byte, replaced []*api.IssuedCertificate, now time.Time) error {
	if len(der) == 0 {
		return nil
	}
	c.CrossCrl = der
	return checkList(c.RootCert, der, replaced, now)
}

// checkList returns nil if the root has signed the list, the list is valid, and it revokes all
// replaced issuing CAs. Errors: CodeInvalid, CodeTooLarge, CodeClock; CodeConflict if the list
// lacks a replaced CA.
func checkList(rootDER, der []byte, replaced []*api.IssuedCertificate, now time.Time) error {
	const op = "checking the revocation list of the root CA"
	if len(der) > storedListMax {
		return warden.Errorf(warden.CodeTooLarge, op, "it has %d bytes; the limit is %d", len(der), storedListMax)
	}
	root, err := x509.ParseCertificate(rootDER)
	if err != nil {
		return warden.Recode(warden.CodeInvalid, op, err)
	}
	list, err := x509.ParseRevocationList(der)
	if err == nil {
		err = list.CheckSignatureFrom(root)
	}
	switch {
	case err != nil:
		return warden.Recode(warden.CodeInvalid, op, err)
	case now.Before(list.ThisUpdate) || now.After(list.NextUpdate):
		return warden.Hint(warden.Errorf(warden.CodeClock, op, "it is valid from %s to %s, but the clock of the leader says %s",
			warden.FormatTime(list.ThisUpdate), warden.FormatTime(list.NextUpdate), warden.FormatTime(now)), "set the clocks of the managers (NTP), then try again")
	case !api.RevokesAll(list, replaced, now):
		return warden.Hint(warden.Errorf(warden.CodeConflict, op, "it lacks an issuing CA that was replaced meanwhile"), "run the command again")
	}
	return nil
}
