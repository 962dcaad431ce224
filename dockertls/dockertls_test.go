package dockertls

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca/pemfile"
	"warden/clusterkeys"
	"warden/test/testca"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// The server's certificate names only the usable hosts and the local address. It is reused until
// the hosts or the CA change, a day passes, or the clock is set back.
func TestIssuer(t *testing.T) {
	now := time.Now()
	cluster, _, err := clusterkeys.NewRecord(warden.NewID(), clusterkeys.Maker{Now: now, LeafTTL: warden.LeafTTLDefault})
	if err != nil {
		t.Fatal(err)
	}
	var issuer Issuer
	hosts, local := []string{"M1.example.", "10.0.0.1", "", "0.0.0.0", "*.example", "büro"}, netip.MustParseAddr("192.0.2.1")
	var last *tls.Certificate
	expect := func(when string, fresh bool, valid ...string) {
		t.Helper()
		cert := must(issuer.Certificate(cluster, hosts, local, now))
		if (cert != last) != fresh {
			t.Errorf("%s: a new certificate = %t, want %t", when, !fresh, fresh)
		}
		last = cert
		leaf, roots := must(x509.ParseCertificate(cert.Certificate[0])), x509.NewCertPool()
		roots.AddCert(must(x509.ParseCertificate(cluster.ApiCaCert)))
		for _, host := range valid {
			if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host, CurrentTime: now}); err != nil {
				t.Errorf("%s: Verify(%s) = %v", when, host, err)
			}
		}
		if len(leaf.DNSNames)+len(leaf.IPAddresses) != len(valid) {
			t.Errorf("%s: the certificate names %v and %v, want %v", when, leaf.DNSNames, leaf.IPAddresses, valid)
		}
	}
	expect("at first", true, "m1.example", "10.0.0.1", "192.0.2.1")
	now = now.Add(reissueAfter - time.Second)
	expect("on the same day", false, "m1.example", "10.0.0.1", "192.0.2.1")
	hosts = []string{"10.0.0.2"}
	expect("with a new address", true, "10.0.0.2", "192.0.2.1")
	now = now.Add(reissueAfter)
	expect("a day later", true, "10.0.0.2", "192.0.2.1")
	now = now.Add(-1000 * time.Hour)
	expect("after the clock was set back", true, "10.0.0.2", "192.0.2.1")
	if err := clusterkeys.NextEpoch(cluster); err != nil {
		t.Fatal(err)
	}
	expect("with a new CA", true, "10.0.0.2", "192.0.2.1")
	if _, err := issuer.Certificate(&api.Cluster{}, hosts, local, now); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("Certificate(no API CA) = %v, want [unavailable]", err)
	}
}

func pathsIn(dir string) Paths {
	return Paths{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), CA: filepath.Join(dir, "ca.pem")}
}

var quiet = slog.New(slog.DiscardHandler)

func expired(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }

// Open accepts PEM files from Windows and with blocks in another order. It names the cause if a
// file is unusable or the certificate does not suit a server.
func TestOpen(t *testing.T) {
	root := testca.New(t, "root")
	server := root.Issue("m1", testca.Server("10.0.0.1"))
	write := func(data ...[]byte) func(string) {
		return func(path string) { testca.Replace(t, path, slices.Concat(data...)) }
	}
	for name, c := range map[string]struct {
		holder testca.Holder
		file   string
		change func(path string)
		want   string
	}{
		"as Windows saves it": {server, "cert.pem", write([]byte("\xef\xbb\xbf"), bytes.ReplaceAll(server.CertPEM(), []byte("\n"), []byte("\r\n"))), ""},
		"the leaf last":       {server, "cert.pem", write(root.CertPEM(), server.KeyPEM(), server.CertPEM()), ""},
		"a missing file":      {server, "ca.pem", func(path string) { os.Remove(path) }, "ca.pem: there is no such file"},
		"a pipe":              {server, "key.pem", func(path string) { os.Remove(path); syscall.Mkfifo(path, 0o600) }, "not a regular file"},
		"a huge file":         {server, "ca.pem", write(make([]byte, pemfile.BytesMax+1)), "reading --tls-ca"},
		"another key":         {server, "key.pem", write(root.KeyPEM()), "does not belong"},
		"swapped files":       {server, "cert.pem", write(server.KeyPEM()), "reading --tls-cert"},
		"no CA":               {server, "ca.pem", write(server.CertPEM()), "no certificate of a CA"},
		"a client's":          {root.Issue("alice"), "", nil, "not for servers"},
		"only a common name":  {root.Issue("m1", func(c *x509.Certificate) { c.ExtKeyUsage = nil }), "", nil, "names no host"},
	} {
		dir := c.holder.Folder(root)
		if c.change != nil {
			c.change(filepath.Join(dir, c.file))
		}
		switch f, err := Open(pathsIn(dir), quiet); {
		case c.want == "" && (err != nil || !f.Certificate().Leaf.Equal(server.Cert) || !bytes.Equal(f.Signer(), root.Cert.Raw)):
			t.Errorf("Open(%s) = %v, want the server's certificate under its root", name, err)
		case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
			t.Errorf("Open(%s) = %v, want an error with %q", name, err, c.want)
		}
	}
}

