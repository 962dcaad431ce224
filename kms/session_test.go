package main

import (
	"crypto"
	"crypto/x509"
	"errors"
	"testing"

	p11 "github.com/eclipse-keypont/pkcs11-go/cryptoki"

	"warden"
	"warden/ca/hsm/protocol"
	"warden/test/softhsm"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newKey creates a key in a new token, and stays logged in until the test ends.
func newKey(t *testing.T) (key crypto.Signer, remove func()) {
	uri, env, remove := softhsm.Token(t)
	softhsm.Setenv(t, env)
	s, err := login(uri("root"))
	must(t, err)
	t.Cleanup(func() { s.token.Close() })
	key, err = s.create(x509.ECDSA)
	must(t, err)
	return key, remove
}

func TestKeyCannotBeExported(t *testing.T) {
	newKey(t)
	module, err := p11.New(softhsm.Module)
	must(t, err)
	defer module.Destroy()
	slots, err := module.GetSlotList(true)
	must(t, err)
	s, err := module.OpenSession(slots[0], p11.CKF_SERIAL_SESSION)
	must(t, err)
	must(t, module.FindObjectsInit(s, []*p11.Attribute{p11.NewAttribute(p11.CKA_NEVER_EXTRACTABLE, true), p11.NewAttribute(p11.CKA_ALWAYS_SENSITIVE, true)}))
	keys, err := module.FindObjects(s, 2)
	if len(keys) != 1 {
		t.Fatalf("keys that were never extractable = %v, %v, want one", keys, err)
	}
	if _, err := module.GetAttributeValue(s, keys[0], []*p11.Attribute{{Type: p11.CKA_VALUE}}); !errors.Is(err, p11.Error(p11.CKR_ATTRIBUTE_SENSITIVE)) {
		t.Errorf("reading the key = %v, want CKR_ATTRIBUTE_SENSITIVE", err)
	}
}

func TestTokenDisappearsAfterLogin(t *testing.T) {
	key, remove := newKey(t)
	r := protocol.Request{Digest: make([]byte, 32), Hash: crypto.SHA256}
	_, err := sign(key, r)
	must(t, err)
	remove()
	if _, err := sign(key, r); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("sign = %v, want [unavailable]", err)
	}
}
