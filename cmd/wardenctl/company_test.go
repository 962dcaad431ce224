package main

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
	"warden/test/companytest"
)

// companySite is a manager, and a company that signs its requests.
type companySite struct {
	site
	company *companytest.Company
}

// newCompanySite has a service web, whose zone allows its name www.shop.example.org.
func newCompanySite(t *testing.T) companySite {
	s := companySite{newSite(t), companytest.New(t, time.Now())}
	s.must("zone create --identity-dns *.shop.example.org prod", "")
	s.must("service create -d --name web --zone prod --identity --identity-dns www.shop.example.org host true", "")
	return s
}

// says runs a command, and checks its exit code and its output against regular expressions. One
// that begins with ! must not match. says returns standard error, followed by standard output.
func (s companySite) says(code int, command, input string, patterns ...string) string {
	s.t.Helper()
	var stdout, stderr strings.Builder
	got := run(s.t.Context(), strings.Fields(command), strings.NewReader(input), &stdout, &stderr)
	out := stderr.String() + stdout.String()
	if got != code {
		s.t.Fatalf("wardenctl %s = exit %d, want %d\n%s", command, got, code, out)
	}
	for _, pattern := range patterns {
		expression, isAbsent := strings.CutPrefix(pattern, "!")
		if regexp.MustCompile(expression).MatchString(out) == isAbsent {
			s.t.Errorf("wardenctl %s prints\n%swant %s", command, out, pattern)
		}
	}
	return out
}

// sign requests a CA with the flags, and returns it with the issuing CA and the root. The CA is
// valid for ten days.
func (s companySite) sign(flags string, serial int64, change ...func(*x509.Certificate)) [][]byte {
	s.t.Helper()
	out := s.must("identity company csr "+flags, "")
	csr, rest := pem.Decode([]byte(out))
	if csr == nil || len(rest) > 0 || !strings.HasPrefix(out, "-----BEGIN CERTIFICATE REQUEST") {
		s.t.Fatalf("csr prints %q, want only a CSR", out)
	}
	change = append(change, func(c *x509.Certificate) { c.SerialNumber.SetInt64(serial) })
	return s.company.Sign(s.t, csr.Bytes, time.Now(), 10*24*time.Hour, change...)
}

func pemText(ders [][]byte) string { return string(companytest.PEM(ders...)) }

const (
	companyStatus  = "identity company"
	companyInstall = "identity company install -"
)

func TestTheLifeOfACompanyCA(t *testing.T) {
	s := newCompanySite(t)
	s.says(0, companyStatus, "", "none; an admin begins with")
	s.says(0, "identity status", "", "!Company CA")
	s.says(1, "identity company crl", "", "no company CA")
	s.says(0, "identity company csr --dns example.net --client-auth", "", "warning: .*PostgreSQL", "!replaces")
	s.says(0, "identity company csr --dns shop.example.org", "", "warning: .*replaces the one for example.net", "!PostgreSQL")
	s.says(0, companyStatus, "", "Request: +for shop.example.org;")

	s.says(1, companyInstall, "", "standard input is empty", "before the pipe")

	// A job may give both commands one request ID.
	first := s.sign("--request-id job-1-of-the-signer", 0xA1)
	s.says(0, companyInstall+" --request-id job-1-of-the-signer", pemText(first), `Installed the company CA A1, which "Example Issuing CA"`,
		"valid for shop.example.org until 20", "signs from now on", `zones gain names: prod \(\*.shop.example.org\)`,
		`services gain names .*: web \(www.shop.example.org\)`, "!warning", "!identity-dns-add")
	s.says(0, "identity status", "", "Company CA: +for shop.example.org, valid until")

	second := s.sign("", 0xA2)
	s.says(0, companyInstall+" --overlap 1h", pemText(second[:1]), "the CA A1 signs until then", "!gain", "!warning")
	s.says(0, companyStatus, "", "Next CA: ", "Services: +web", `A2 +waiting .*\nA1 +signing`)
	s.says(0, companyStatus+" --format {{.SigningCA.Serial}}/{{.Services}}", "", `^A1/\[web\]`)
	s.says(0, "identity company crl", "", `(?s)^(-----BEGIN X509 CRL[^-]*-----[^-]*-----END X509 CRL-----\n){2}$`)
	s.says(3, "identity company revoked a1", "", "still signs")
	s.says(0, companyInstall, pemText(second), "already has the company CA A2", "signs from now on")
	s.says(0, "__complete identity company revoked A", "", "A1\n", "!A2")
	s.says(0, "identity company revoked a1 --request-id once-and-only-once", "", "forgotten the company CA A1", "warning: tasks may serve")
	s.says(0, "identity company revoked a1 --request-id once-and-only-once", "", "already forgotten")
	s.says(1, "identity company revoked a1", "", "not-found")

	s.says(2, "identity company rm", "", "would lose company.pem.*: web", "--yes")
	s.says(0, "identity company rm --yes", "", "Removed the company CA", "lose their company certificates: web", "stay valid.*: A2")
	s.says(0, "identity company rm", "", "nothing has changed")
	s.says(0, companyStatus, "", "A2 +retired")
}

