package oidcrule

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warden"
	"warden/api"
)

func TestParseBinding(t *testing.T) {
	for text, want := range map[string]string{
		" Corp : ref = main , groups=Shop Team\r\n": "corp:groups=Shop Team,ref=main",
		`corp:groups=cn=shop\,ou=teams`:             `corp:groups=cn=shop\,ou=teams`,
		`corp:groups=ACME\shop`:                     `corp:groups=ACME\\shop`,
		"corp:https://example.org/roles=a:b":        "corp:https://example.org/roles=a:b",

		"corp": "", "corp:": "", "groups=shop": "", "corp:groups": "", "corp:groups=": "", "corp:a=b,": "", "corp:a=b,a=c": "", "corp:a=\x1b": "",
		"corp:a=" + strings.Repeat("b", bindingBytesMax-6): "",
	} {
		if b, err := ParseBinding(text); (err == nil) != (want != "") || err == nil && b.String() != want {
			t.Errorf("ParseBinding(%q) = %s, %v; want %q", text, b, err, want)
		}
	}
}

func TestBindingsHaveOneSpelling(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := "corp:" + rapid.StringMatching(`([ab\\ ]{1,3}=[ab\\=,: é]{1,5},?){1,3}`).Draw(t, "claims")
		if b, err := ParseBinding(text); err == nil {
			if again, err := ParseBinding(b.String()); err != nil || !reflect.DeepEqual(again, b) {
				t.Fatalf("ParseBinding(%q) = %#v, but its text gives %#v, %v", text, b, again, err)
			}
		}
	})
}

// A binding matches if all its claims match exactly, and an unverified mail address does not count.
// If several operators with grants match, the login must name one of them.
func TestMatches(t *testing.T) {
	decoder := json.NewDecoder(strings.NewReader(`{"sub":"7","groups":["shop","ops"],"id":12345678901234567890,"protected":true,
		"realm":{"roles":["admin"]},"a.b":"c","email":"boss@example.org","email_verified":false,"preferred_username":"eve"}`))
	decoder.UseNumber()
	var claims Claims
	if err := decoder.Decode(&claims); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{
		"groups=ops": true, "groups=shop,sub=7": true, "id=12345678901234567890": true, "protected=true": true, "realm.roles=admin": true, "a.b=c": true,
		"groups=sho": false, "groups=Shop": false, "groups=shop,sub=8": false, "realm=admin": false, "sub.x=7": false, "team=shop": false,
		"email=boss@example.org": false,
	} {
		if b, err := ParseBinding("corp:" + text); err != nil || b.Matches(claims) != want {
			t.Errorf("Matches(%s) = %v, %v; want %v", text, !want, err, want)
		}
	}
	if got := claims.Name(); got != "eve" {
		t.Errorf("Name() with an unverified address = %q, want eve", got)
	}
	operators := []*api.Operator{{Name: "shop", OidcBindings: []string{"corp:groups=shop"}}, {Name: "ops", OidcBindings: []string{"corp:groups=ops"}},
		{Name: "ci", OidcBindings: []string{"github:sub=7"}}}
	if b, _ := ParseBinding("forge:user_access_level=maintainer,ref_protected=true"); !b.AdmitsAnybody() {
		t.Errorf("AdmitsAnybody(%s) = false", b)
	}
	grants := []*api.Grant{{Role: "auditor"}}
	operators[0].Grants = grants
	if o, _, err := Match(operators, "corp", claims, ""); o != operators[0] {
		t.Errorf("Match beside an operator without grants = %v, %v; want shop", o, err)
	}
	operators[1].Grants = grants
	for as, want := range map[string]warden.Code{"": warden.CodeAmbiguous, "ops": "", "ci": warden.CodeDenied, "nobody": warden.CodeDenied} {
		if o, _, err := Match(operators, "corp", claims, as); warden.CodeOf(err) != want || err == nil && o.Name != as {
			t.Errorf("Match(as %q) = %v, %v; want [%s]", as, o, err, want)
		}
	}
}

