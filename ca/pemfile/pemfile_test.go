package pemfile_test

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"warden"
	"warden/ca/pemfile"
	"warden/test/testcluster"
)

const (
	secret = "sésame"
	pass   = " -passout pass:" + secret
)

// openssl returns a function that runs openssl in a folder with the P-256 key ec and its
// certificate crt.
func openssl(t *testing.T) func(args string, stdin ...byte) string {
	testcluster.Need(t, "openssl")
	dir := t.TempDir()
	run := func(args string, stdin ...byte) string {
		t.Helper()
		var stderr bytes.Buffer
		cmd := exec.Command("openssl", strings.Fields(args)...)
		cmd.Dir, cmd.Stdin, cmd.Stderr = dir, bytes.NewReader(stdin), &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("openssl %s = %v: %s", args, err, &stderr)
		}
		return string(out)
	}
	run("ecparam -genkey -name prime256v1 -out ec")
	run("req -x509 -key ec -subj /CN=a -out crt")
	return run
}

func given(s string) func() ([]byte, error) { return func() ([]byte, error) { return []byte(s), nil } }

func publicPEM(key crypto.Signer) string {
	der, _ := x509.MarshalPKIXPublicKey(key.Public())
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

func refused(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || warden.HintOf(err) == "" || warden.CodeOf(err) == warden.CodeInternal {
		t.Errorf("error = %v, want %q with a code and a hint", err, want)
	}
}

// Key reads these formats of openssl. It asks once for a passphrase if the key is encrypted, never
// otherwise, and says when the passphrase is wrong.
func TestKeyFormats(t *testing.T) {
	run := openssl(t)
	run("genrsa -out rsa 2048")
	run("ecparam -genkey -name secp384r1 -out p384")
	run("ecparam -genkey -name secp521r1 -out p521")
	run("genpkey -algorithm ed25519 -out ed")
	for _, name := range []string{"ec", "rsa", "p384", "p521", "ed"} {
		want := run("pkey -pubout -in " + name)
		forms := []string{"pkey -text", "pkey -outform DER", "pkcs8 -topk8 -nocrypt -outform DER"}
		for _, options := range []string{"", "-outform DER", "-scrypt", "-v2 des3 -v2prf hmacWithSHA1", "-v2 aes128 -v2prf hmacWithSHA512"} {
			forms = append(forms, "pkcs8 -topk8 "+options+pass)
		}
		if name != "ed" {
			forms = append(forms, "pkey -traditional", "pkey -traditional -aes256"+pass, "pkey -traditional -des3"+pass)
		}
		for _, form := range forms {
			file, asked := []byte(run(form+" -in "+name)), 0
			key, err := pemfile.Key(file, func() ([]byte, error) { asked++; return []byte(secret), nil })
			if err != nil || publicPEM(key) != want || asked != strings.Count(form, pass) {
				t.Errorf("Key(%s of %s) = %v after %d prompts, want the key", form, name, err, asked)
			}
			if asked > 0 {
				_, err = pemfile.Key(file, given("other"))
				refused(t, err, "passphrase of the private key is wrong")
			}
		}
	}
}

func wide(order binary.AppendByteOrder, s string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	run := openssl(t)
	a, b := run("x509 -text -in crt"), run("req -x509 -key ec -subj /CN=b")
	rest := run("ecparam -name prime256v1") + run("ec -aes128 -in ec"+pass) + a + b + run("x509 -in crt -addtrust serverAuth")
	file, want := b+rest, run("pkey -pubout -in ec")
	for name, text := range map[string]string{
		"CRLF":           strings.ReplaceAll(file, "\n", "\r\n"),
		"CR":             strings.ReplaceAll(file, "\n", "\r"),
		"one line":       strings.ReplaceAll(file, "\n", " "),
		"indented":       strings.ReplaceAll(file, "\n", " \n\t\u00a0 "),
		"no-break space": strings.ReplaceAll(file, " ", "\u00a0"),
		"marks":          "\ufeff" + b + "\ufeff" + rest,
		"UTF-16LE":       wide(binary.LittleEndian, "\ufeff"+file),
		"UTF-16BE":       wide(binary.BigEndian, file),
		"two encodings":  b + wide(binary.LittleEndian, "\ufeff"+rest),
		"no newline":     strings.TrimSpace(b) + strings.TrimSpace(rest),
		"text around":    "0 s:CN=Zoë\n--- BEGIN OF CHAIN ---\n" + file + "Regards\n-----\n",
		"twice":          file + file,
		"largest":        file + strings.Repeat("\x00", pemfile.BytesMax-len(file)),
		"DER":            run("x509 -outform DER", []byte(b)...) + run("x509 -in crt -outform DER") + run("ec -in ec -outform DER") + "\n",
	} {
		certs, err := pemfile.Certificates([]byte(text))
		if err != nil || len(certs) != 2 || certs[0].Subject.CommonName != "b" || certs[1].Subject.CommonName != "a" {
			t.Errorf("Certificates(%s) = %d certificates, %v, want b and a", name, len(certs), err)
		}
		if key, err := pemfile.Key([]byte(text), given(secret)); err != nil || publicPEM(key) != want {
			t.Errorf("Key(%s) = %v, want the key", name, err)
		}
	}
}

func withoutLine(s string, i int) string {
	return strings.Join(slices.Delete(strings.Split(s, "\n"), i, i+1), "\n")
}

func TestRefusalsNameTheCause(t *testing.T) {
	run := openssl(t)
	crt, key, archive := run("x509 -in crt"), run("pkey -in ec"), run("pkcs12 -export -in crt -inkey ec"+pass)
	for file, want := range map[string]string{
		"\ufeff\n":                            "empty",
		"hello":                               "no certificate",
		key:                                   "contains a private key",
		archive:                               "PKCS#12",
		crt + withoutLine(crt, 0):             "BEGIN line is missing",
		crt + withoutLine(crt, 2):             "damaged",
		"\r\n" + crt[:99] + crt:               "line 2 is cut off",
		crt[:50] + "!" + crt[51:]:             "base64",
		run("x509 -in crt -outform DER")[:99]: "cut off",
		run("req -new -key ec -subj /CN=a"):   "CSR",
		run("req -new -key ec -subj /CN=a -outform DER"):      "CSR",
		run("crl2pkcs7 -nocrl"):                               "PKCS#7 bundle at line 1 contains no certificate",
		withoutLine(run("crl2pkcs7 -nocrl -certfile crt"), 2): "PKCS#7 bundle at line 1 is damaged",
		run("cms -encrypt -in crt -outform DER crt"):          "has no certificates",
		strings.Repeat(" ", pemfile.BytesMax+1):               "more than",
	} {
		_, err := pemfile.Certificates([]byte(file))
		refused(t, err, want)
	}
	for n := len("-----B"); n < len(crt)-len("-----\n"); n++ {
		_, err := pemfile.Certificates([]byte(crt + crt[:n]))
		refused(t, err, "cut off")
	}
	for file, want := range map[string]string{
		crt:                                                 "contains a certificate",
		archive:                                             "PKCS#12",
		withoutLine(key, 2):                                 "damaged",
		run("pkey -in ec -pubout"):                          "public key",
		key + run("genpkey -algorithm ed25519"):             "2 private keys",
		run("genpkey -algorithm x25519"):                    "cannot sign",
		run("ecparam -genkey -name secp256k1"):              "curve",
		run("pkey -in ec -aes256" + pass):                   "is encrypted",
		withoutLine(run("pkey -in ec -aes256"+pass), 2):     "damaged",
		run("pkey -in ec -camellia256" + pass):              "unsupported cipher",
		run("ec -in ec -camellia256" + pass):                "unsupported cipher",
		run("pkcs8 -topk8 -in ec -v1 PBE-SHA1-3DES" + pass): "older than PBES2",
	} {
		_, err := pemfile.Key([]byte(file), nil)
		refused(t, err, want)
	}
}

func TestParametersAreCheckedBeforeThePrompt(t *testing.T) {
	type oid = asn1.ObjectIdentifier
	pbkdf2 := func(n int) []any { return []any{oid{1, 2, 840, 113549, 1, 5, 12}, []any{[]byte("salt"), n}} }
	scrypt := func(n, r, p int) []any {
		return []any{oid{1, 3, 6, 1, 4, 1, 11591, 4, 11}, []any{[]byte("salt"), n, r, p}}
	}
	for _, c := range []struct {
		kdf      []any
		iv, data int
		want     string
	}{
		{pbkdf2(10_000_000), 16, 16, "prompted"},
		{pbkdf2(10_000_001), 16, 16, "too costly"},
		{pbkdf2(0), 16, 16, "damaged"},
		{pbkdf2(1), 15, 16, "damaged"},
		{pbkdf2(1), 8, 16, "damaged"},
		{pbkdf2(1), 16, 0, "damaged"},
		{pbkdf2(1), 16, 17, "damaged"},
		{pbkdf2(1), 16, 10 << 10, "more than"},
		{scrypt(1<<18, 8, 8), 16, 16, "prompted"},
		{scrypt(1<<18, 8, 9), 16, 16, "too costly"},
		{scrypt(1<<18, 9, 1), 16, 16, "too costly"},
		{scrypt(1<<30, 1<<30, 1<<30), 16, 16, "too costly"},
		{scrypt(1, 1, 1), 16, 16, "damaged"},
		{scrypt(3, 1, 1), 16, 16, "damaged"},
		{scrypt(2, 0, 1), 16, 16, "damaged"},
		{scrypt(2, 1, 0), 16, 16, "damaged"},
	} {
		aes := []any{oid{2, 16, 840, 1, 101, 3, 4, 1, 42}, make([]byte, c.iv)}
		der, err := asn1.Marshal([]any{[]any{oid{1, 2, 840, 113549, 1, 5, 13}, []any{c.kdf, aes}}, make([]byte, c.data)})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := pemfile.Key(der, func() ([]byte, error) { return nil, errors.New("prompted") }); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Key(%v) = %v, want %q", c, err, c.want)
		}
	}
}

