package control_test

import (
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/status"
	"warden/internal/clients/finding"
	"warden/store"
	"warden/store/storetest"
	"warden/test/companytest"
)

// newCompanyCache is like newIdentified, but the tasks of cache have a name for the company CA.
func newCompanyCache(t *testing.T, change func(s *api.Service, tasks []*api.Task)) identified {
	names := []string{"cache.shop.example.org"}
	w := newIdentified(t, func(s *api.Service, tasks []*api.Task) {
		s.Spec.Task.Identity.DnsNames = names
		change(s, tasks)
	})
	w.must("ada", "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", IdentityDnsAdd: names})
	return w
}

func (w identified) setCompanyCAs(issuers ...*api.CompanyIssuer) {
	c := api.Clone(w.store.View().Cluster())
	c.CompanyCa = &api.CompanyCA{Issuers: issuers}
	storetest.Propose(w.t, w.store, store.Put(c, c.Meta.Version))
}

// companyFindings returns the findings whose code begins with company-ca-, each after its severity
// and the rest of its code.
func (w identified) companyFindings(who string) (lines []string) {
	for _, f := range w.must(who, "Status", &api.StatusRequest{}).(*api.StatusReply).Findings {
		if rest, isCompany := strings.CutPrefix(f.Code, "company-ca-"); isCompany {
			lines = append(lines, f.Severity+" "+rest+": "+finding.Line(f))
		}
	}
	return lines
}

func TestFindingsOnTheExpiryOfACompanyCA(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now().Truncate(time.Second)
	type span struct{ life, left time.Duration }
	// issuer returns a CA whose chain has a certificate for each span.
	issuer := func(serial string, signsIn time.Duration, spans ...span) *api.CompanyIssuer {
		i := storetest.CompanyIssuer(serial, now.Add(signsIn).UnixNano())
		i.Chain, i.NotAfterNs = nil, now.Add(spans[0].left).UnixNano()
		i.ChainNotAfterNs = i.NotAfterNs
		for _, s := range spans {
			setTimes := func(_, c *x509.Certificate) { c.NotBefore, c.NotAfter = now.Add(s.left-s.life), now.Add(s.left) }
			cert := companytest.New(t, now, setTimes).Issuing
			i.Chain, i.ChainNotAfterNs = append(i.Chain, cert.Raw), min(i.ChainNotAfterNs, cert.NotAfter.UnixNano())
		}
		return i
	}
	alone := func(spans ...span) []*api.CompanyIssuer { return []*api.CompanyIssuer{issuer("0A", -day, spans...)} }
	replacedIn := func(overlap time.Duration) []*api.CompanyIssuer {
		return append(alone(span{14 * day, day}), issuer("0B", overlap, span{14 * day, 14 * day}))
	}
	root := span{3650 * day, 20 * day}
	w := newCompanyCache(t, func(*api.Service, []*api.Task) {})
	for name, c := range map[string]struct {
		issuers []*api.CompanyIssuer
		want    []string
	}{
		"none":               {nil, nil},
		"before the quarter": {alone(span{14 * day, 85 * time.Hour}, root), nil},
		"in the quarter": {alone(span{14 * day, 83 * time.Hour}, root),
			[]string{"problem expires", "serial 0A expires at " + warden.FormatTime(now.Add(83*time.Hour)), "company csr`", "!above"}},
		"before 30 days":  {alone(span{365 * day, 31 * day}), nil},
		"within 30 days":  {alone(span{365 * day, 29 * day}), []string{"problem expires"}},
		"the root first":  {alone(span{365 * day, 300 * day}, root), []string{warden.FormatTime(now.Add(root.left)), "A CA above it"}},
		"expired":         {alone(span{14 * day, -time.Hour}), []string{"expired at", "clients refuse"}},
		"a short overlap": {replacedIn(day - time.Hour), nil},
		"a long overlap":  {replacedIn(day + time.Hour), []string{"serial 0A expires", "without an overlap", "!csr"}},
	} {
		w.setCompanyCAs(c.issuers...)
		for _, who := range []string{"ada", "vic"} {
			got := w.companyFindings(who)
			if wantText(t, name+", for "+who, got, c.want...); len(got) != min(1, len(c.want)) {
				t.Errorf("%s: %s gets %q, want %q", name, who, got, c.want)
			}
		}
	}
	w.setCompanyCAs(alone(span{365 * day, 300 * day}, root)...)
	if got, want := status.ClusterFacts(w.store.View(), now).CompanyNotAfterNs, now.Add(root.left).UnixNano(); got != want {
		t.Errorf("ClusterFacts().CompanyNotAfterNs = %d, want %d", got, want)
	}
	c := api.Clone(w.store.View().Cluster())
	c.CompanyCa.Request = storetest.CompanyRequest()
	storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))
	wantText(t, "the admin's findings while a request waits", w.companyFindings("ada"), "sign the request")
	wantText(t, "a zone's findings while a request waits", w.companyFindings("vic"), "expires", "!sign the request")
	w.must("ada", "UpdateOperator", &api.UpdateOperatorRequest{Reference: "olga", Grants: typedGrants("viewer:lab")})
	wantText(t, "the findings of a zone without company certificates", w.companyFindings("olga"), "!expires")
}

