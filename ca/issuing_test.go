package ca_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/ca"
)

func caNamed(name string) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(1000 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
}

// orgRoot returns a root that Warden did not make.
func orgRoot(key crypto.Signer, change func(*x509.Certificate)) []byte {
	t := caNamed("Example Root")
	if change != nil {
		change(t)
	}
	return got(x509.CreateCertificate(rand.Reader, t, t, key.Public(), key))
}

func wantText(t *testing.T, what string, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("%s = %v, want %q", what, err, text)
	}
}

func TestRootKeys(t *testing.T) {
	curve := func(c elliptic.Curve) crypto.Signer { return got(ecdsa.GenerateKey(c, rand.Reader)) }
	for _, x := range []struct {
		key     crypto.Signer
		refusal string
	}{
		{curve(elliptic.P256()), ""}, {curve(elliptic.P384()), ""}, {curve(elliptic.P521()), ""}, {curve(elliptic.P224()), "curve P-224"},
		{ed25519.NewKeyFromSeed(make([]byte, 32)), ""}, {got(rsa.GenerateKey(rand.Reader, 2048)), ""}, {got(rsa.GenerateKey(rand.Reader, 1024)), "1024 bits"},
	} {
		id, root, key := warden.NewID(), orgRoot(x.key, nil), got(ca.NewKey())
		issuing := got(ca.SignIssuing(root, x.key, id, 1, key.Public(), time.Now()))
		wantText(t, fmt.Sprintf("CheckIssuing(a root with a %T)", x.key), ca.CheckIssuing(id, root, issuing, key, time.Now()), x.refusal)
	}
}

// TestCheckIssuing checks which certificates from an organisation's CA are accepted as the issuing
// CA.
func TestCheckIssuing(t *testing.T) {
	type cert = *x509.Certificate
	id, rootKey, key, now := warden.NewID(), got(ca.NewKey()), got(ca.NewKey()), time.Now()
	for i, x := range []struct {
		root, issuing func(cert)
		refusal       string
	}{
		{nil, nil, ""},
		{nil, func(c cert) { c.NotAfter = now.AddDate(100, 0, 0) }, ""},
		{func(c cert) { c.NotAfter = now.Add(-time.Minute) }, nil, "was valid until"},
		{func(c cert) { c.NotBefore = now.Add(73 * time.Hour) }, nil, "at least 3 days behind"},
		{func(c cert) { c.IsCA = false }, nil, "may not sign certificates"},
		{func(c cert) { c.KeyUsage = x509.KeyUsageCRLSign }, nil, "may not sign certificates"},
		{func(c cert) { c.KeyUsage = 0 }, nil, ""},
		{func(c cert) { c.Subject.Organization = []string{"Example Ltd"} }, nil, ""},
		{func(c cert) { c.MaxPathLenZero = true }, nil, "path length 0"},
		{nil, func(c cert) { c.Subject.CommonName = "Example Root" }, "nameConstraints"},
		{func(c cert) { c.PermittedURIDomains = []string{"example.com"} }, nil, "not permitted"},
		{nil, func(c cert) { c.NotAfter = now.Add(-time.Minute) }, "was valid until"},
		{nil, func(c cert) { c.PermittedURIDomains = nil }, "nameConstraints"},
		{nil, func(c cert) { c.PermittedURIDomains = []string{id, "example.com"} }, "nameConstraints"},
		{nil, func(c cert) { c.MaxPathLenZero = false }, "pathlen:0"},
		{nil, func(c cert) { c.KeyUsage = x509.KeyUsageCertSign }, "cRLSign"},
		{nil, func(c cert) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning} }, "key usage"},
		{nil, func(c cert) { c.PublicKey = rootKey.Public() }, "not for the key"},
	} {
		root, c := orgRoot(rootKey, x.root), caNamed("as the organisation calls it")
		if c.PublicKey, c.MaxPathLenZero, c.PermittedURIDomains = key.Public(), true, []string{id}; x.issuing != nil {
			x.issuing(c)
		}
		issuing := got(x509.CreateCertificate(rand.Reader, c, got(x509.ParseCertificate(root)), c.PublicKey, rootKey))
		wantText(t, fmt.Sprintf("CheckIssuing(case %d)", i), ca.CheckIssuing(id, root, issuing, key, now), x.refusal)
	}
}

