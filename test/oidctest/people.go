package oidctest

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strings"
)

// AccessPrefix begins every access token.
const AccessPrefix = "access-token-"

// visit is what the provider answers about one login of a person.
type visit struct {
	idToken  string
	userinfo map[string]any
}

// Approve acts as the browser of a person who logs in at the address that a client has shown. The
// ID token gets the claims. If userinfo is nil, the userinfo endpoint refuses the access token.
func (p *Provider) Approve(address string, claims, userinfo map[string]any) error {
	asked, code := must(url.Parse(address)).Query(), rand.Text()
	all := map[string]any{"nonce": asked.Get("nonce"), "repository_id": nil, "ref": nil, "actor": nil}
	maps.Copy(all, claims)
	p.visits.Store(code, visit{p.Token(asked.Get("client_id"), all), userinfo})
	answer, err := http.Get(asked.Get("redirect_uri") + "?code=" + code + "&state=" + asked.Get("state"))
	if err != nil {
		return err
	}
	return answer.Body.Close()
}

func (p *Provider) serveVisit(w http.ResponseWriter, r *http.Request) {
	code := cmp.Or(r.FormValue("code"), strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "+AccessPrefix))
	stored, _ := p.visits.Load(code)
	w.Header().Set("Content-Type", "application/json")
	switch v, found := stored.(visit); {
	case found && r.URL.Path == "/token":
		json.NewEncoder(w).Encode(map[string]string{"id_token": v.idToken, "access_token": AccessPrefix + code, "token_type": "Bearer"})
	case v.userinfo != nil:
		json.NewEncoder(w).Encode(v.userinfo)
	default:
		w.WriteHeader(http.StatusUnauthorized)
	}
}