func TestFindingsOnAnExposedCompanyCA(t *testing.T) {
	now := time.Now()
	issuer := func(serial string, signsIn time.Duration, exposure api.CompanyExposure) *api.CompanyIssuer {
		i := storetest.CompanyIssuer(serial, now.Add(signsIn).UnixNano())
		i.Exposure = exposure
		return i
	}
	w := newIdentified(t, func(*api.Service, []*api.Task) {})
	stolen := issuer("0A", -time.Hour, api.CompanyExposure_COMPANY_EXPOSURE_STOLEN)
	const revoke = "have the company revoke it, and run `wardenctl identity company revoked 0A`"

	w.setCompanyCAs(stolen)
	wantText(t, "while it signs", w.companyFindings("ada"), "problem exposed", "serial 0A", "Example Issuing CA",
		warden.FormatTime(time.Unix(0, stolen.NotAfterNs)), "company csr`", revoke)
	wantText(t, "the list", w.stolen("ada"), "company CA with the serial 0A", revoke)
	wantText(t, "what a zone's viewer gets", slices.Concat(w.stolen("vic"), w.companyFindings("vic")), "!company")

	w.setCompanyCAs(stolen, issuer("0B", time.Hour, 0))
	wantText(t, "during an overlap", w.companyFindings("ada"), "wait until it stops signing", revoke, "!csr", "!0B")
	w.setCompanyCAs(stolen, issuer("0B", 0, 0))
	wantText(t, "after its replacement", w.companyFindings("ada"), revoke, "!wait", "!csr")

	w.setCompanyCAs(&api.CompanyIssuer{Serial: "0C", NotAfterNs: now.UnixNano(), Exposure: stolen.Exposure},
		issuer("0D", 0, api.CompanyExposure_COMPANY_EXPOSURE_REMOVED))
	wantText(t, "after an ordinary removal", w.companyFindings("ada"), "warning known", "serial 0D", "!problem", "!serial 0C")
	wantText(t, "the list after an ordinary removal", w.stolen("ada"), "!company")
}

func TestHeldRestartsOfCompanyTasks(t *testing.T) {
	w := newCompanyCache(t, func(s *api.Service, tasks []*api.Task) {
		s.Spec.Task.Identity.OnChange = api.OnChange_ON_CHANGE_RESTART
		tasks[0].IdentityStart = &api.IdentityStart{TtlNs: int64(72 * time.Hour)}
		tasks[1].Status, tasks[1].Restarts, tasks[1].RestartsOn = &api.TaskStatus{State: api.TaskState_TASK_STARTING}, 1, tasks[1].NodeId
	})
	w.setCompanyCAs(storetest.CompanyIssuer("0A", time.Now().UnixNano()))
	wantText(t, "after a new company CA", w.aboutCache("dana"), "restart-held", "no certificate of the present company CA")
	w.expose()
	wantText(t, "after a theft", w.aboutCache("dana"), "restart-late", "they may trust an old CA")
	wantText(t, "the list", w.stolen("dana"), "against cache.1, cache.2, which may still trust it")
}

func TestZonesWarnOfOverlappingNames(t *testing.T) {
	w := newStaffed(t)
	warnings := func(patterns ...string) []string {
		return w.must("ada", "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", IdentityDnsAdd: patterns}).(*api.ChangeReply).Warnings
	}
	wantText(t, "the first pattern", warnings("*.shop.example.org"), "!overlap")
	edge := &api.CreateZoneRequest{Name: "edge", TaskPolicy: &api.TaskPolicy{IdentityDns: []string{"*.example.org"}}}
	wantText(t, "a new zone", w.must("ada", "CreateZone", edge).(*api.ChangeReply).Warnings,
		"*.example.org of zone edge and *.shop.example.org of zone pci overlap")
	wantText(t, "another name", warnings("db.example.com"), "!overlap")
	wantText(t, "a name of the other zone", warnings("db.example.org"), "*.example.org of zone edge and db.example.org of zone pci")
}
