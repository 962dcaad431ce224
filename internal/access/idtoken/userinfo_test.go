package idtoken

import (
	"strings"
	"testing"

	"warden/test/oidctest"
)

func TestOnlyANeededAccessTokenIsSent(t *testing.T) {
	p := oidctest.New("https://id.example")
	for _, c := range []struct {
		claims       map[string]any
		access, want string
	}{
		{map[string]any{"email": "a@example.org"}, "access", "access"},
		{map[string]any{"email": "a@example.org"}, strings.Repeat("a", BytesMax), ""},
		{map[string]any{"email": "a@example.org", "email_verified": true}, "access", ""},
		{nil, "access", ""},
	} {
		if got := accessFor(p.Token("warden", c.claims), c.access); got != c.want {
			t.Errorf("accessFor(%v, %d bytes) = %.20q, want %q", c.claims, len(c.access), got, c.want)
		}
	}
}
