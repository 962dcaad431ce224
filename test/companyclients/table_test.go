package companyclients

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"slices"
	"strings"
	"testing"

	"warden/test/companytest"
	"warden/test/testcluster"
)

// A row is a server's certificate, and the clients that accept it.
type row struct {
	what       string
	host       string // the name that the client calls
	cert       tls.Certificate
	acceptedBy []string
	lists      []byte // the revocation lists that the client checks, in PEM; nil for no check
}

var (
	everyClient = []string{"OpenSSL", "Go", "Java", "Python", "GnuTLS", "Node", "libpq", "nginx", "Chromium"}
	noClient    []string
)

// table returns the rows, and the CAs that the clients trust. Each row's chain leads to exactly one
// of these CAs, so that one run of a client serves for all rows.
func table(t *testing.T) (rows []row, trusted []*x509.Certificate) {
	example := newCompany(t, "Example")
	installed := example.install()

	narrow := newCompany(t, "Narrow", func(_, issuing *x509.Certificate) { issuing.MaxPathLenZero = true })
	tooDeep, err := narrow.tryInstall(false)
	if err == nil || !strings.Contains(err.Error(), "path length 0") {
		t.Errorf("the installation below a CA with path length 0 = %v, want a refusal that names the path length", err)
	}
	rootless := newCompany(t, "Rootless")

	const trustDomain = "cluster.example.org"
	free := example.workloadCA(nil, nil)
	constrained := example.workloadCA([]string{domain}, []string{trustDomain})
	allButChromium := slices.DeleteFunc(slices.Clone(everyClient), func(name string) bool { return name == "Chromium" })
	long := strings.Repeat("a", 60) + "." + domain
	named := func(name string) x509.Certificate { return x509.Certificate{Subject: pkix.Name{CommonName: name}} }
	withAddress := x509.Certificate{DNSNames: []string{www}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}

	return []row{
		{what: "a task's leaf", host: www, cert: installed.leaf(www), acceptedBy: everyClient},
		{what: "a task's leaf, by its second name", host: domain, cert: installed.leaf(www, domain), acceptedBy: everyClient},
		{what: "a leaf without a subject", host: long, cert: installed.leaf(long), acceptedBy: everyClient},
		{what: "a task's leaf, by a name that it lacks", host: "db." + domain, cert: installed.leaf(www), acceptedBy: noClient},
		{what: "a parent with path length 0", host: www, cert: tooDeep.leaf(www), acceptedBy: noClient},
		{what: "only the issuing CA is trusted", host: www, cert: rootless.install().leaf(www),
			acceptedBy: []string{"Go", "Java", "GnuTLS", "Chromium"}},

		// A thief of the CA's key can make these.
		{what: "a foreign DNS name", host: "mail.example.org", cert: installed.leaf("mail.example.org"), acceptedBy: noClient},
		{what: "an IP address", host: "127.0.0.1", cert: installed.forge(withAddress), acceptedBy: noClient},
		{what: "only a foreign common name", host: "mail.example.org", cert: installed.forge(named("mail.example.org")),
			acceptedBy: noClient},
		{what: "only a common name without a dot", host: "intranet", cert: installed.forge(named("intranet")),
			acceptedBy: []string{"OpenSSL", "Python", "Node", "libpq", "nginx"}},

		// These show why the workload CA is not below the company's root.
		{what: "an SVID without constraints", host: www, cert: free.svid(trustDomain, "app", www), acceptedBy: everyClient},
		{what: "an SVID under constraints", host: www, cert: constrained.svid(trustDomain, "app", www), acceptedBy: noClient},
		{what: "such an SVID without the bare name", host: www, cert: constrained.svid(trustDomain, www), acceptedBy: allButChromium},
		{what: "such an SVID of a foreign trust domain", host: www, cert: constrained.svid("other.example.org", www),
			acceptedBy: []string{"GnuTLS"}},
	}, []*x509.Certificate{example.Root, narrow.Root, rootless.Issuing}
}

// TestClients holds the table for all clients but Chromium.
func TestClients(t *testing.T) {
	testcluster.Need(t, "openssl")
	rows, trusted := table(t)
	for _, c := range []client{openSSL, goClient, java, python, gnuTLS, node, libpq, nginx} {
		t.Run(c.name, func(t *testing.T) { c.wantVerdicts(t, rows, trusted...) })
	}
}

// TestChromium holds the table for Chromium, which another tier installs.
func TestChromium(t *testing.T) {
	testcluster.Need(t, "openssl")
	rows, trusted := table(t)
	chromium.wantVerdicts(t, rows, trusted...)
}

// TestRevocationLists lets clients check a list for each CA of the chain.
func TestRevocationLists(t *testing.T) {
	testcluster.Need(t, "openssl")
	example := newCompany(t, "Example")
	installed := example.install()
	leaf, stored := installed.leaf(www), companytest.ListPEM(installed.crl)
	rows := []row{
		{what: "all lists", host: www, cert: leaf, lists: append(example.Lists(t), stored...), acceptedBy: everyClient},
		{what: "only the company's lists", host: www, cert: leaf, lists: example.Lists(t), acceptedBy: noClient},
		{what: "a revoked CA", host: www, cert: leaf, lists: append(example.Lists(t, installed.Cert), stored...), acceptedBy: noClient},
	}
	for _, c := range []client{openSSL, libpq, nginx} {
		t.Run(c.name, func(t *testing.T) { c.wantVerdicts(t, rows, example.Root) })
	}
}
