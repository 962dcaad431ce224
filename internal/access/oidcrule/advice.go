package oidcrule

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"warden/api"
	"warden/internal/shellword"
)

// This file says why a valid binding may refuse the right people. The apply does not use it.

// Widening says what a narrow binding gains if it is removed and added.
const Widening = "ignores the case of a mail address, and matches groups that the ID token leaves out"

// Advice returns the likely reasons why a person's claims match no binding of the issuer, with
// their remedies, or "". The reader may be a stranger, so the text quotes nothing from a binding,
// and ignores the bindings that would refuse the reader anyway. A job gets no advice, because
// everybody can start one at a public provider.
func Advice(operators []*api.Operator, issuer *api.OIDCIssuer, c Claims) string {
	if issuer.GetClientId() == "" {
		return ""
	}
	unsent, narrow := map[string]bool{}, false
	for b := range bindingsOf(issuer.Name, operators...) {
		if b.Matches(c) {
			continue
		}
		lists, rest := b.withoutUnsent(c)
		rest.wide = true
		refusesAnyway := len(rest.Claims) > 0 && !rest.Matches(c)
		if refusesAnyway {
			continue
		}
		matchesIfWide := len(lists) == 0
		fetchesIfWide := b.hasAny("groups") && c.LacksGroups() && mayFetchGroups(issuer)
		if !b.wide && (matchesIfWide || fetchesIfWide) {
			narrow = true
		}
		for _, list := range lists {
			unsent[list] = true
		}
	}
	var advice []string
	if narrow {
		advice = append(advice, "if your binding is from release 0.4, ask an admin to run "+
			"`wardenctl operator update NAME --oidc-rm BINDING --oidc-add BINDING`. The binding then "+Widening)
	}
	if len(unsent) > 0 {
		text := fmt.Sprintf("the provider has not sent %s. If your binding needs them, make the provider add them to the ID token",
			strings.Join(slices.Sorted(maps.Keys(unsent)), " or "))
		if strings.Contains(issuer.Url, "/realms/") {
			text += `: at Keycloak, turn on "Add to ID token" in the claim's mapper`
		}
		advice = append(advice, text)
	}
	return strings.Join(advice, ". Otherwise ")
}

// withoutUnsent returns the binding without the groups and roles for which c has no claim. lists
// has the word "groups" or "roles" for each claim that is left out.
func (b Binding) withoutUnsent(c Claims) (lists []string, rest Binding) {
	rest.Claims = maps.Clone(b.Claims)
	for name := range b.Claims {
		for _, list := range []string{"groups", "roles"} {
			if strings.HasSuffix(name, list) && c.find(name) == nil {
				lists = append(lists, list)
				delete(rest.Claims, name)
			}
		}
	}
	return lists, rest
}

// Patterns returns a warning for each of the operator's bindings that has a *. Such a binding is
// valid, because the name of a group may have that character.
func Patterns(operator string, bindings []string) (warnings []string) {
	for _, text := range bindings {
		if !strings.Contains(text, "*") {
			continue
		}
		b, _ := ParseBinding(text)
		for _, name := range []string{"ref", "ref_path"} {
			if ref := b.Claims[name]; strings.HasPrefix(ref, "refs/tags/") && strings.Contains(ref, "*") {
				delete(b.Claims, name)
				b.Claims["ref_type"] = "tag"
			}
		}
		remedy := "Bind each value in full. For the tags of a repository, bind ref_type=tag with repository_id or project_id"
		if !strings.Contains(b.String(), "*") && b.hasAny(ownerClaims...) {
			remedy = fmt.Sprintf("To admit every tag, and so everybody who may push one, run "+
				"`wardenctl operator update %s --oidc-add %s --oidc-rm %s`", operator, shellword.Quote(b.String()), shellword.Quote(text))
		}
		warnings = append(warnings, fmt.Sprintf("operator %s: the * in the binding %s is not a wildcard, and matches only a *. %s",
			operator, text, remedy))
	}
	return warnings
}
