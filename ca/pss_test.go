package ca_test

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/ca"
	"warden/test/testcluster"
)

const withPSS = " -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:"

// openSSL returns a function that runs openssl in a folder with rsa.key, and returns its output.
func openSSL(t *testing.T) func(line string) []byte {
	testcluster.Need(t, "openssl")
	dir := t.TempDir()
	run := func(line string) []byte {
		t.Helper()
		var said strings.Builder
		cmd := exec.Command("openssl", strings.Fields(line)...)
		cmd.Dir, cmd.Stderr = dir, &said
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("openssl %s: %v\n%s", line, err, &said)
		}
		return out
	}
	run("genrsa -out rsa.key 2048")
	return run
}

// A CSR that is signed with RSA-PSS is accepted with various salt lengths, unless it was changed.
// An unsupported hash or key type is refused with a hint.
func TestPSSRequests(t *testing.T) {
	openssl := openSSL(t)
	const request = "req -new -subj /CN=host -outform DER "
	for _, options := range []string{"max", "digest", "0", "20", "max -sha384", "max -sha512"} {
		der := openssl(request + "-key rsa.key" + withPSS + options)
		if _, err := ca.ParseOutsideCSR(der); err != nil {
			t.Errorf("ParseOutsideCSR(salt %s) = %v", options, err)
		}
		_, err := ca.ParseOutsideCSR([]byte(strings.Replace(string(der), "host", "bank", 1)))
		wantCode(t, "a changed request with salt "+options, err, warden.CodeUnauthentic)
	}
	// These requests are authentic, so the refusal must name another cause.
	for options, hint := range map[string]string{
		"-key rsa.key" + withPSS + "max -sha1":                      "-sha256",
		"-key rsa.key" + withPSS + "max -sigopt rsa_mgf1_md:sha512": "MGF1",
		"-key rsa.key -sha3-256":                                    "-sha256",
		"-key rsa.key -md5":                                         "-sha256",
		"-newkey rsa-pss -nodes -keyout pss.key":                    "plain RSA key",
	} {
		_, err := ca.ParseOutsideCSR(openssl(request + options))
		if warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(warden.HintOf(err), hint) {
			t.Errorf("ParseOutsideCSR(%s) = %v (hint: %s), want %s and a hint with %q", options, err, warden.HintOf(err), warden.CodeInvalid, hint)
		}
	}
}

// A request's signature does not cover the parameters of RSA-PSS, so each of them is checked.
func TestPSSParameters(t *testing.T) {
	type algorithm = pkix.AlgorithmIdentifier
	type parameters struct {
		Hash    algorithm `asn1:"explicit,tag:0"`
		Mask    algorithm `asn1:"explicit,tag:1"`
		Salt    int       `asn1:"explicit,tag:2"`
		Trailer int       `asn1:"explicit,tag:3"`
	}
	with := func(id asn1.ObjectIdentifier, parameters any) algorithm {
		return algorithm{Algorithm: id, Parameters: asn1.RawValue{FullBytes: got(asn1.Marshal(parameters))}}
	}
	pss, mgf1 := asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 10}, asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 8}
	hash, unknown := algorithm{Algorithm: []int{2, 16, 840, 1, 101, 3, 4, 2, 1}}, algorithm{Algorithm: []int{2, 25, 1}}
	key := got(rsa.GenerateKey(rand.Reader, 2048))
	for _, x := range []struct {
		name       string
		holder     crypto.Signer
		parameters parameters
		want       warden.Code
	}{
		{"good", key, parameters{hash, with(mgf1, hash), 20, 1}, ""},
		{"a key that is not RSA", got(ca.NewKey()), parameters{hash, with(mgf1, hash), 20, 1}, warden.CodeInvalid},
		{"an unknown hash", key, parameters{unknown, with(mgf1, unknown), 20, 1}, warden.CodeInvalid},
		{"an unknown mask", key, parameters{hash, with(unknown.Algorithm, hash), 20, 1}, warden.CodeInvalid},
		{"a negative salt", key, parameters{hash, with(mgf1, hash), -1, 1}, warden.CodeInvalid},
		{"a salt longer than the key", key, parameters{hash, with(mgf1, hash), key.Size() + 1, 1}, warden.CodeInvalid},
		{"another trailer", key, parameters{hash, with(mgf1, hash), 20, 2}, warden.CodeInvalid},
	} {
		content := got(x509.ParseCertificateRequest(request(t, x.holder, &x509.CertificateRequest{}))).RawTBSCertificateRequest
		digest := sha256.Sum256(content)
		signature := got(rsa.SignPSS(rand.Reader, key, crypto.SHA256, digest[:], &rsa.PSSOptions{SaltLength: 20}))
		der := got(asn1.Marshal([]any{asn1.RawValue{FullBytes: content}, with(pss, x.parameters), asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}}))
		_, err := ca.ParseOutsideCSR(der)
		wantCode(t, "ParseOutsideCSR("+x.name+")", err, x.want)
	}
}

// TestPSSCertificates checks that a chain with RSA-PSS works, or fails with a hint that mends it.
func TestPSSCertificates(t *testing.T) {
	openssl := openSSL(t)
	parse := func(der []byte) *x509.Certificate {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	openssl("req -x509 -subj /CN=root -key rsa.key -out root.pem" + withPSS + "max")
	root := parse(openssl("x509 -in root.pem -outform DER"))
	openssl("req -new -subj /CN=issuing -newkey ed25519 -nodes -keyout issuing.key -out issuing.csr")
	key, err := ca.ParseKey(openssl("pkey -in issuing.key -outform DER"))
	if err != nil {
		t.Fatal(err)
	}
	const sign = "x509 -req -in issuing.csr -CA root.pem -CAkey rsa.key -outform DER" + withPSS
	good, bad := parse(openssl(sign+"digest")), parse(openssl(sign+"max"))
	if chain, err := ca.SortChain([]*x509.Certificate{root, good}, time.Now()); err != nil || !slices.Equal(chain, []*x509.Certificate{good, root}) {
		t.Errorf("SortChain(a salt as long as the hash) = %v", err)
	}
	_, sorting := ca.SortChain([]*x509.Certificate{root, bad}, time.Now())
	for what, err := range map[string]error{"SortChain": sorting, "CheckIssuing": ca.CheckIssuing(warden.NewID(), root.Raw, bad.Raw, key, time.Now())} {
		if !strings.Contains(warden.HintOf(err), "rsa_pss_saltlen:digest") {
			t.Errorf("%s(the longest salt) = %v (hint: %s), want a hint about the salt", what, err, warden.HintOf(err))
		}
	}
	_, err = ca.ParseRoot(openssl("req -x509 -subj /CN=root -newkey rsa-pss -nodes -keyout pss.key -outform DER"), time.Now())
	wantText(t, "a root with a key of the type RSA-PSS", err, "type RSA-PSS")
}
