package fuzz_test

import (
	"strings"
	"testing"

	"warden"
	"warden/tokens"
)

// FuzzInvitation wants a hint for every text that is refused. A text that parses must have exactly
// the letters and digits of the invitation, and must not parse as a join token.
func FuzzInvitation(f *testing.F) {
	textOf := func(tok tokens.Token) (s string) {
		tok.InvitationText().Use(func(b []byte) error { s = string(b); return nil })
		return s
	}
	letters := func(r rune) rune {
		if '0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' {
			return r
		}
		return -1
	}
	tok, err := tokens.Mint([32]byte{7})
	if err != nil {
		f.Fatal(err)
	}
	s := textOf(tok)
	for _, seed := range []string{s, s[:len(s)-1], "'" + s[:50] + " \\\r\n" + s[50:] + "'", "\ufeff" + s, "login " + s, "WDNTKN-1-abc", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		tok, err := tokens.ParseInvitation(s)
		if err != nil {
			if warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "" {
				t.Fatalf("ParseInvitation = %v [%s], want [invalid] with a hint", err, warden.CodeOf(err))
			}
			return
		}
		if strings.Map(letters, s) != strings.Map(letters, textOf(tok)) {
			t.Fatal("a text with other letters or digits parses as the same invitation")
		}
		if _, err := tokens.Parse(s); err == nil {
			t.Fatal("the text is both an invitation and a join token")
		}
	})
}
