package idtoken

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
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
		if got := tokensFor(&api.OIDCIssuer{}, p.Token("warden", c.claims), c.access).Access; got != c.want {
			t.Errorf("tokensFor(%v, %d bytes) = %.20q, want %q", c.claims, len(c.access), got, c.want)
		}
	}
}

func TestOnlyAReadingAccessTokenIsSentForGroups(t *testing.T) {
	p := oidctest.New("https://id.example")
	for _, c := range []struct {
		groups       any
		scopes, want string
	}{{nil, "", "access"}, {nil, "profile User.Read", "access"}, {nil, "profile api", ""}, {"shop", "", ""}} {
		issuer := &api.OIDCIssuer{WantsGroups: true, Scopes: strings.Fields(c.scopes)}
		if got := tokensFor(issuer, p.Token("warden", map[string]any{"groups": c.groups}), "access").Access; got != c.want {
			t.Errorf("tokensFor(scopes %q, groups %v) = %q, want %q", c.scopes, c.groups, got, c.want)
		}
	}
}

func TestHintNamesTheScopeThatWithholdsTheToken(t *testing.T) {
	for scope, want := range map[string]string{"groups": "log in again", "api": "from the issuer: api"} {
		_, err := new(Verifier).Userinfo(t.Context(), &api.OIDCIssuer{Scopes: []string{"email", scope}}, &Verified{}, "")
		if hint := warden.HintOf(err); !strings.Contains(hint, want) {
			t.Errorf("Userinfo() with the scope %s has the hint %q, want %q", scope, hint, want)
		}
	}
}

func TestAnAdministratorsAccessTokenIsWithheld(t *testing.T) {
	const account = `"account": {"roles": ["manage-account", "view-profile"]}`
	p := oidctest.New("https://id.example")
	for payload, want := range map[string]string{
		// Keycloak
		`{"realm_access": {"roles": ["default-roles-corp", "offline_access", "shop-admins"]}, "resource_access": {` + account + `}}`: "",
		`{"resource_access": {` + account + `, "realm-management": {"roles": ["manage-users"]}}}`:                                    "realm-management/manage-users",
		`{"iss": "https://id.example/realms/master", "resource_access": {"corp-realm": {"roles": ["impersonation"]}}}`:               "corp-realm/impersonation",
		`{"iss": "https://id.example/realms/corp", "resource_access": {"game-realm": {"roles": ["player"]}}}`:                        "",
		`{"iss": 7, "realm_access": {"roles": [1, "create-realm"]}}`:                                                                 "create-realm",
		`{"resource_access": {"odd": [], "grafana": {"roles": ["Admin"]}}}`:                                                          "grafana/Admin",
		// Entra, for a global administrator; Okta
		`{"scp": "User.Read profile openid email", "wids": ["62e90394-69f5-4237-9190-012177145e10"]}`: "",
		`{"scp": ["openid", "groups"], "groups": ["admin"]}`:                                          "",
	} {
		access := "e30." + encode([]byte(payload)) + ".c2ln"
		got := tokensFor(&api.OIDCIssuer{WantsGroups: true}, p.Token("warden", nil), access)
		if (got.Access == access) != (want == "") || (got.Withheld == nil) != (want == "") || !strings.Contains(fmt.Sprint(got.Withheld), want) {
			t.Errorf("tokensFor(%s) = %.9q, %v; want it withheld for %q", payload, got.Access, got.Withheld, want)
		}
		if got := tokensFor(&api.OIDCIssuer{}, p.Token("warden", nil), access); got.Withheld != nil {
			t.Errorf("tokensFor(%s) = %v, want no warning about a token that nobody needs", payload, got.Withheld)
		}
	}
}

// roundTrip is an http.RoundTripper.
type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// answering returns a transport on which userinfo has this answer.
func (r *rig) answering(userinfo string) roundTrip {
	r.HasUserinfo.Store(true)
	return func(q *http.Request) (*http.Response, error) {
		if strings.HasSuffix(q.URL.Path, "/userinfo") {
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(userinfo))}, nil
		}
		return r.RoundTrip(q)
	}
}

func TestOddUserinfo(t *testing.T) {
	r := newRig(t)
	person := map[string]any{"sub": "7", "groups": "shop"}
	for answer, want := range map[string]string{
		`{"sub": "7", "groups": "shop", "profile": {"a": 1}, "email": ["a"]}`: `"groups":"shop"`,
		`{"sub": 7, "groups": "shop"}`:                                        `"groups":"shop"`,
		`{"sub": "7", "email": "a", "email_verified": null, "groups": ""}`:    `{"email":"a","sub":"7"}`,
		`{"sub": "7", "email": "a", "email_verified": 0}`:                     `"email_verified":0`,
		`{"sub": "7", "email": "a", "email_verified": "pending"}`:             `{"sub":"7"}`,
		`{"sub": ["7"]}`:          "another account",
		`null`:                    "another account",
		`<html>`:                  "invalid character",
		r.Token("warden", person): `"groups":"shop"`,
		oidctest.New(r.URL).Token("warden", person): "not signed with a known key",
	} {
		v := &Verifier{transport: r.answering(answer)}
		info, err := v.Userinfo(t.Context(), r.issuer, &Verified{Subject: "7"}, "access")
		if got, _ := json.Marshal(info); !strings.Contains(fmt.Sprint(string(got), err), want) {
			t.Errorf("Userinfo(%.80s) = %s, %v; want %s", answer, got, err, want)
		}
	}
}

func TestALimitOfTheProviderIsWaitedOut(t *testing.T) {
	for _, c := range []struct {
		refusals   int // at each path
		retryAfter string
		least      time.Duration
		works      bool
	}{{1, "", 0, true}, {1, "1", 4 * time.Second, true}, {1, "3600", 0, true}, {limitedTries, "", 0, false}} {
		synctest.Test(t, func(t *testing.T) {
			r, start := newRig(t), time.Now()
			provider, asked := r.answering(`{"sub": "7"}`), map[string]int{}
			r.verifier.transport = roundTrip(func(q *http.Request) (*http.Response, error) {
				if asked[q.URL.Path]++; asked[q.URL.Path] > c.refusals {
					return provider(q)
				}
				return &http.Response{StatusCode: http.StatusTooManyRequests, Header: http.Header{"Retry-After": {c.retryAfter}},
					Body: http.NoBody}, nil
			})
			_, keysErr := r.verifier.Verify(t.Context(), r.issuer, r.job(), target)
			clear(asked)
			_, infoErr := r.verifier.Userinfo(t.Context(), r.issuer, &Verified{Subject: "7"}, "access")
			if took := time.Since(start); (keysErr == nil) != c.works || (infoErr == nil) != c.works || took < c.least {
				t.Errorf("with %+v, Verify() = %v, and Userinfo() = %v, after %s", c, keysErr, infoErr, took)
			}
		})
	}
}

func TestARequestIsRepeatedOnlyWithItsBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for body, want := range map[io.Reader]int{strings.NewReader("x"): limitedTries, io.MultiReader(strings.NewReader("x")): 1} {
			var sent strings.Builder
			request, _ := http.NewRequest(http.MethodPost, "https://id.example/token", body)
			_, err := patient{roundTrip(func(q *http.Request) (*http.Response, error) {
				io.Copy(&sent, q.Body)
				return &http.Response{StatusCode: http.StatusTooManyRequests, Body: http.NoBody}, nil
			})}.RoundTrip(request)
			if err != nil || sent.Len() != want {
				t.Errorf("RoundTrip(a body from a %T) = %v after %d bodies, want %d", body, err, sent.Len(), want)
			}
		}
	})
}