func TestTraditionalParametersAreCheckedBeforeThePrompt(t *testing.T) {
	iv := strings.Repeat("00", 16)
	for _, c := range []struct {
		iv   string
		data int
		want string
	}{
		{iv, 16, "prompted"},
		{iv + "0", 16, "damaged"},
		{iv[:16], 16, "damaged"},
		{iv, 0, "damaged"},
		{iv, 17, "damaged"},
	} {
		headers := map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-256-CBC," + c.iv}
		file := pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Headers: headers, Bytes: make([]byte, c.data)})
		_, err := pemfile.Key(file, func() ([]byte, error) { return nil, errors.New("prompted") })
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Key(%v) = %v, want %q", c, err, c.want)
		}
	}
}

// Both openssl and Key open a sealed file with its passphrase. Seal refuses an empty passphrase,
// and a key that is not the certificate's.
func TestSeal(t *testing.T) {
	run := openssl(t)
	cert := []byte(run("x509 -in crt -outform DER"))
	key, _ := pemfile.Key([]byte(run("pkey -in ec")), nil)
	file, err := pemfile.Seal(cert, key, []byte(secret))
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range []string{"pkey -pubout -passin pass:" + secret, "x509 -pubkey -noout"} {
		if got := run(args, file...); got != publicPEM(key) {
			t.Errorf("openssl %s = %s, want %s", args, got, publicPEM(key))
		}
	}
	if again, err := pemfile.Key(file, given(secret)); err != nil || publicPEM(again) != publicPEM(key) {
		t.Errorf("Key(sealed) = %v, want the key", err)
	}
	_, err = pemfile.Key(file, nil)
	refused(t, err, "is encrypted")
	_, err = pemfile.Seal(cert, key, nil)
	refused(t, err, "passphrase is empty")
	other, _ := pemfile.Key([]byte(run("genpkey -algorithm ed25519")), nil)
	_, err = pemfile.Seal(cert, other, []byte(secret))
	refused(t, err, "does not belong")
}

