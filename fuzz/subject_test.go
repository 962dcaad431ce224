package fuzz_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"
	"testing"

	"warden/ca/subject"
)

// FuzzSubject: the canonical text of a subject is safe to print and to quote, and an admin who
// pastes the text binds the same subject.
func FuzzSubject(f *testing.F) {
	for _, seed := range []string{"CN=a,O=b", "#a", `\x41`, "a\x1b[2J'`\"", " ", "ü+;", "/CN=a+UID=b", "/CN=#a", `CN="a"b`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, input string) {
		typed, _ := subject.Parse(input)
		// An input that is not UTF-8 gives no bytes, and so no text.
		raw, _ := asn1.Marshal(pkix.Name{CommonName: input, OrganizationalUnit: []string{"x", input}}.ToRDNSequence())
		signed, _ := subject.Of(&x509.Certificate{RawSubject: raw})
		for _, text := range []string{typed, signed} {
			if again, err := subject.Parse(text); text != "" && again != text {
				t.Errorf("Parse(%q) = %q, %v, want the same text", text, again, err)
			}
			if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune("'\"`", r) }) {
				t.Errorf("the text %q is not safe to print and to quote", text)
			}
		}
	})
}
