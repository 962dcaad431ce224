package idtoken

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"warden/internal/access/oidcrule"
	"warden/test/oidctest"
)

func TestGroupsNeedTheAccessTokenOfTheLogin(t *testing.T) {
	r, sum := newRig(t), sha256.Sum256([]byte("own"))
	r.issuer.ClientId = "cli"
	token := r.want("a person's", r.Token("cli", map[string]any{"nonce": target.nonce(), "at_hash": encode(sum[:16])}), "", "")
	for access, want := range map[string]any{"own": "shop", "other": nil} {
		if got, err := r.verifier.Groups(t.Context(), r.issuer, token, access, oidcrule.Claims{"groups": "shop"}); got != want {
			t.Errorf("Groups(%s) = %v, %v; want %v", access, got, err, want)
		}
	}
}

func TestBadAnswersOfGraph(t *testing.T) {
	p := oidctest.New("https://graph.example")
	for answer, want := range map[string]string{
		`<html>`: "malformed",
		`{"value":[{"id":"a"}],"@odata.nextLink":"https://graph.example.example/"}`: "another host",
		`{"value":[{"id":"a"}],"@odata.nextLink":"https://graph.example/again"}`:    "more than 10",
	} {
		p.Fail(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, answer) })
		got, err := graphGroups(t.Context(), newClient(p, p.URL), p.URL, "access")
		if got != nil || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("graphGroups(%s) = %v, %v; want %q", answer, got, err, want)
		}
	}
}

func TestGroupsEndWithTheLastPageOfGraph(t *testing.T) {
	p := oidctest.New("https://graph.example")
	p.Fail(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"value":[{"id":"a"},{"id":"b"}]}`) })
	if got, err := graphGroups(t.Context(), newClient(p, p.URL), p.URL, "access"); fmt.Sprint(got) != "[a b]" {
		t.Errorf("graphGroups(one page) = %v, %v; want a and b", got, err)
	}
}
