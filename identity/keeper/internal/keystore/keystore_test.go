package keystore

import (
	"crypto/tls"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/test/testca"
	"warden/test/testcluster"
)

// TestDerive has Java and OpenSSL read the files during a rotation, when two CAs have one subject.
func TestDerive(t *testing.T) {
	old, next := testca.New(t, "CA"), testca.New(t, "CA")
	task := old.Issue("web")
	id := executor.IdentityFiles{SVID: task.CertPEM(), Key: sensitive.New(task.KeyPEM()), Bundle: slices.Concat(old.CertPEM(), next.CertPEM())}
	// A store does not care who has signed, so the SVID can stand in for the company's leaf.
	if files, err := Derive(id); len(files) != 4 {
		t.Fatalf("Derive(no company certificate) = %d files, %v, want 4", len(files), err)
	}
	id.Company = slices.Concat(task.CertPEM(), old.CertPEM())
	files, err := Derive(id)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, f := range files {
		if err := f.Data.Use(func(b []byte) error { return os.WriteFile(filepath.Join(dir, f.Name), b, 0o600) }); err != nil {
			t.Fatal(err)
		}
		if f.Public != (f.Name == "truststore.p12") {
			t.Errorf("%s: Public = %v", f.Name, f.Public)
		}
	}
	run := func(line string) []byte {
		t.Helper()
		words := strings.Fields(line)
		testcluster.Need(t, words[0])
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		return out
	}
	const show = "openssl pkcs12 -passin pass:changeit -nodes -in "
	for line, certs := range map[string]int{"cat combined.pem": 1, show + "keystore.p12": 1, "cat company-combined.pem": 2, show + "company.p12": 2} {
		text := run(line)
		if pair, err := tls.X509KeyPair(text, text); err != nil || !pair.Leaf.Equal(task.Cert) || len(pair.Certificate) != certs {
			t.Errorf("%s does not print the task's key and %d certificates: %v", line, certs, err)
		}
	}
	const list = "keytool -J-Duser.language=en -list -storepass changeit -keystore "
	if out := run(list + "truststore.p12"); strings.Count(string(out), "trustedCertEntry") != 2 {
		t.Errorf("keytool lists\n%s\nwant two trusted CAs", out)
	}
	for _, entry := range []string{"keystore.p12 -alias 1", "pgjdbc.p12 -alias user"} {
		if out := run(list + entry); !strings.Contains(string(out), "PrivateKeyEntry") {
			t.Errorf("keytool lists %s as\n%s\nwant a key", entry, out)
		}
	}
	if out := run(list + "company.p12 -v"); !strings.Contains(string(out), "Certificate chain length: 2") {
		t.Errorf("keytool lists company.p12 as\n%s\nwant a key with its chain", out)
	}

	id.Key = sensitive.New(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("damaged")}))
	if files, err := Derive(id); files != nil || warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Derive(a damaged key) = %d files, %v, want %s", len(files), err, warden.CodeInvalid)
	}
}