// A certificate that looks like a node's is refused if the organisation's CA or one of its other
// CAs has signed it.
func TestOthersUnderTheRoot(t *testing.T) {
	id, rootKey := warden.NewID(), got(ca.NewKey())
	e := eraUnder(id, orgRoot(rootKey, nil), rootKey)
	sibling, siblingKey := caUnder(t, caNamed("Web servers"), e.root, rootKey)
	leaf := got(x509.ParseCertificate(e.chain[0]))
	leaf.ExtraExtensions = slices.DeleteFunc(leaf.Extensions, func(x pkix.Extension) bool { return !x.Id.Equal(ca.ZoneOID) })
	direct, beside := got(x509.CreateCertificate(rand.Reader, leaf, e.root, leaf.PublicKey, rootKey)), got(x509.CreateCertificate(rand.Reader, leaf, sibling, leaf.PublicKey, siblingKey))
	for i, chain := range [][][]byte{{direct}, {direct, e.issuing.Raw}, {direct, e.root.Raw}, {beside, sibling.Raw}, {beside, e.issuing.Raw, sibling.Raw}} {
		_, err := ca.Verify(parseAll(chain), e.root, ca.VerifyOptions{Now: time.Now()})
		wantCode(t, fmt.Sprint("chain ", i), err, warden.CodeUnauthentic)
	}
	nameless := parseAll(e.chain)
	nameless[0].Subject.Organization = nil
	_, err := ca.Verify(nameless, e.root, ca.VerifyOptions{Now: time.Now()})
	wantCode(t, "a leaf that names no cluster", err, warden.CodeUnauthentic)
}

// The CAs for Docker's API and for workloads are their own trust anchors, and can sign no other CA.
func TestCAsOutsideTheChain(t *testing.T) {
	id := warden.NewID()
	for name, create := range map[string]func() ([]byte, crypto.Signer, error){
		"NewAPICA":      func() ([]byte, crypto.Signer, error) { return ca.NewAPICA(id) },
		"NewWorkloadCA": func() ([]byte, crypto.Signer, error) { return ca.NewWorkloadCA(id, "example.org", now) },
	} {
		der, key, err := create()
		if err != nil {
			t.Fatalf("%s() = %v", name, err)
		}
		cert := got(x509.ParseCertificate(der))
		if !ca.SelfSigned(cert) || !cert.MaxPathLenZero || !ca.SameKey(cert.PublicKey, key.Public()) {
			t.Errorf("%s() = %s with path length %d, want a self-signed CA with path length 0, and its key", name, cert.Subject, cert.MaxPathLen)
		}
	}
}

func TestSortChain(t *testing.T) {
	rootKey := got(ca.NewKey())
	root := got(x509.ParseCertificate(orgRoot(rootKey, nil)))
	middle, middleKey := caUnder(t, caNamed("middle"), root, rootKey)
	low, _ := caUnder(t, caNamed("low"), middle, middleKey)
	namesake, _ := caUnder(t, caNamed("middle"), root, rootKey)
	back := got(x509.ParseCertificate(got(x509.CreateCertificate(rand.Reader, root, middle, rootKey.Public(), middleKey))))
	type certs = []*x509.Certificate
	for _, in := range []certs{{low, middle, root}, {root, middle, low}, {middle, root, low}} {
		if chain, err := ca.SortChain(in, time.Now()); !slices.Equal(chain, certs{low, middle, root}) {
			t.Errorf("SortChain(%s first) = %d certificates, %v", in[0].Subject, len(chain), err)
		}
	}
	for refusal, in := range map[string]certs{"in a loop": {middle, back}, "loop": {low, middle, back}, "not in one chain": {low, root}, "does not hold": {low, namesake}, "limit": slices.Repeat(certs{low}, 17)} {
		_, err := ca.SortChain(in, time.Now())
		wantText(t, "SortChain()", err, refusal)
	}
}
