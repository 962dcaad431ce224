package state

import (
	"bytes"

	"warden"
	"warden/api"
)

// ruleRoot allows the root certificate to change only through a rotation that nodes can follow. It
// also prevents a retired root from being trusted again.
func ruleRoot(old, next *api.Cluster) error {
	roots, rotation := next.GetOldRoots(), next.GetRootRotation()
	switch issuers := len(next.GetDistrustedIssuers()); {
	case len(roots) > warden.HandoversMax:
		return invalid("it has %d old roots; the limit is %d", len(roots), warden.HandoversMax)
	case len(next.GetDistrustedKeys())%hashBytes != 0 || len(next.GetDistrustedKeys()) > issuers || int64(rotation.GetLeavingIssuers())*hashBytes > int64(issuers):
		return invalid("it refers to more distrusted issuers than its list contains")
	}
	for _, o := range roots {
		for _, der := range [][]byte{o.GetCert(), o.GetIssuingCert(), o.GetHandover()} {
			if err := checkBytes("a certificate of an old root", der, warden.CertBytesMax); err != nil {
				return err
			}
		}
		if bytes.Equal(o.GetCert(), next.GetRootCert()) || o.GetLeftNs() == 0 && !rotation.UnderWay() {
			return invalid("an old root is trusted only until its rotation ends")
		}
		for _, was := range old.GetOldRoots() {
			if was.GetLeftNs() != 0 && o.GetLeftNs() == 0 && bytes.Equal(was.GetCert(), o.GetCert()) {
				return invalid("a retired root cannot be trusted again")
			}
		}
	}
	if bytes.Equal(old.GetRootCert(), next.GetRootCert()) {
		return nil
	}
	if len(roots) == 0 || !bytes.Equal(roots[len(roots)-1].GetCert(), old.GetRootCert()) || roots[len(roots)-1].GetLeftNs() != 0 ||
		next.GetIssuingGeneration() == old.GetIssuingGeneration() || rotation.GetGeneration() != next.GetIssuingGeneration() {
		return invalid("the root certificate changes only by a rotation, with a new issuing CA")
	}
	return nil
}
