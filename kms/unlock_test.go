package main

import (
	"bytes"
	"crypto/x509"
	"strings"
	"testing"

	"warden/test/softhsm"
)

// unwrap returns the wrapped key only for intact input and the same RSA key in the token. Otherwise
// the error names the cause.
func TestWrapAndUnwrap(t *testing.T) {
	uri, env, _ := softhsm.Token(t)
	softhsm.Setenv(t, env)
	s, err := login(uri("root"))
	must(t, err)
	_, err = s.create(x509.ECDSA)
	must(t, err)
	must(t, s.token.Close())
	wrapped, err := unlock("wrap", uri("m1"), strings.NewReader("a host key"))
	must(t, err)
	changed := bytes.Clone(wrapped)
	changed[100] ^= 1
	for _, c := range []struct {
		uri   string
		input []byte
		want  string
	}{
		{uri("m1"), wrapped, "a host key"},
		{uri("m1"), changed, "to decrypt"},
		{uri("m1"), wrapped[:100], "to decrypt"},
		{uri("m1"), nil, "not wrapped by warden-kms"},
		{uri("m1"), []byte("of another program"), "not wrapped by warden-kms"},
		{uri("m2"), wrapped, "no such key"},
		{uri("root"), wrapped, "not an RSA key"},
		{"", wrapped, "WARDEN_UNLOCK_KMS is not set"},
	} {
		got, err := unlock("unwrap", c.uri, bytes.NewReader(c.input))
		if err != nil {
			got = []byte(err.Error())
		}
		if !bytes.Contains(got, []byte(c.want)) {
			t.Errorf("unwrap(%s, %d bytes) = %q, want %q", c.uri, len(c.input), got, c.want)
		}
	}
}
