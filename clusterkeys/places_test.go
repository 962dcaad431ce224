package clusterkeys

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/ca/pemfile"
	"warden/test/softhsm"
)

// BenchmarkPlaces measures for each place of the root key what an issuing CA costs, with the
// opening of that key, and what a node's certificate costs from its CSR to the first check of its
// chain.
//
// Limit: scrypt for the file, and two runs of warden-kms for the HSM. The root key takes no part in
// a node's certificate, but a constrained issuing CA is verified with each chain.
func BenchmarkPlaces(b *testing.B) {
	id, now := warden.NewID(), time.Now()
	uri, env, _ := softhsm.Token(b)
	softhsm.Setenv(b, env)
	recordOf := func(r *api.RotateCARequest) *api.Cluster {
		c, _, err := NewRecord(id, Maker{Now: now, CA: must[*CA](b)(newCA(b.Context(), id, 1, r, now))})
		return must[*api.Cluster](b)(c, err)
	}
	state, inHSM := recordOf(&api.RotateCARequest{}), recordOf(&api.RotateCARequest{Place: api.RootPlace_ROOT_PLACE_HSM, Data: []byte(uri("root"))})
	file := must[[]byte](b)(pemfile.Seal(state.RootCert, must[crypto.Signer](b)(rootKey(b.Context(), state)), []byte("words")))
	orgKey := must[*rsa.PrivateKey](b)(rsa.GenerateKey(rand.Reader, 4096))
	org := &x509.Certificate{Subject: pkix.Name{CommonName: "Org"}, NotAfter: now.AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true}
	for _, p := range []struct {
		name string
		root []byte
		key  func() (crypto.Signer, error)
	}{
		{"state", state.RootCert, func() (crypto.Signer, error) { return rootKey(b.Context(), state) }},
		{"file", state.RootCert, func() (crypto.Signer, error) {
			return pemfile.Key(file, func() ([]byte, error) { return []byte("words"), nil })
		}},
		{"hsm", inHSM.RootCert, func() (crypto.Signer, error) { return rootKey(b.Context(), inHSM) }},
		{"organisation", must[[]byte](b)(x509.CreateCertificate(rand.Reader, org, org, orgKey.Public(), orgKey)), func() (crypto.Signer, error) { return orgKey, nil }},
	} {
		key := must[crypto.Signer](b)(ca.NewKey())
		issuing := func(b *testing.B) []byte {
			return must[[]byte](b)(ca.SignIssuing(p.root, must[crypto.Signer](b)(p.key()), id, 1, key.Public(), now))
		}
		b.Run(p.name+"/issuing", func(b *testing.B) {
			for b.Loop() {
				issuing(b)
			}
		})
		b.Run(p.name+"/node", func(b *testing.B) {
			a := must[*ca.Authority](b)(ca.New(id, p.root, issuing(b), key))
			r := ca.Request{CSR: must[[]byte](b)(ca.NewCSR(must[crypto.Signer](b)(ca.NewKey()))), NodeID: id, Role: ca.RoleWorker, Zone: warden.DefaultZone, TTL: warden.LeafTTLDefault}
			for b.Loop() {
				chain := must[[]*x509.Certificate](b)(ca.ParseChain(a.Chain(must[[]byte](b)(a.Issue(must[*ca.Vetted](b)(a.Vet(r, now)))))))
				must[ca.Identity](b)(ca.Verify(chain, chain[2], ca.VerifyOptions{Now: now}))
			}
		})
	}
}

// A cluster whose root key is offline takes its ID from the root, so Warden must have made that
// root.
func TestFirstCAWithAnOfflineRoot(t *testing.T) {
	id, now := warden.NewID(), time.Now()
	rootKey, key := must[crypto.Signer](t)(ca.NewKey()), must[crypto.Signer](t)(ca.NewKey())
	root := must[[]byte](t)(ca.SignRoot(id, rootKey, now))
	issuing := must[[]byte](t)(ca.SignIssuing(root, rootKey, id, 1, key.Public(), now))
	keyDER := must[[]byte](t)(x509.MarshalPKCS8PrivateKey(key))
	for name, x := range map[string]struct {
		root, key []byte
		wantID    string
	}{
		"Warden's root":          {root, keyDER, id},
		"an organisation's root": {newOrgCA(t, "Top", nil, nil, nil).cert.Raw, keyDER, ""},
		"a damaged key":          {root, []byte("x"), ""},
	} {
		got, _, err := FirstCA(t.Context(), &api.InitRequest{RootCert: x.root, IssuingCert: issuing, IssuingKey: x.key}, now)
		if got != x.wantID || (err == nil) != (x.wantID != "") {
			t.Errorf("FirstCA(%s) = %q, %v, want %q", name, got, err, x.wantID)
		}
	}
}
