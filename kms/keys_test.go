package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"testing"

	p11 "github.com/eclipse-keypont/pkcs11-go/cryptoki"

	"warden/test/softhsm"
)

// Release 0.5 left CKA_PRIVATE to the token's default. Its key is found, unless a private object
// has the same name.
func TestAKeyThatIsAPublicObject(t *testing.T) {
	uri, env, _ := softhsm.Token(t)
	softhsm.Setenv(t, env)
	s, err := login(uri("root"))
	must(t, err)
	defer s.token.Close()
	public, private := naming("root", []byte{1}), naming("root", []byte{1})
	must(t, private.Set(p11.CKA_PRIVATE, false))
	old, err := s.token.GenerateECDSAKeyPairWithAttributes(public, private, elliptic.P256())
	must(t, err)
	isOld := old.Public().(*ecdsa.PublicKey).Equal

	found, err := s.key()
	must(t, err)
	if !isOld(found.Public()) {
		t.Error("key() is not the only key of the token")
	}
	found, err = s.create(x509.ECDSA)
	must(t, err)
	if isOld(found.Public()) {
		t.Error("key() prefers the public object to the private one")
	}
}

func TestDecodeID(t *testing.T) {
	for text, want := range map[string]string{"": "", "3031": "01", "0x30:31": "01", "a": "\n", "01": "\x01", "root": "root"} {
		if got := string(decodeID(text)); got != want {
			t.Errorf("decodeID(%q) = %q, want %q", text, got, want)
		}
	}
}