func TestWarningsOfAnInstallation(t *testing.T) {
	s := newCompanySite(t)
	s.says(0, companyInstall, pemText(s.sign("--dns example.net", 1)[:2]), `warning: the chain lacks .*"CN=Example Root CA"`,
		`zone update --identity-dns-add '\*.example.net' ZONE`, "service update --identity-dns-add www.example.net SERVICE")

	s.must("zone create --identity-dns www.shop.example.org test", "")
	narrow := func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"shop.example.org"} }
	s.says(0, companyInstall, pemText(s.sign("--dns example.org", 2, narrow)),
		"narrower than requested: it is for shop.example.org, and the request was for example.org",
		"of zone prod and .* of zone test overlap")

	longer := func(c *x509.Certificate) { c.NotAfter = time.Now().AddDate(20, 0, 0) }
	s.says(0, companyInstall+" --overlap 20d", pemText(s.sign("--dns example.net", 3, longer)),
		"warning: the earlier CA is valid only until",
		"warning: a CA above the company CA expires first",
		"warning: these zones lose names: prod .*, test", "warning: these services lose names: web")
	s.says(2, "identity company rm", "", "would lose .*: web") // The earlier CA still signs for it.

	c := api.Clone(s.store.View().Cluster())
	c.CompanyCa.Issuers[1].Exposure = api.CompanyExposure_COMPANY_EXPOSURE_STOLEN
	storetest.Propose(t, s.store, store.Put(c, c.Meta.Version))
	s.company = companytest.New(t, time.Now(), func(root, _ *x509.Certificate) { root.Subject.CommonName = "Odd\x1b[2J" })
	s.says(0, companyInstall, pemText(s.sign("", 4)[:2]),
		"`wardenctl identity company revoked 02`", "!revoked 0[134]", "lacks .*Odd", "!\x1b")
	s.lie.Store(new(func(reply any) {
		if st, isStatus := reply.(*api.IdentityStatusReply); isStatus {
			st.CompanyCa.Newest().SignedBy, st.CompanyCa.Newest().Limits.Domains = "Odd\x1b[2J", []string{"\x1b[2J"}
		}
	}))
	s.says(0, companyStatus, "", "02 +retired .* stolen", `Odd\\x1b`, "!\x1b")
}

func TestTheClustersFileComparesTheCompanyCA(t *testing.T) {
	s := companySite{newSite(t), companytest.New(t, time.Now())}
	const check, stated = "swarm apply --check -", "settings: {%s}"
	older := s.export()
	certs := s.sign("--dns shop.example.org --client-auth", 1)
	s.says(0, "swarm export", "", "!company-")
	s.says(1, check, fmt.Sprintf(stated, "company-dns: [Shop.example.org]"), "`wardenctl identity company csr --dns shop.example.org`")

	s.must(companyInstall, pemText(certs))
	s.sign("--dns example.net", 2)
	file := s.says(0, "swarm export", "", "company-dns: # only compared\n +- shop.example.org\n +company-client-auth: true # only compared")
	s.must(check, file)
	s.must(check, older)
	for settings, want := range map[string]string{
		"company-dns: [example.net]": "csr --dns example.net --client-auth`",
		"company-client-auth: false": "csr --dns shop.example.org`",
		"company-dns: []":            "identity company rm`",
		"company-dns: ['*.a.org']":   "want a domain",
	} {
		s.says(1, check, fmt.Sprintf(stated, settings), want)
	}
}