func TestRequest(t *testing.T) {
	run := openssl(t)
	run("ecparam -genkey -name secp256k1 -out rare")
	const req = "req -new -subj /CN=a -key "
	csr, key := run(req+"ec"), run("pkey -in ec")
	for _, c := range []struct{ file, problem string }{
		{run(req + "ec -outform DER"), ""},
		{run(req + "ec -text -newhdr"), ""},
		{key + csr + csr, ""},
		{key, "contains a private key"},
		{run("x509 -in crt -outform DER"), "contains a certificate,"},
		{run(req + "rare -outform DER"), "type of key"},
		{csr[:100], "cut off"},
	} {
		_, err := pemfile.Request([]byte(c.file))
		if (err == nil) != (c.problem == "") || err != nil && !strings.Contains(err.Error(), c.problem) {
			t.Errorf("Request(%q) = %v, want %q", c.file, err, c.problem)
		}
	}
}

func TestBundles(t *testing.T) {
	run := openssl(t)
	run("req -x509 -key ec -subj /CN=b -out other")
	const both = "crl2pkcs7 -nocrl -certfile crt -certfile other"
	text, der := run(both), run(both+" -outform DER")
	// With -stream, openssl writes indefinite lengths, as Bouncy Castle does.
	const streamed = "cms -sign -stream -nodetach -in crt -signer crt -inkey ec -certfile other -outform "
	ber := run(streamed + "DER")
	if !strings.HasPrefix(ber, "\x30\x80") {
		t.Fatalf("openssl has written %x, want an indefinite length", ber[:2])
	}
	bare := withoutLine(strings.TrimSuffix(text, "-----END PKCS7-----\n"), 0)
	for name, file := range map[string]string{
		"PEM":              text,
		"DER":              der,
		"BER":              ber,
		"CMS":              run(streamed + "PEM"),
		"Microsoft":        strings.NewReplacer("PKCS7", "CERTIFICATE", "\n", "\r\n").Replace(text),
		"NSS":              strings.ReplaceAll(text, "PKCS7", "PKCS #7 SIGNED DATA"),
		"EST":              bare,
		"EST in UTF-16":    wide(binary.LittleEndian, "\ufeff"+bare),
		"with a PEM block": run("x509 -in crt") + run("crl2pkcs7 -nocrl -certfile other"),
		"with a DER value": ber + run("x509 -in crt -outform DER"),
	} {
		certs, err := pemfile.Certificates([]byte(file))
		var names []string
		for _, cert := range certs {
			names = append(names, cert.Subject.CommonName)
		}
		if slices.Sort(names); err != nil || !slices.Equal(names, []string{"a", "b"}) {
			t.Errorf("Certificates(%s) = %q, %v, want a and b", name, names, err)
		}
	}
	for _, whole := range []string{der, ber} {
		for n := 2; n < len(whole); n++ {
			if certs, err := pemfile.Certificates([]byte(whole[:n])); err == nil {
				t.Fatalf("Certificates(%d of %d bytes) = %d certificates, want an error", n, len(whole), len(certs))
			}
		}
	}
	_, err := pemfile.Certificates(bytes.Repeat([]byte{0x30, 0x80}, pemfile.BytesMax/2))
	refused(t, err, "damaged")
	_, err = pemfile.Key([]byte(ber), nil)
	refused(t, err, "contains a PKCS#7 bundle")
}
