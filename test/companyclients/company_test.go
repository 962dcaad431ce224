package companyclients

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net/url"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/identity"
	"warden/internal/keys/companyca"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
	"warden/test/companytest"
)

const (
	domain = "shop.example.org"
	www    = "www." + domain
)

// A company has a root and an issuing CA, which signs with OpenSSL.
type company struct {
	*companytest.Company
	t *testing.T
}

// newCompany returns a company whose CAs have the name in their subjects.
func newCompany(t *testing.T, name string, change ...func(root, issuing *x509.Certificate)) company {
	rename := func(root, issuing *x509.Certificate) {
		root.Subject.Organization, issuing.Subject.Organization = []string{name}, []string{name}
	}
	return company{companytest.New(t, time.Now(), append(change, rename)...), t}
}

// An authority is a CA directly below a company's issuing CA.
type authority struct {
	ca.CompanyAuthority
	company company
	crl     []byte // the list that the cluster has stored
}

// tryInstall takes a new cluster through the request and the installation of a company CA. If the
// installation fails, the result still has the CA that the company has signed.
func (c company) tryInstall(clientAuth bool) (authority, error) {
	t := c.t
	t.Helper()
	keyset, err := secrets.NewKeyset()
	check(t, err)
	cluster := &api.Cluster{Id: warden.NewID()}
	cluster.Keyset, err = keyset.Bytes()
	check(t, err)
	_, err = companyca.Request(cluster, &api.CompanyLimits{Domains: []string{domain}, ClientAuth: clientAuth}, time.Now())
	check(t, err)

	request := cluster.CompanyCa.Request
	a := authority{company: c}
	a.Cert = c.SignWithOpenSSL(t, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: request.Csr}))
	a.NotAfter = a.Cert.NotAfter
	a.Key, err = sealedkeys.OpenKey(keyset, cluster.Id, request.SealedKey, identity.CompanyKeyPurpose)
	check(t, err)
	_, err = companyca.Install(cluster, &api.CompanyInstall{Certs: [][]byte{a.Cert.Raw, c.Issuing.Raw, c.Root.Raw}}, time.Now())
	installed := cluster.CompanyCa.Newest()
	a.Limits.ClientAuth, a.crl = installed.GetLimits().GetClientAuth(), installed.GetCrl()
	return a, err
}

// install returns a company CA for servers.
func (c company) install() authority {
	c.t.Helper()
	a, err := c.tryInstall(false)
	check(c.t, err)
	return a
}

// workloadCA returns a CA for SVIDs below the company's issuing CA. Warden has no such CA: the rows
// that use it show why.
func (c company) workloadCA(dnsDomains, uriDomains []string) authority {
	c.t.Helper()
	a := authority{company: c}
	a.Key = newKey(c.t)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{CommonName: "Workload CA " + warden.NewID()}, NotBefore: c.Issuing.NotBefore, NotAfter: c.Issuing.NotAfter,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
		PermittedDNSDomains: dnsDomains, PermittedURIDomains: uriDomains, PermittedDNSDomainsCritical: true,
	}, c.Issuing, a.Key.Public(), c.IssuingKey)
	check(c.t, err)
	a.Cert, err = x509.ParseCertificate(der)
	check(c.t, err)
	return a
}

// leaf returns a leaf as a task gets it.
func (a authority) leaf(names ...string) tls.Certificate {
	return a.withChain(func(pub crypto.PublicKey) ([]byte, error) {
		return a.Issue(pub, names, time.Now(), warden.IdentityTTL)
	})
}

// forge returns a server's leaf that Warden would not issue, with the names of the template.
func (a authority) forge(template x509.Certificate) tls.Certificate {
	template.NotBefore, template.NotAfter = a.Cert.NotBefore, a.Cert.NotAfter
	template.KeyUsage, template.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	return a.withChain(func(pub crypto.PublicKey) ([]byte, error) {
		return x509.CreateCertificate(rand.Reader, &template, a.Cert, pub, a.Key)
	})
}

// svid returns an SVID of the service app.
func (a authority) svid(trustDomain string, dnsNames ...string) tls.Certificate {
	issuer := *a.Cert
	// IssueSVID reads the trust domain here.
	issuer.URIs = []*url.URL{{Scheme: "spiffe", Host: trustDomain}}
	names := ca.SVIDNames{Path: "/prod/app", Subject: pkix.Name{CommonName: "app", OrganizationalUnit: []string{"prod"}}, DNS: dnsNames}
	return a.withChain(func(pub crypto.PublicKey) ([]byte, error) {
		return ca.IssueSVID(&issuer, a.Key, pub, names, time.Now(), warden.IdentityTTL)
	})
}

// withChain has a new key certified, and adds all CAs but the root.
func (a authority) withChain(issue func(crypto.PublicKey) ([]byte, error)) tls.Certificate {
	t := a.company.t
	t.Helper()
	key := newKey(t)
	der, err := issue(key.Public())
	check(t, err)
	return tls.Certificate{Certificate: [][]byte{der, a.Cert.Raw, a.company.Issuing.Raw}, PrivateKey: key}
}

func newKey(t testing.TB) crypto.Signer {
	t.Helper()
	key, err := ca.NewKey()
	check(t, err)
	return key
}
