package hsm_test

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"warden"
	"warden/ca/hsm"
	"warden/ca/hsm/protocol"
	"warden/test/softhsm"
	"warden/test/testcluster"
)

func token(t *testing.T) (uri func(string) string, remove func()) {
	uri, env, remove := softhsm.Token(t)
	softhsm.Setenv(t, env)
	return uri, remove
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refused(t *testing.T, err error, code warden.Code, cause string) {
	t.Helper()
	hint := warden.HintOf(err)
	if warden.CodeOf(err) != code || !strings.Contains(err.Error(), cause) || hint == "" || strings.Contains(err.Error()+hint, softhsm.PIN) {
		t.Errorf("error = %v [%s], want %q [%s] with a hint and without the PIN", err, warden.CodeOf(err), cause, code)
	}
}

// issue signs a certificate. CreateCertificate checks the signature.
func issue(key crypto.Signer, algorithm x509.SignatureAlgorithm) error {
	template := &x509.Certificate{SignatureAlgorithm: algorithm}
	_, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return err
}

func TestEnsureCreatesOneKey(t *testing.T) {
	uri, _ := token(t)
	name := uri("root; a+b=ü")
	_, err := hsm.Open(t.Context(), name)
	refused(t, err, warden.CodeNotFound, "no such key")
	var keys [4]crypto.Signer
	var errs [4]error
	var wg sync.WaitGroup
	for i := range keys {
		wg.Go(func() { keys[i], errs[i] = hsm.Ensure(t.Context(), name) })
	}
	wg.Wait()
	key, err := hsm.Open(t.Context(), name)
	must(t, err)
	for i := range keys {
		must(t, errs[i])
		if public := keys[i].Public().(*ecdsa.PublicKey); public.Curve != elliptic.P256() || !public.Equal(key.Public()) {
			t.Errorf("Ensure = %v, want the P-256 key %v", public, key.Public())
		}
	}
	if text := fmt.Sprintf("%#v", key); strings.Contains(text, softhsm.PIN) {
		t.Errorf("the signer prints as %s", text)
	}
	_, err = key.Sign(nil, []byte("short"), crypto.SHA256)
	refused(t, err, warden.CodeInvalid, "digest")
}

func TestConcurrentSignatures(t *testing.T) {
	uri, _ := token(t)
	key, err := hsm.Ensure(t.Context(), uri("root"))
	must(t, err)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if err := issue(key, x509.ECDSAWithSHA256); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

// An RSA or ECDSA key that was imported into the token is found by label or ID, and signs
// certificates. An Ed25519 key is refused.
func TestExistingKeys(t *testing.T) {
	for options, algorithms := range map[string][]x509.SignatureAlgorithm{
		"RSA":                                 {x509.SHA256WithRSA, x509.SHA512WithRSA, x509.SHA384WithRSAPSS},
		"EC -pkeyopt ec_paramgen_curve:P-384": {x509.ECDSAWithSHA384},
		"EC -pkeyopt ec_paramgen_curve:P-521": {x509.ECDSAWithSHA512},
		"ED25519":                             nil,
	} {
		uri, _ := token(t)
		cmd := exec.Command("sh", "-c", "openssl genpkey -out key -algorithm "+options+
			" && softhsm2-util --import key --label own --id 3031 --token "+softhsm.Label+" --pin "+softhsm.PIN)
		cmd.Dir = t.TempDir()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("importing %s = %v: %s", options, err, out)
		}
		for _, name := range []string{"object=own", "id=3031", "id=%30%31;type=private;model=SoftHSM%20v2"} {
			key, err := hsm.Ensure(t.Context(), strings.Replace(uri("own"), "object=own", name, 1))
			if algorithms == nil {
				refused(t, err, warden.CodeUnsupported, "algorithm")
				continue
			}
			must(t, err)
			for _, algorithm := range algorithms {
				must(t, issue(key, algorithm))
			}
		}
	}
}

func TestTokenChangesUnderASigner(t *testing.T) {
	uri, remove := token(t)
	key, err := hsm.Ensure(t.Context(), uri("root"))
	must(t, err)
	remove()
	refused(t, issue(key, 0), warden.CodeUnavailable, "token is not present")
	token(t)
	refused(t, issue(key, 0), warden.CodeUnavailable, "no such key")
	_, err = hsm.Ensure(t.Context(), uri("root"))
	must(t, err)
	refused(t, issue(key, 0), warden.CodeWrongKey, "does not match")
}

// A URI that matches two keys or two tokens is refused with its cause.
func TestAmbiguousURIs(t *testing.T) {
	uri, _ := token(t)
	run := func(script string) {
		t.Helper()
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = t.TempDir()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s = %v: %s", script, err, out)
		}
	}
	run(`for id in 3031 3032; do
		openssl genpkey -out key -algorithm EC -pkeyopt ec_paramgen_curve:P-256
		softhsm2-util --import key --label own --id $id --token ` + softhsm.Label + " --pin " + softhsm.PIN + "; done")
	_, err := hsm.Ensure(t.Context(), uri("own"))
	refused(t, err, warden.CodeInvalid, "several keys")
	_, err = hsm.Open(t.Context(), strings.Replace(uri("own"), "object=own", "object=own;id=3032", 1))
	must(t, err)

	run("softhsm2-util --init-token --free --so-pin officer --label " + softhsm.Label + " --pin " + softhsm.PIN)
	_, err = hsm.Open(t.Context(), uri("own"))
	refused(t, err, warden.CodeInvalid, "several tokens")
}

