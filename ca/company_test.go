package ca_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/ca"
	"warden/test/companytest"
)

// companyCase describes how a company answers a request for shop.example.org.
type companyCase struct {
	clientAuth bool
	above      func(root, issuing *x509.Certificate)
	sign       func(*x509.Certificate)
	// give chooses the CAs above the new one that the operator passes on. The default is both.
	give func(company *companytest.Company) []*x509.Certificate
}

var companyNow = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

const companyTTL = 14 * 24 * time.Hour

func (c companyCase) check(t *testing.T) (*ca.CompanyAuthority, []*x509.Certificate, error) {
	t.Helper()
	key, err := ca.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	asked := ca.CompanyLimits{Domains: []string{"shop.example.org"}, ClientAuth: c.clientAuth}
	csr, err := ca.CompanyCSR(warden.NewID(), key, asked, companyNow)
	if err != nil {
		t.Fatal(err)
	}
	company := companytest.New(t, companyNow, func(root, issuing *x509.Certificate) {
		if c.above != nil {
			c.above(root, issuing)
		}
	})
	chain, err := ca.ParseChain(company.Sign(t, csr, companyNow, companyTTL, func(template *x509.Certificate) {
		if c.sign != nil {
			c.sign(template)
		}
	}))
	if err != nil {
		t.Fatal(err)
	}
	others := []*x509.Certificate{company.Root, company.Issuing}
	if c.give != nil {
		others = c.give(company)
	}
	return ca.CheckCompany(chain[0], key, others, asked, companyNow)
}

func TestCompanyCAIsRefusedWithItsCause(t *testing.T) {
	type cert = x509.Certificate
	signs := func(change func(*cert)) companyCase { return companyCase{sign: change} }
	under := func(change func(root, issuing *cert)) companyCase { return companyCase{above: change} }
	// crypto/x509 does not parse this form of alternative name.
	withRegisteredID := pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 17}, Value: []byte("\x30\x04\x88\x02\x2a\x03")}
	alsoFor := func(usage x509.ExtKeyUsage) companyCase {
		return signs(func(c *cert) { c.ExtKeyUsage = append(c.ExtKeyUsage, usage) })
	}
	for _, row := range []struct {
		companyCase
		want string
	}{
		{signs(func(c *cert) { c.IsCA, c.MaxPathLen, c.MaxPathLenZero = false, -1, false }), "it is not a CA"},
		{signs(func(c *cert) { c.MaxPathLen, c.MaxPathLenZero = -1, false }), "lacks pathlen:0"},
		{signs(func(c *cert) { c.MaxPathLen = 1 }), "lacks pathlen:0"},
		{signs(func(c *cert) { c.KeyUsage = x509.KeyUsageCertSign }), "cRLSign"},
		{signs(func(c *cert) { c.ExtKeyUsage = nil }), "has no extendedKeyUsage"},
		{alsoFor(x509.ExtKeyUsageClientAuth), "extendedKeyUsage clientAuth"},
		{alsoFor(x509.ExtKeyUsageAny), "extendedKeyUsage anyExtendedKeyUsage"},
		{alsoFor(x509.ExtKeyUsageCodeSigning), "extendedKeyUsage codeSigning"},
		{signs(func(c *cert) { c.UnknownExtKeyUsage = []asn1.ObjectIdentifier{{1, 2, 3}} }), "extendedKeyUsage 1.2.3"},
		{companyCase{clientAuth: true, sign: func(c *cert) { c.ExtKeyUsage = c.ExtKeyUsage[1:] }}, "lacks the extendedKeyUsage serverAuth"},
		{signs(func(c *cert) { c.PermittedDNSDomains = nil }), "may sign any DNS name"},
		{signs(func(c *cert) { c.PermittedDNSDomains = []string{"example.org"} }), `permit the DNS domain "example.org"`},
		{signs(func(c *cert) { c.PermittedDNSDomains = []string{"shop.example.org", "myshop.example.org"} }), `"myshop.example.org"`},
		{signs(func(c *cert) { c.PermittedDNSDomains = []string{""} }), `permit the DNS domain ""`},
		{signs(func(c *cert) { c.PermittedDNSDomainsCritical = false }), "not marked as critical"},
		{signs(func(c *cert) { c.ExcludedIPRanges = c.ExcludedIPRanges[:1] }), "all IPv4 and IPv6 addresses"},
		{signs(func(c *cert) { c.ExcludedIPRanges = c.ExcludedIPRanges[1:] }), "all IPv4 and IPv6 addresses"},
		{signs(func(c *cert) { c.PermittedEmailAddresses = nil }), "do not limit mail addresses"},
		{signs(func(c *cert) { c.PermittedEmailAddresses = []string{"invalid", "example.org"} }), "do not limit mail addresses"},
		{signs(func(c *cert) { c.PermittedURIDomains = nil }), "do not limit URIs"},
		{signs(func(c *cert) { c.DNSNames = []string{"mail.example.org"} }), `of the host "mail.example.org"`},
		{signs(func(c *cert) {
			c.Subject.CommonName, c.KeyUsage = "pki.example.org", c.KeyUsage|x509.KeyUsageDigitalSignature
		}),
			`of the host "pki.example.org"`},
		{signs(func(c *cert) { c.ExtraExtensions = []pkix.Extension{withRegisteredID} }), "not a DNS name"},
		{signs(func(c *cert) { c.IPAddresses = []net.IP{{192, 0, 2, 1}} }), "not a DNS name"},
		{signs(func(c *cert) { c.Subject = pkix.Name{CommonName: "Example Issuing CA"} }), "same subject"},
		{signs(func(c *cert) { c.NotAfter = companyNow.Add(-time.Second) }), "was valid until"},
		{signs(func(c *cert) { c.NotBefore = companyNow.Add(time.Hour) }), "is valid from"},
		{under(func(_, issuing *cert) { issuing.MaxPathLenZero = true }), `"Example Issuing CA" has path length 0`},
		{under(func(root, _ *cert) { root.MaxPathLen = 1 }), `"Example Root CA" has path length 1`},
		{under(func(root, _ *cert) { root.NotAfter = companyNow.Add(-time.Hour) }), `"Example Root CA" was valid until`},
		{under(func(root, _ *cert) { root.PermittedDNSDomains = []string{"example.com"} }), "forbid all requested domains"},
		{under(func(root, _ *cert) { root.ExcludedDNSDomains = []string{"example.org"} }), "forbid all requested domains"},
		{under(func(_, issuing *cert) { issuing.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }), `"Example Issuing CA" forbids`},
		{companyCase{give: func(c *companytest.Company) []*cert { return []*cert{c.Root} }}, `issuer "CN=Example Issuing CA" is missing`},
		{companyCase{above: func(root, _ *cert) { root.KeyUsage = x509.KeyUsageCRLSign }}, `by "Example Root CA" does not hold`},
	} {
		_, _, err := row.check(t)
		if err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("CheckCompany() = %v, want an error with %q", err, row.want)
		}
	}
}

