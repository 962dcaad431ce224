package fuzz_test

import (
	"strings"
	"testing"

	"warden/ca/hsm"
)

// FuzzHSMURI: whatever stands around a PIN, Redact does not show it.
func FuzzHSMURI(f *testing.F) {
	f.Add("pkcs11:token=a;id=%01?", "&module-path=/m")
	f.Add("pkcs11:", ";object=b?pin-source=/f")
	f.Add("pkcs11:token=a ", "%")
	f.Fuzz(func(t *testing.T, before, after string) {
		const pin = "73915"
		uri := before + "pin-value=" + pin + after
		if got := hsm.Redact(uri); strings.Count(got, pin) >= strings.Count(uri, pin) {
			t.Fatalf("Redact(%q) = %q", uri, got)
		}
	})
}
