package fuzz_test

import (
	"bytes"
	"testing"

	"warden"
	"warden/internal/pasted"
	"warden/shares"
)

// FuzzPastedShare: a key that was found in a paste is found again unchanged. Only the seed's share
// parses, because the fuzzer cannot make a checksum. All else is CodeInvalid with a hint.
func FuzzPastedShare(f *testing.F) {
	const share = "WDNSHR-1-unlock-1t7r8egwzo-3-1-4ascu7jp99zy988mcgchhmc05vud45gbwc0p242crwmqqej5dw-09tjzs4"
	for _, seed := range []string{share, share[:31], "> “" + share[:40] + "=\r\n> " + share[40:] + "” wdnkey-1-a AGE-SECRET-KEY-1", "\xff\xfeW\x00D"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		before := bytes.Clone(raw)
		found := pasted.Keys(raw)
		if !bytes.Equal(before, raw) {
			t.Fatal("Keys changed its input")
		}
		for _, text := range found {
			if again := pasted.Keys(text); len(again) != 1 || !bytes.Equal(again[0], text) {
				t.Fatalf("Keys(%q) = %q, want the same text", text, again)
			}
		}
		for _, text := range append(found, raw) {
			_, err := shares.Parse(text)
			if (err == nil) != (string(text) == share) || err != nil && (warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "") {
				t.Fatalf("Parse(%q) = %v", text, err)
			}
		}
	})
}