func TestCompanyCAGetsTheLimitsOfItsChain(t *testing.T) {
	type cert = x509.Certificate
	shop := []string{"shop.example.org"}
	for name, row := range map[string]struct {
		companyCase
		want  ca.CompanyLimits
		links int
	}{
		"as requested": {companyCase{}, ca.CompanyLimits{Domains: shop}, 3},
		"for clients":  {companyCase{clientAuth: true}, ca.CompanyLimits{Domains: shop, ClientAuth: true}, 3},
		"not for clients after all": {companyCase{clientAuth: true, sign: func(c *cert) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }},
			ca.CompanyLimits{Domains: shop}, 3},
		"another subject": {companyCase{sign: func(c *cert) { c.Subject = pkix.Name{CommonName: "pki.example.org"} }},
			ca.CompanyLimits{Domains: shop}, 3},
		"the signer's clock is ahead": {companyCase{sign: func(c *cert) { c.NotBefore = companyNow.Add(time.Minute) }},
			ca.CompanyLimits{Domains: shop}, 3},
		"a narrower domain in upper case": {companyCase{sign: func(c *cert) { c.PermittedDNSDomains = []string{".EU.Shop.example.org"} }},
			ca.CompanyLimits{Domains: []string{".eu.shop.example.org"}}, 3},
		"a constrained root": {companyCase{above: func(root, _ *cert) {
			root.PermittedDNSDomains, root.ExcludedDNSDomains = []string{"example.org"}, []string{"pay.shop.example.org", "hr.example.org"}
		}}, ca.CompanyLimits{Domains: shop, Excluded: []string{"pay.shop.example.org"}}, 3},
		"no root": {companyCase{give: func(c *companytest.Company) []*cert { return []*cert{c.Issuing} }},
			ca.CompanyLimits{Domains: shop}, 2},
		"strangers of the same names": {companyCase{give: func(c *companytest.Company) []*cert {
			other := companytest.New(t, companyNow)
			return []*cert{other.Root, c.Root, other.Issuing, c.Issuing}
		}}, ca.CompanyLimits{Domains: shop}, 3},
	} {
		a, chain, err := row.check(t)
		if err != nil {
			t.Errorf("%s: CheckCompany() = %v", name, err)
			continue
		}
		got := a.Limits
		sameDomains := slices.Equal(got.Domains, row.want.Domains) && slices.Equal(got.Excluded, row.want.Excluded)
		if !sameDomains || got.ClientAuth != row.want.ClientAuth || len(chain) != row.links {
			t.Errorf("%s: CheckCompany() = %+v with %d certificates, want %+v with %d", name, got, len(chain), row.want, row.links)
		}
	}
}

func TestCompanyLeaves(t *testing.T) {
	end := companyNow.Add(100 * time.Hour)
	a, _, err := companyCase{above: func(root, _ *x509.Certificate) { root.NotAfter = end }}.check(t)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(name string, at time.Time) *x509.Certificate {
		t.Helper()
		der, err := a.Issue(a.Key.Public(), []string{name, "shop.example.org"}, at, 72*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		leaf, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return leaf
	}
	leaf := issue("www.shop.example.org", companyNow)
	onlyServes := slices.Equal(leaf.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth})
	if leaf.Subject.String() != "CN=www.shop.example.org" || len(leaf.DNSNames) != 2 || len(leaf.URIs) > 0 || leaf.IsCA || !onlyServes {
		t.Errorf("the leaf has the subject %s, the names %q %v and the usages %v", leaf.Subject, leaf.DNSNames, leaf.URIs, leaf.ExtKeyUsage)
	}
	if long := issue(strings.Repeat("a", 48)+".shop.example.org", companyNow); long.Subject.CommonName != "" {
		t.Errorf("the common name has %d bytes, want none", len(long.Subject.CommonName))
	}
	for at, want := range map[time.Time]time.Time{
		companyNow:          companyNow.Add(72 * time.Hour),
		end.Add(-time.Hour): end,
		end.Add(time.Hour):  end,
	} {
		if leaf := issue("shop.example.org", at); !leaf.NotAfter.Equal(want) || !leaf.NotBefore.Before(want) {
			t.Errorf("a leaf of %s is valid from %s to %s, want until %s", at, leaf.NotBefore, leaf.NotAfter, want)
		}
	}
}
