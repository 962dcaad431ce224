package identity_test

import (
	"bytes"
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/keys/companyca"
	"warden/test/companytest"
)

// withCompany installs a company CA that lasts for ttl, and gives the task a name below it. It
// returns the CA, the issuing CA and the root.
func (w *world) withCompany(t testing.TB, ttl time.Duration) (chain [][]byte) {
	now := time.Now()
	must(companyca.Request(w.cluster, &api.CompanyLimits{Domains: []string{"shop.example.org"}}, now))
	chain = companytest.New(t, now).Sign(t, w.cluster.CompanyCa.Request.Csr, now, ttl)
	must(companyca.Install(w.cluster, &api.CompanyInstall{Certs: chain}, now))
	w.zone.TaskPolicy = &api.TaskPolicy{IdentityDns: []string{"*.example.org"}}
	w.task.Spec.Identity.DnsNames = []string{"db.shop.example.org"}
	return chain
}

func (w *world) companySigner() *identity.CompanySigner {
	return must(identity.OpenCompany(w.cluster, w.cluster.CompanyCa.Newest()))
}

func TestCompanySign(t *testing.T) {
	for _, ttl := range []time.Duration{time.Hour, 1000 * time.Hour} {
		w, now := newWorld(), time.Now()
		chain := w.withCompany(t, ttl)
		w.task.Spec.Identity.DnsNames = []string{"bank.example.org", "db.shop.example.org"}
		signer := w.companySigner()
		if !slices.EqualFunc(signer.Chain, chain[:2], bytes.Equal) {
			t.Errorf("the chain has %d certificates, want the company CA and the issuing CA", len(signer.Chain))
		}
		svid := must(x509.ParseCertificate(must(must(identity.Open(w.cluster)).Sign(w, "n", w.key, now))))
		leaf := must(x509.ParseCertificate(must(signer.Sign(w, "n", w.key, now))))
		issuer := must(x509.ParseCertificate(chain[0]))
		must(0, leaf.CheckSignatureFrom(issuer))
		if !bytes.Equal(leaf.RawSubjectPublicKeyInfo, svid.RawSubjectPublicKeyInfo) || !slices.Equal(leaf.DNSNames, []string{"db.shop.example.org"}) {
			t.Errorf("the leaf is for %q, want only the company's name, and the SVID's key", leaf.DNSNames)
		}
		if want := slices.MinFunc([]time.Time{svid.NotAfter, issuer.NotAfter}, time.Time.Compare); !leaf.NotAfter.Equal(want) {
			t.Errorf("under a CA for %s, the leaf expires at %s, want %s", ttl, leaf.NotAfter, want)
		}
	}
}

func TestCompanySignRefuses(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*world)
		want   warden.Code
	}{
		"another node's task":   {func(w *world) { w.task.NodeId = "other" }, warden.CodeForeign},
		"no company name":       {func(w *world) { w.task.Spec.Identity.DnsNames = []string{"bank.example.org"} }, warden.CodeDenied},
		"a withdrawn name":      {func(w *world) { w.zone.TaskPolicy = nil }, warden.CodeDenied},
		"a guarded zone":        {func(w *world) { w.zone.Guard = &api.ZoneGuard{} }, warden.CodeDenied},
		"a point off the curve": {func(w *world) { w.key.PublicKey[9]++ }, warden.CodeInvalid},
	} {
		w := newWorld()
		w.withCompany(t, time.Hour)
		c.change(w)
		if der, err := w.companySigner().Sign(w, "n", w.key, time.Now()); der != nil || warden.CodeOf(err) != c.want {
			t.Errorf("Sign(%s) = %v, want [%s]", name, err, c.want)
		}
	}
}

// BenchmarkSign signs for a task without and with a company certificate, in turns. Limit: a P-256
// signature for each certificate, and its verification by crypto/x509.
//
// It reports the rates of one processor, from the median times. A company certificate doubles that
// work, so it can at best leave about half the rate.
func BenchmarkSign(b *testing.B) {
	w, now := newWorld(), time.Now()
	w.withCompany(b, 1000*time.Hour)
	svids, company := must(identity.Open(w.cluster)), w.companySigner()
	var alone, both []time.Duration
	for b.Loop() {
		start := time.Now()
		must(svids.Sign(w, "n", w.key, now))
		alone = append(alone, time.Since(start))

		start = time.Now()
		must(svids.Sign(w, "n", w.key, now))
		must(company.Sign(w, "n", w.key, now))
		both = append(both, time.Since(start))
	}
	rate := func(times []time.Duration) float64 {
		slices.Sort(times)
		return 1 / times[len(times)/2].Seconds()
	}
	b.ReportMetric(rate(alone), "svid/s")
	b.ReportMetric(rate(both), "both/s")
	b.ReportMetric(rate(both)/rate(alone), "ratio")
}