// Refresh keeps the old certificate and reports a trouble until both the new certificate and its
// key are there. A new CA takes effect at once.
func TestRefresh(t *testing.T) {
	root, other := testca.New(t, "root"), testca.New(t, "other")
	old, next := root.Issue("m1", testca.Server("10.0.0.1"), expired), root.Issue("m1", testca.Server("10.0.0.1"))
	paths := pathsIn(old.Folder(root))
	f := must(Open(paths, quiet))
	voucher := must(f.Vouch([]*x509.Certificate{root.Issue("alice").Cert}, time.Now()))
	expect := func(when string, cert testca.Holder, trouble warden.Code, trusted bool) {
		t.Helper()
		f.Refresh()
		if err := f.Trouble(time.Now()); !f.Certificate().Leaf.Equal(cert.Cert) || warden.CodeOf(err) != trouble || f.Trusts(voucher) != trusted {
			t.Errorf("%s: Trouble = %v and Trusts = %t, want [%s], %t and the certificate %v", when, err, f.Trusts(voucher), trouble, trusted, cert.Cert.SerialNumber)
		}
	}
	expect("at first", old, warden.CodeExpired, true)
	testca.Replace(t, paths.Cert, next.CertPEM())
	expect("with half of the new pair", old, warden.CodeWrongKey, true)
	testca.Replace(t, paths.CA, other.CertPEM())
	expect("with another CA", old, warden.CodeWrongKey, false)
	testca.Replace(t, paths.Key, next.KeyPEM())
	expect("with the new pair", next, "", false)
}

// Vouch returns the subject of a valid client certificate, and the earliest expiry in its chain.
// Other chains, including those under a cluster's node CA, are refused with the cause and a hint.
func TestVouch(t *testing.T) {
	root := testca.New(t, "root")
	f := must(Open(pathsIn(root.Issue("m1", testca.Server("10.0.0.1")).Folder(root)), quiet))
	soon := time.Now().Add(time.Hour).Truncate(time.Second)
	between := root.Issue("between", testca.CA, func(c *x509.Certificate) { c.NotAfter = soon })
	alice := between.Issue("Alice")
	if v, err := f.Vouch([]*x509.Certificate{alice.Cert, between.Cert}, time.Now()); err != nil || v.Subject != "CN=alice,O=acme" || !v.NotAfter.Equal(soon) {
		t.Errorf("Vouch = %v, %v, want alice until %v", v, err, soon)
	}
	bob := root.Issue("bob")
	serversOnly := root.Issue("servers", testca.CA, testca.Server("10.0.0.1"))
	issuing := root.Issue("issuing", testca.CA, func(c *x509.Certificate) { c.Subject.Organization = []string{warden.NewID()} })
	renamed := root.Issue("renamed", testca.CA, func(c *x509.Certificate) { c.PermittedURIDomains = []string{warden.NewID()} })
	// RSA-PSS with all default parameters is a form that crypto/x509 does not know.
	pss := root.Issue("alice")
	pss.Cert = &x509.Certificate{NotAfter: soon, RawSubject: pss.Cert.RawSubject,
		Raw: []byte("\x30\x11\x30\x00\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a\x30\x00")}
	for _, c := range []struct {
		want  string
		chain []testca.Holder
	}{
		{"RSA-PSS signature", []testca.Holder{pss}},
		{"CA of a cluster's nodes", []testca.Holder{issuing.Issue("alice"), issuing}},
		{"CA of a cluster's nodes", []testca.Holder{renamed.Issue("alice"), renamed}},
		{"no valid chain", []testca.Holder{alice}},
		{"no valid chain", []testca.Holder{testca.New(t, "root").Issue("alice")}},
		{"no valid chain", []testca.Holder{bob.Issue("alice"), bob}},
		{"no valid chain", []testca.Holder{serversOnly.Issue("alice"), serversOnly}},
		{"more than 4", []testca.Holder{alice, between, root, root, root}},
		{"not for clients", []testca.Holder{root.Issue("alice", testca.Server("10.0.0.1"))}},
		{"expired at", []testca.Holder{root.Issue("alice", expired)}},
		{"not valid before", []testca.Holder{root.Issue("alice", func(c *x509.Certificate) { c.NotBefore = soon })}},
		{"subject is empty", []testca.Holder{root.Issue("", func(c *x509.Certificate) { c.Subject.Organization = nil })}},
	} {
		var chain []*x509.Certificate
		for _, h := range c.chain {
			chain = append(chain, h.Cert)
		}
		if v, err := f.Vouch(chain, time.Now()); err == nil || v.Subject != "" || !strings.Contains(err.Error(), c.want) || warden.HintOf(err) == "" {
			t.Errorf("Vouch(%s) = %v, %v, want an error with %q and a hint", chain[0].Subject, v, err, c.want)
		}
	}
	if _, err := (*Files)(nil).Vouch([]*x509.Certificate{bob.Cert}, time.Now()); warden.CodeOf(err) != warden.CodeDenied {
		t.Errorf("Vouch without files = %v, want [denied]", err)
	}
}
