package ca_test

import (
	"crypto/x509"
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