func TestCheckIssuer(t *testing.T) {
	for url, want := range map[string]bool{
		"https://id.example/realms/a": true, "http://127.0.0.1:8080/": true, "http://localhost": true,
		"http://id.example": false, "http://localhost.example": false, "id.example": false, "https://a:b@id.example": false,
		"https:///a": false, "https://id.example/%": false,
		"https://id.example?a": false, "https://id.example/.well-known/openid-configuration": false, "": false,
	} {
		if err := CheckIssuer(&api.OIDCIssuer{Name: "corp", Url: url}); (err == nil) != want {
			t.Errorf("CheckIssuer(%q) = %v", url, err)
		}
	}
	for _, i := range []*api.OIDCIssuer{
		{KeyTtlNs: int64(PersonTTL) + 1}, {KeyTtlNs: -1}, {ClientId: "c", RedirectUrl: "http://0.0.0.0/"}, {Scopes: []string{"a"}},
		{PublicSecret: "s"}, {RedirectUrl: DefaultRedirect},
	} {
		if i.Name, i.Url = "corp", "https://id.example"; CheckIssuer(i) == nil {
			t.Errorf("CheckIssuer(%v) = nil", i)
		}
	}
	client := &api.OIDCIssuer{Name: "corp", Url: "https://id.example", ClientId: "c", PublicSecret: "s", RedirectUrl: DefaultRedirect,
		Scopes: []string{"a"}}
	if err := CheckIssuer(client); err != nil {
		t.Errorf("CheckIssuer(%v) = %v, want nil", client, err)
	}
}

func TestCheckBindings(t *testing.T) {
	c := &api.Cluster{OidcIssuers: []*api.OIDCIssuer{{Name: "corp"}}}
	for list, want := range map[string]warden.Code{
		"corp:a=1 corp:b=1": "",
		"corp:b=1 corp:a=1": warden.CodeInvalid,
		"corp:a=1 corp:a=1": warden.CodeInvalid,
		"corp:b=1,a=1":      warden.CodeInvalid,
		"corp":              warden.CodeInvalid,
		"other:a=1":         warden.CodeNotFound,
	} {
		if err := CheckBindings(c, strings.Fields(list)); warden.CodeOf(err) != want {
			t.Errorf("CheckBindings(%s) = %v, want [%s]", list, err, want)
		}
	}
}

// A person with too many keys loses the oldest one. No login ends a key of somebody else, or of a
// job.
func TestALoginEndsOnlyAKeyOfTheSamePerson(t *testing.T) {
	c := &api.Cluster{OidcIssuers: []*api.OIDCIssuer{{Name: "corp", Url: "u"}}}
	login := func(issuer, subject string, browser bool) *api.OIDCLogin {
		return &api.OIDCLogin{Binding: issuer + ":a=b", Subject: subject, Browser: browser, TokenHash: make([]byte, 32)}
	}
	person, job := login("corp", "7", true), login("corp", "7", false)
	for _, tc := range []struct {
		earlier, next *api.OIDCLogin
		ends          bool
	}{
		{person, person, true},
		{login("corp", "8", true), person, false},
		{login("other", "7", true), person, false},
		{job, person, false},
		{person, job, false},
	} {
		o := &api.Operator{OidcBindings: []string{"corp:a=b"}}
		for range warden.OperatorKeysMax {
			o.Keys = append(o.Keys, &api.OperatorKey{Id: warden.NewID(), Oidc: tc.earlier, ExpiresNs: 1})
		}
		next, err := LogIn(c, o, &api.Actor{KeyId: "new"}, &api.AcceptIDToken{IssuerUrl: "u", TokenExpiresNs: 1, Login: tc.next}, 0)
		if ends := next.Key(o.Keys[0].Id) == nil; err != nil || ends != tc.ends {
			t.Errorf("LogIn(%v) after %v = %v, and ends the oldest key: %t, want %t", tc.next, tc.earlier, err, ends, tc.ends)
		}
	}
}

