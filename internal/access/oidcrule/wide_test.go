package oidcrule

import (
	"strings"
	"testing"

	"warden/api"
)

// bound returns an operator with the binding.
func bound(binding string, wide bool) []*api.Operator {
	o := &api.Operator{Name: "team", OidcBindings: []string{binding}}
	if wide {
		o.WideOidcBindings = o.OidcBindings
	}
	return []*api.Operator{o}
}

func TestOnlyWideBindingsMatchMore(t *testing.T) {
	for _, c := range []struct {
		binding      string
		token        Claims
		fetched      any
		narrow, wide bool
	}{
		{"email=Kim@example.org", Claims{"email": "Kim@example.org"}, nil, true, true},
		{"email=Kim@example.org", Claims{"email": "kim@EXAMPLE.org"}, nil, false, true},
		{"email=kim@example.org", Claims{"email": "KIM@example.org", "email_verified": false}, nil, false, false},
		{"email=kim@example.org", Claims{"email": "\u212aim@example.org"}, nil, false, false},
		{"email=öz@example.org", Claims{"email": "Öz@example.org"}, nil, false, false},
		{"sub=kim@example.org", Claims{"sub": "Kim@example.org"}, nil, false, false},
		{"groups=shop", Claims{"groups": []any{"shop"}}, nil, true, true},
		{"groups=shop", Claims{}, []any{"ops", "shop"}, false, true},
		{"groups=shop", Claims{}, "shop", false, true},
		{"groups=shop", Claims{}, "Shop", false, false},
		{"groups=shop", Claims{"groups": []any{}}, "shop", false, false},
		{"groups.name=shop", Claims{}, map[string]any{"name": "shop"}, false, false},
		{"ref=refs/tags/*", Claims{"ref": "refs/tags/v1"}, nil, false, false},
	} {
		c.token.AddGroups(c.fetched)
		for wide, want := range map[bool]bool{false: c.narrow, true: c.wide} {
			if _, _, err := Match(bound("corp:"+c.binding, wide), "corp", c.token, "team"); (err == nil) != want {
				t.Errorf("Match(%s, wide: %t, %v) = %v, want a match: %t", c.binding, wide, c.token, err, want)
			}
		}
	}
}

func TestWantsGroups(t *testing.T) {
	people := &api.OIDCIssuer{Name: "corp", ClientId: "c"}
	for _, c := range []struct {
		operators []*api.Operator
		issuer    *api.OIDCIssuer
		want      bool
	}{
		{bound("corp:groups=shop", true), people, true},
		{bound("corp:groups=shop", false), people, false},
		{bound("corp:sub=7", true), people, false},
		{bound("corp:subgroups=shop", true), people, false},
		{bound("other:groups=shop", true), people, false},
		{bound("corp:groups=shop", true), &api.OIDCIssuer{Name: "corp"}, false},
		{bound("corp:groups=shop", true), &api.OIDCIssuer{Name: "corp", ClientId: "c", Keys: []byte("{}")}, false},
	} {
		if got := WantsGroups(c.operators, c.issuer); got != c.want {
			t.Errorf("WantsGroups(%v, %v) = %t, want %t", c.operators, c.issuer, got, c.want)
		}
	}
}

func TestAdvice(t *testing.T) {
	issuer := &api.OIDCIssuer{Name: "corp", ClientId: "c", Url: "https://id.example/realms/acme"}
	for _, c := range []struct {
		binding string
		wide    bool
		fetched any
		want    string
	}{
		{"groups=shop", false, nil, "release 0.4"},
		{"groups=shop", false, "shop", "release 0.4"},
		{"email=shop@example.org", false, nil, "release 0.4"},
		{"groups=shop", true, nil, "has not sent groups"},
		{"realm_access.roles=shop", true, nil, "Add to ID token"},
		{"resource_access.shop.roles=admin", true, nil, "has not sent roles"},
		{"shop_clearance=high", true, nil, ""},
		{"email=ops@example.org,groups=shop", true, nil, ""},
		{"email=ops@example.org,groups=shop", false, nil, ""},
		{"groups=shop", false, "ops", ""},
		{"email=ops@example.org", false, nil, ""},
	} {
		claims := Claims{"email": "Shop@example.org"}
		claims.AddGroups(c.fetched)
		got := Advice(bound("corp:"+c.binding, c.wide), issuer, claims)
		if !strings.Contains(got, c.want) || c.want == "" && got != "" || strings.Contains(got, "shop") || strings.Contains(got, "team") {
			t.Errorf("Advice(%s, wide: %t, %v) = %q, want %q without names", c.binding, c.wide, claims, got, c.want)
		}
	}
}

