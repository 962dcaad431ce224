package agent

import (
	"testing"

	"warden/internal/running/reads"
	"warden/test/testca"
)

// `status` raises an alarm when the issuer of a read certificate has left the bundle.
func TestAReaderOfCompanyFilesDependsOnNoWorkloadCA(t *testing.T) {
	svid := testca.New(t, "CA").Issue("web").CertPEM()
	for _, onlyCompany := range []bool{false, true} {
		got := reloadingOf(reads.Report{SVID: svid, OnlyCompany: onlyCompany})
		if got.ReadExpiresNs == 0 || (len(got.ReadIssuer) == 0) != onlyCompany {
			t.Errorf("reloadingOf(OnlyCompany: %t) = %v, want an expiry, and an issuer only for the SVID", onlyCompany, got)
		}
	}
}