// An operator's job keys and spent ID tokens are limited in number. Expired tokens are forgotten,
// so that logins work again.
func TestLimitsOfLogins(t *testing.T) {
	c := &api.Cluster{OidcIssuers: []*api.OIDCIssuer{{Name: "corp", Url: "u"}}}
	o := &api.Operator{OidcBindings: []string{"corp:a=b"}}
	logIn := func(browser bool, now time.Duration) error {
		next, err := LogIn(c, o, &api.Actor{KeyId: warden.NewID()}, &api.AcceptIDToken{IssuerUrl: "u", TokenExpiresNs: int64(now + time.Hour),
			Login: &api.OIDCLogin{Binding: "corp:a=b", Subject: "7", Browser: browser, TokenHash: make([]byte, 32)}}, int64(now))
		if err == nil {
			o = next
		}
		return err
	}
	for i := range KeysMax + 1 {
		if err := logIn(false, 0); (err != nil) != (i == KeysMax) {
			t.Fatalf("the login of job %d = %v", i+1, err)
		}
	}
	for i := KeysMax; i <= spentMax; i++ {
		if err := logIn(true, JobTTL); (err != nil) != (i == spentMax) || len(o.Keys) > warden.OperatorKeysMax {
			t.Fatalf("login %d = %v, with %d keys", i+1, err, len(o.Keys))
		}
	}
	if err := logIn(true, 2*time.Hour); err != nil || len(o.SpentIdTokens) != 1 {
		t.Errorf("a login after the tokens' expiry = %v, with %d spent tokens", err, len(o.SpentIdTokens))
	}
}

func TestWhenAMailAddressCounts(t *testing.T) {
	const address, always = "boss@example.org", "optional userinfo required"
	for _, c := range []struct {
		token, info Claims
		want        string // the settings with which the address counts
	}{
		{Claims{"email_verified": true}, nil, always},
		{Claims{"xms_edov": true}, nil, always},
		{Claims{"xms_edov": "1"}, nil, always},
		{Claims{"xms_edov": false}, nil, ""},
		{Claims{"xms_edov": false, "email_verified": true}, nil, ""},
		{Claims{"email_verified": nil}, nil, ""},
		{Claims{"email_verified": "false"}, Claims{"email": address, "email_verified": true}, ""},
		{Claims{}, Claims{"email": address, "email_verified": true}, always},
		{Claims{}, Claims{"email": address, "email_verified": false}, ""},
		{Claims{}, Claims{"email": "eve@example.org", "email_verified": false}, ""},
		{Claims{}, Claims{"email": address}, "optional userinfo"},
		{Claims{}, Claims{"email": "eve@example.org", "email_verified": true}, "optional"},
		{Claims{}, Claims{"sub": "7"}, "optional"},
		{Claims{}, nil, "optional"},
	} {
		c.token["email"] = address
		for n := range api.EmailProof_name {
			issuer := &api.OIDCIssuer{EmailProof: api.EmailProof(n)}
			if err := CheckEmail(issuer, c.token.WithUserinfo(c.info), c.info); (err == nil) != strings.Contains(c.want, EmailProofWord(issuer)) {
				t.Errorf("CheckEmail(%s, %v, %v) = %v, want nil only for %q", issuer.EmailProof, c.token, c.info, err, c.want)
			}
		}
	}
}

func TestWeaknesses(t *testing.T) {
	c := &api.Cluster{OidcIssuers: []*api.OIDCIssuer{{Name: "forge"}, {Name: "corp", ClientId: "c"},
		{Name: "strict", ClientId: "c", EmailProof: api.EmailProof_EMAIL_PROOF_REQUIRED}}}
	for want, bindings := range map[string][]string{
		"stranger's project": {"forge:environment=production,environment_action=start", "forge:groups_direct=shop", "forge:actor=alice"},
		"--email-proof":      {"corp:email=a@example.org", "corp:email=a@example.org,groups=staff"},
		"every user":         {"corp:xms_edov=true"},
		"let users choose":   {"strict:preferred_username=a@example.org"},
		"": {"forge:groups_direct=shop,project_id=42", "forge:sub=repo:shop", "corp:groups=shop", "corp:email=a@example.org,oid=7",
			"corp:email=a@example.org,email_verified=true", "strict:email=a@example.org"},
	} {
		for _, b := range bindings {
			if got := strings.Join(Weaknesses(c, "shop", []string{b}), ""); !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("Weaknesses(%s) = %q, want %q", b, got, want)
			}
		}
	}
}
