package tpm

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"

	"warden"
)

func softwareKey(t testing.TB, curve elliptic.Curve) (key *ecdsa.PrivateKey, text string) {
	key = must[*ecdsa.PrivateKey](t)(ecdsa.GenerateKey(curve, rand.Reader))
	der := must[[]byte](t)(x509.MarshalPKIXPublicKey(key.Public()))
	return key, string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

func TestParseKeys(t *testing.T) {
	private, good := softwareKey(t, elliptic.P256())
	_, p384 := softwareKey(t, elliptic.P384())
	der := must[[]byte](t)(x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, private.Public(), private))
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	for text, want := range map[string]int{
		good: 1, "# w1\n" + good + certificate: 2, "\ufeff" + good + "\ufeff" + good: 2,
		"  " + strings.ReplaceAll(good, "\n", " \r\n  "): 1, strings.ReplaceAll(good, "\n", "\r"): 1,
	} {
		keys, err := ParseKeys([]byte(text))
		if len(keys) != want || string(keys[want-1].PEM()) != good {
			t.Errorf("ParseKeys(%q) = %d keys, %v, want the key %d times", text, len(keys), err, want)
		}
	}
	for text, want := range map[string]string{
		"": "no public key", p384: "neither a P-256 key", good[:90] + "\n" + good: "damaged",
		"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n": "neither a public key",
	} {
		if _, err := ParseKeys([]byte(text)); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("ParseKeys(%q) = %v, want [invalid] and %q", text, err, want)
		}
	}
}

func TestABoxHasALimit(t *testing.T) {
	_, text := softwareKey(t, elliptic.P256())
	key := must[[]*Key](t)(ParseKeys([]byte(text)))[0]
	must[[]byte](t)(key.Seal(make([]byte, DataMax)))
	if _, err := key.Seal(make([]byte, DataMax+1)); warden.CodeOf(err) != warden.CodeTooLarge {
		t.Errorf("Seal(one byte too many) = %v, want [too-large]", err)
	}
}

// FuzzBox: no text makes the parsers of boxes and keys panic, each refusal has a hint, and no box
// opens with a key that did not seal it.
func FuzzBox(f *testing.F) {
	const id = "p256-0123456789abcdef"
	_, text := softwareKey(f, elliptic.P256())
	key := must[[]*Key](f)(ParseKeys([]byte(text)))[0]
	box := bytes.Replace(must[[]byte](f)(key.Seal([]byte(secret))), []byte(key.ID()), []byte(id), 1)
	for _, seed := range []string{text, string(box), string(box[:80]), fmt.Sprintf("# w1\r\n%s\r\n%s", box, box[:99])} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		keys, err := ParseKeys(text)
		if len(keys) == 0 && warden.HintOf(err) == "" {
			t.Errorf("ParseKeys(%q) = no key and %v, want a hint", text, err)
		}
		b, err := Find(text).pick(id)
		if err != nil && warden.HintOf(err) == "" {
			t.Errorf("pick(%q) = %v, want a hint", text, err)
		}
		if b == nil {
			return
		}
		if data, err := b.open(make([]byte, 32)); err == nil {
			t.Errorf("open(%q) with a wrong key = %q, want an error", text, data)
		}
	})
}
