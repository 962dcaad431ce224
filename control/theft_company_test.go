package control_test

import (
	"fmt"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store/storetest"
)

// This file tests what the report of a removal says about the company CA.

// addCompanyCAs finishes all evictions, installs a CA for each serial, and leaves a request for the
// next one.
func (w robbed) addCompanyCAs(serials ...string) {
	w.t.Helper()
	w.changeCluster(func(c *api.Cluster) {
		c.RotatedIndex = w.store.View().ManagerEvicted()
		c.CompanyCa = &api.CompanyCA{Issuers: c.CompanyCa.GetIssuers(), Request: storetest.CompanyRequest()}
		for _, serial := range serials {
			c.CompanyCa.Issuers = append(c.CompanyCa.Issuers, storetest.CompanyIssuer(serial, time.Now().Add(-time.Hour).UnixNano()))
		}
	})
}

func reportText(r *api.RemoveNodeReply) string {
	return fmt.Sprint(r.FirstSteps, r.LaterSteps, r.Todo, r.Credentials)
}

func TestTheReportNamesTheCompanyCAsOfAManager(t *testing.T) {
	w := newRobbed(t, secondManager())
	w.addCompanyCAs("01", "02", "03", "04", "05", "06", "07")
	w.changeCluster(func(c *api.Cluster) { c.CompanyCa.Issuers[0].NotAfterNs = 1 })
	wantText(t, "the report of the removal", reportText(w.remove("m2", false)),
		"Replace the company CA", "replace the company CA", `serial 07 (signed by "Example Issuing CA", valid until`, "company revoked 03`",
		"!revoked 02", "the earlier company CAs (1)", "never installed that CA", "company CA key")
	w.wantStolen("after the removal", "!company CA")

	w.addCompanyCAs("08")
	wantText(t, "the report of the late mark", reportText(w.remove("m2", true)),
		"!eplace the company CA", "revoke each exposed CA", "company revoked 07`", "!serial 08")
	w.wantStolen("after the late mark", "company revoked 07`", "!serial 08")
}

func TestTheReportSaysWhenStolenCompanyCertificatesExpire(t *testing.T) {
	for _, test := range []struct {
		who, node string
		hasCA     bool
		want      []string
	}{
		{"ada", "identified", true, []string{"Any company certificates of its tasks work until", "only the company's revocation"}},
		{"ada", "identified", false, []string{"!company"}},
		{"ada", "pci-1", true, []string{"!company"}},
		// An operator who is limited to zones cannot tell whether the cluster has a company CA.
		{"max", "identified", true, []string{"if the cluster has a company CA", "!work until", "!at the latest"}},
		{"max", "identified", false, []string{"if the cluster has a company CA"}},
	} {
		n := worker("identified")
		n.Zone, n.HadIdentity = "pci", true
		w := newStaffed(t, n)
		w.must("ada", "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", IdentityDnsAdd: []string{"*.shop.example.org"}})
		if test.hasCA {
			robbed{world: w.world, t: t}.addCompanyCAs("01")
		}
		reply := w.must(test.who, "RemoveNode", &api.RemoveNodeRequest{Reference: test.node, Compromised: true}).(*api.RemoveNodeReply)
		what := fmt.Sprintf("%s's report of %s, with a CA: %t", test.who, test.node, test.hasCA)
		wantText(t, what, reportText(reply), test.want...)
		if test.who == "ada" && test.node == "identified" && test.hasCA {
			end := time.Unix(0, w.store.View().Tombstone(n.Id).RemovedNs).Add(warden.IdentityTTL)
			wantText(t, what, reportText(reply), "valid until "+warden.FormatTime(end)+" at the latest")
		}
	}
}

func TestARecoveryExposesTheCompanyCA(t *testing.T) {
	w := newRobbed(t, secondManager())
	w.addCompanyCAs("01")
	plan, err := control.PlanRecovery(w.store.View(), w.self, false, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	storetest.Propose(t, w.store, plan.Ops...)
	if c := w.store.View().Cluster().CompanyCa; c.Request != nil || c.Newest().Exposure != api.CompanyExposure_COMPANY_EXPOSURE_REMOVED {
		t.Errorf("after the recovery, the company CA = %v, want it exposed and no request", c)
	}
}