// Advice proposes to add a binding again only if the wide binding could match.
func TestAdviceToWidenABinding(t *testing.T) {
	asked, unasked := &api.OIDCIssuer{Name: "corp", ClientId: "c"}, &api.OIDCIssuer{Name: "corp", ClientId: "c", Keys: []byte("{}")}
	groups, roles := bound("corp:groups=shop", false), bound("corp:roles=shop", false)
	for name, c := range map[string]struct {
		operators []*api.Operator
		issuer    *api.OIDCIssuer
		claims    Claims
		want      bool
	}{
		"missing groups":                       {groups, asked, Claims{}, true},
		"missing groups, then another binding": {append(groups, roles...), asked, Claims{}, true},
		"missing groups that nobody fetches":   {groups, unasked, Claims{}, false},
		"missing groups of a wide binding":     {bound("corp:groups=shop", true), asked, Claims{}, false},
		"missing roles":                        {roles, asked, Claims{}, false},
		"missing roles beside sent groups":     {bound("corp:groups=shop,roles=shop", false), asked, Claims{"groups": "shop"}, false},
		"a binding that matches":               {groups, asked, Claims{"groups": "shop"}, false},
	} {
		if got := Advice(c.operators, c.issuer, c.claims); strings.Contains(got, Widening) != c.want {
			t.Errorf("Advice(%s) = %q, want the advice to add the binding again: %t", name, got, c.want)
		}
	}
}

// At GitHub, everybody can get the token of a job.
func TestJobsGetNoAdvice(t *testing.T) {
	for _, binding := range []string{"forge:environment=prod,repository_id=42", "forge:groups=shop"} {
		if got := Advice(bound(binding, true), &api.OIDCIssuer{Name: "forge"}, Claims{"repository_id": "7"}); got != "" {
			t.Errorf("Advice(%s) = %q, want none", binding, got)
		}
	}
}

func TestAnOldBindingHidesNoAdvice(t *testing.T) {
	operators := append(bound("corp:groups=ops", false), bound("corp:realm_access.roles=shop", true)...)
	if got := Advice(operators, &api.OIDCIssuer{Name: "corp", ClientId: "c"}, Claims{}); !strings.Contains(got, "roles") {
		t.Errorf("Advice() = %q, want the roles in it", got)
	}
}

// A caller without a token causes WantsGroups, and each status causes Patterns.
func TestUnrelatedBindingsAreNotParsed(t *testing.T) {
	operators, issuer := bound("corp:sub=7", true), &api.OIDCIssuer{Name: "corp", ClientId: "c"}
	for name, call := range map[string]func(){
		"WantsGroups": func() { WantsGroups(operators, issuer) },
		"Patterns":    func() { Patterns("team", operators[0].OidcBindings) },
	} {
		if got := testing.AllocsPerRun(100, call); got > 0 {
			t.Errorf("%s() allocates %v times, want 0", name, got)
		}
	}
}

func TestPatterns(t *testing.T) {
	for binding, want := range map[string]string{
		"forge:ref=refs/tags/*,repository_id=42":    "forge:ref_type=tag,repository_id=42",
		"forge:project_id=42,ref_path=refs/tags/v*": "forge:project_id=42,ref_type=tag",
		"forge:ref=refs/heads/*,repository_id=42":   "in full",
		"forge:ref=refs/tags/*,repository=acme/*":   "in full",
		"forge:actor=alice,ref=refs/tags/*":         "in full",
		"corp:email=*@example.org":                  "in full",
		"forge:ref=refs/tags/v1,repository_id=42":   "",
	} {
		if got := strings.Join(Patterns("ci", []string{binding}), ""); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("Patterns(%s) = %q, want %q", binding, got, want)
		}
	}
}