// A PIN file may have a byte order mark and CRLF. A URI with a bad PIN, syntax or module is refused
// with its cause.
func TestURIs(t *testing.T) {
	uri, _ := token(t)
	dir, pin := t.TempDir(), "pin-value="+softhsm.PIN
	t.Setenv("WARDEN_KMS_PIN_DIR", dir)
	must(t, os.WriteFile(dir+"/right", []byte("\ufeff"+softhsm.PIN+"\r\n"), 0o600))
	must(t, os.WriteFile(dir+"/wrong", []byte(softhsm.PIN+"x"), 0o600))
	must(t, os.Symlink(softhsm.Module, dir+"/module.so"))
	_, err := hsm.Ensure(t.Context(), strings.Replace(uri("root"), pin, "pin-source=file://"+dir+"/right", 1))
	must(t, err)
	for _, c := range []struct {
		from, to string
		code     warden.Code
		cause    string
	}{
		{pin, pin + "x", warden.CodeDenied, "PIN is wrong"},
		{pin, "pin-source=" + dir + "/wrong", warden.CodeDenied, "PIN is wrong"},
		{pin, "", warden.CodeInvalid, "exactly one"},
		{pin, "pin-value=", warden.CodeInvalid, "empty"},
		{pin, pin + "%", warden.CodeInvalid, "hexadecimal"},
		{pin, pin + "&module-path=x", warden.CodeInvalid, "twice"},
		{pin, pin + strings.Repeat("x", protocol.URIBytesMax), warden.CodeInvalid, "more than"},
		{"pin-value", "pin", warden.CodeInvalid, "attribute 4"},
		{"?", " ", warden.CodeInvalid, "semicolon"},
		{"pkcs11", "other", warden.CodeInvalid, "does not start"},
		{"token=", "slot-id=", warden.CodeInvalid, "no token"},
		{"object=root", "", warden.CodeInvalid, "no key"},
		{softhsm.Module, "", warden.CodeInvalid, "no module-path"},
		{softhsm.Module, softhsm.Module + "x", warden.CodeUnavailable, "module is missing"},
		{softhsm.Module, filepath.Dir(softhsm.Module), warden.CodeInvalid, "not a PKCS#11 module"},
		{softhsm.Module, dir + "/module.so", warden.CodeDenied, "library folder"},
	} {
		_, err := hsm.Open(t.Context(), strings.Replace(uri("root"), c.from, c.to, 1))
		refused(t, err, c.code, c.cause)
	}
}

func TestRedact(t *testing.T) {
	for uri, want := range map[string]string{
		"":                                       "",
		"pkcs11:token=a;object=b?pin-value=1234": "pkcs11:token=a;object=b",
		"pkcs11:pin-value=1234;token=a?pin-source=/f":   "pkcs11:token=a?pin-source=/f",
		"pkcs11:token=a?pin-value=12?34&module-path=/m": "pkcs11:token=a?module-path=/m",
		"pkcs11:token=a?pin-value=12;34":                "(invalid URI)",
		"pkcs11:token=a%3Fpin-value%3D1234":             "(invalid URI)",
		"pkcs11:token=a,pin=1234":                       "(invalid URI)",
		"1234":                                          "(invalid URI)",
	} {
		if got := hsm.Redact(uri); got != want {
			t.Errorf("Redact(%q) = %q, want %q", uri, got, want)
		}
	}
}

const anyURI = "pkcs11:object=a?pin-value=" + softhsm.PIN

// fake puts a shell script in the place of warden-kms, and returns its path.
func fake(t *testing.T, script string) string {
	path := filepath.Join(t.TempDir(), "warden-kms")
	must(t, testcluster.WriteProgram(path, []byte("#!/bin/sh\n"+script)))
	t.Setenv("PATH", filepath.Dir(path)+":"+os.Getenv("PATH"))
	return path
}

func TestRunsDoNotOverlap(t *testing.T) {
	fake(t, `mkdir "$0.busy" && sleep 0.05 && rmdir "$0.busy" && echo '{"Result":"AA=="}'`)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			if _, err := hsm.Run(t.Context(), time.Hour, protocol.Request{}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func TestBrokenProgram(t *testing.T) {
	for _, script := range []string{"cat", "cat >&2; exit 1", "kill -9 $$", "exec yes ' '"} {
		fake(t, script)
		_, err := hsm.Open(t.Context(), anyURI)
		refused(t, err, warden.CodeUnavailable, "without an answer")
	}
	fake(t, "exec sleep 3600")
	_, err := hsm.Run(t.Context(), 50*time.Millisecond, protocol.Request{})
	refused(t, err, warden.CodeUnavailable, "did not answer within")
	t.Setenv("PATH", t.TempDir())
	_, err = hsm.Open(t.Context(), anyURI)
	refused(t, err, warden.CodeUnavailable, "not installed")
}

func TestCancelEndsTheProgram(t *testing.T) {
	fifo := fake(t, `seen="$* $(env)"; exec 3>"$0.fifo"; echo "$seen" >&3; exec sleep 3600`) + ".fifo"
	must(t, syscall.Mkfifo(fifo, 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { _, err := hsm.Open(ctx, anyURI); done <- err }()
	pipe, err := os.Open(fifo)
	must(t, err)
	defer pipe.Close()
	_, err = pipe.Read(make([]byte, 1))
	must(t, err)
	cancel()
	refused(t, <-done, warden.CodeUnavailable, "ended before")
	seen, err := io.ReadAll(pipe) // returns when the program has ended
	must(t, err)
	if strings.Contains(string(seen), softhsm.PIN) {
		t.Error("the PIN is in the arguments or the environment")
	}
}
