package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestRevokeByTheWholeText(t *testing.T) {
	k := newDesk(t)
	for mint, revoke := range map[string]string{
		"swarm join-token -q worker":       "swarm token revoke ",
		"operator invite --role admin ann": "swarm token revoke ",
		"operator invite --role admin bob": "operator update bob --key-rm ",
	} {
		text := regexp.MustCompile(`WDN\S+`).FindString(k.output(mint))
		parts := strings.Split(text, "-")
		id, secret := parts[3], parts[4]
		k.refuses(revoke+text[:len(text)-1], "mistyped or incomplete")
		k.refuses(revoke+text[1:], "does not begin with")
		if out := k.output(revoke + text); strings.Contains(out, secret) || strings.Contains(out, "WDN") {
			t.Errorf("%sTEXT prints %q, want no token", revoke, out)
		}
		if token := k.store.View().Token(id); token != nil && token.RevokedNs == 0 {
			t.Errorf("%sTEXT leaves the result of %q valid", revoke, mint)
		}
	}
}
