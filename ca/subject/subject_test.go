package subject

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"
	"testing"

	"warden"
)

func certificate(t testing.TB, name pkix.RDNSequence) *x509.Certificate {
	raw, err := asn1.Marshal(name)
	if err != nil {
		t.Fatal(err)
	}
	return &x509.Certificate{RawSubject: raw}
}

func TestSpellings(t *testing.T) {
	const want = `CN=bob o\27neil,O=m\C3\BCller\, inc.,C=de`
	name := pkix.Name{CommonName: "Bob  O'Neil", Organization: []string{"Müller, Inc."}, Country: []string{"DE"}}
	if got, err := Of(certificate(t, name.ToRDNSequence())); got != want {
		t.Errorf("Of(%s) = %q, %v, want %q", name, got, err, want)
	}
	for _, typed := range []string{
		want, name.String(),
		`subject=C = DE, O = "M\C3\BCller, Inc.", CN = Bob O'Neil` + "\r\n",
		`subject=CN=Bob O'Neil,O=M\C3\BCller\, Inc.,C=DE`,
		`/C=DE/O=Müller, Inc./CN=Bob O'Neil`,
		`subject= /C=DE/O=M\xC3\xBCller, Inc./CN=Bob O'Neil`,
		`commonName=BOB O'NEIL , 2.5.4.10=müller\2C inc., c=de`,
	} {
		if got, err := Parse(typed); got != want {
			t.Errorf("Parse(%q) = %q, %v, want %q", typed, got, err, want)
		}
	}
}

func TestDifferentSubjectsStayApart(t *testing.T) {
	seen := map[string]string{}
	for _, typed := range []string{
		"CN=a", "CN=a,O=b", `CN=a\,O=b`, "CN=a+O=b", `CN=a\+O=b`, "CN=a,OU=b", "CN=a,OU=b,OU=c", "CN=a,OU=c,OU=b",
		"CN=k", "CN=\u212a", `CN=a\00`, `CN=a\\00`, "CN=a b", "CN=ab", "1.2.3=a",
	} {
		text, err := Parse(typed)
		if other, taken := seen[text]; taken || err != nil {
			t.Errorf("Parse(%q) = %q, %v, like Parse(%q)", typed, text, err, other)
		}
		seen[text] = typed
	}
}

func TestRefusals(t *testing.T) {
	for typed, want := range map[string]string{
		"": "not TYPE=VALUE", "alice": "not TYPE=VALUE", "CN=a,": "not TYPE=VALUE", "O=Acme, Inc.": "not TYPE=VALUE", "name=a": "known type",
		"CN=a,1.2.840.113549.1.9.1=#0c03614062": "as text", `CN="a`: "not closed", `CN=a\`: "backslash", "CN=" + strings.Repeat("a", Max-2): "the limit is 255", strings.Repeat("C=a,", 1000): "more than",
	} {
		if got, err := Parse(typed); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %q, %v, want an error with %q", warden.Clip(typed), got, err, want)
		}
	}
	if _, err := Parse("CN=" + strings.Repeat("a", Max-3)); err != nil {
		t.Errorf("Parse(a subject at the limit) = %v", err)
	}
	for _, name := range []pkix.RDNSequence{{}, {{}}, {{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: 7}}}} {
		if got, err := Of(certificate(t, name)); warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("Of(%v) = %q, %v, want [invalid]", name, got, err)
		}
	}
}
