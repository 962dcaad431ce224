// Package oidcrule holds the pure decisions about logins with the ID tokens of OpenID Connect:
// which issuers and bindings are valid, whose claims match a binding, and which keys a login adds
// and ends. Package tempaccess says what such a key must not do. Package idtoken talks to providers
// and verifies tokens.
//
// The apply calls this package, so its results for a released apply version must never change.
package oidcrule

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"warden"
)

const (
	// BindingsMax limits the bindings of one operator.
	BindingsMax     = 64
	bindingBytesMax = 512
)

// A Binding admits the tokens of one issuer that have all of its claims.
type Binding struct {
	Issuer string
	Claims map[string]string

	wide bool // see wide.go
}

// ParseBinding parses ISSUER:CLAIM=VALUE[,CLAIM=VALUE...]. It ignores spaces around the parts, and
// the case of the issuer. A backslash escapes a comma or a backslash. Errors: CodeInvalid,
// CodeTooLarge.
func ParseBinding(text string) (Binding, error) {
	bad := func(why string) (Binding, error) {
		return Binding{}, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the binding %q %s", warden.Clip(text), why),
			`write ISSUER:CLAIM=VALUE[,CLAIM=VALUE...], such as corp:groups=shop, and write a comma in a value as \,`)
	}
	issuer, rest, found := strings.Cut(strings.TrimSpace(text), ":")
	b := Binding{Issuer: strings.ToLower(strings.TrimSpace(issuer)), Claims: map[string]string{}}
	switch {
	case !utf8.ValidString(text) || strings.ContainsFunc(rest, unicode.IsControl):
		return bad("has characters that cannot be printed")
	case warden.CheckName("issuer", b.Issuer) != nil:
		return bad("does not begin with the name of an issuer")
	case !found || rest == "":
		return bad("has no claim")
	}
	for _, pair := range splitAtCommas(rest) {
		name, value, _ := strings.Cut(pair, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		switch {
		case name == "" || value == "":
			return bad("has a claim without a name or a value")
		case b.Claims[name] != "":
			return bad("has the claim " + warden.Clip(name) + " twice")
		}
		b.Claims[name] = value
	}
	if n := len(b.String()); n > bindingBytesMax {
		return Binding{}, warden.Errorf(warden.CodeTooLarge, "", "a binding has %d bytes; the limit is %d", n, bindingBytesMax)
	}
	return b, nil
}

// splitAtCommas splits the text and resolves its escapes. A backslash before any other character
// stands for itself, as in the group ACME\shop.
func splitAtCommas(text string) (parts []string) {
	var part []byte
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == ',':
			parts, part = append(parts, string(part)), nil
		case c == '\\' && i+1 < len(text) && (text[i+1] == ',' || text[i+1] == '\\'):
			i++
			part = append(part, text[i])
		default:
			part = append(part, c)
		}
	}
	return append(parts, string(part))
}

var escaper = strings.NewReplacer(`\`, `\\`, `,`, `\,`)

// String returns the canonical form of the binding, in which the claims are sorted.
func (b Binding) String() string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(b.Claims)) {
		pairs = append(pairs, escaper.Replace(name+"="+b.Claims[name]))
	}
	return b.Issuer + ":" + strings.Join(pairs, ",")
}

// commonClaims have values that every user of a provider gets, or can choose.
var commonClaims = []string{"iss", "aud", "azp", "nonce", "email_verified", "name", "given_name", "family_name", "nickname", "locale",
	"ref", "ref_type", "ref_path", "ref_protected", "base_ref", "head_ref", "sha", "environment", "environment_protected",
	"deployment_tier", "workflow", "event_name", "pipeline_source", "repository_visibility", "project_visibility", "runner_environment",
	"user_access_level", "job_workflow_ref", "job_workflow_sha", "workflow_sha", "runner_id", "run_number", "run_attempt"}

// AdmitsAnybody reports whether the binding has only claims that any user of the provider can get,
// such as the name of a branch without a repository.
func (b Binding) AdmitsAnybody() bool {
	for name := range b.Claims {
		if !slices.Contains(commonClaims, name) {
			return false
		}
	}
	return true
}

// Claims are the claims of a token, decoded with json.Decoder.UseNumber.
type Claims map[string]any

// Matches reports whether each claim of the binding equals the token's claim, or is a member of it.
// The caller compares the issuer.
func (b Binding) Matches(c Claims) bool {
	for name, want := range b.Claims {
		claim := c.find(name)
		if groups, fetched := claim.(fetchedGroups); fetched && b.wide {
			claim = []any(groups)
		}
		equals := func(v any) bool {
			if b.wide && name == "email" {
				return lowerASCII(textOf(v)) == lowerASCII(want)
			}
			return textOf(v) == want
		}
		if !slices.ContainsFunc(listOf(claim), equals) {
			return false
		}
	}
	return len(b.Claims) > 0
}

// listOf returns the members of a claim that is a list, and otherwise the claim alone.
func listOf(claim any) []any {
	if list, is := claim.([]any); is {
		return list
	}
	return []any{claim}
}

// find returns the claim with the name, or else follows a path such as realm_access.roles. A mail
// address that the provider calls unverified counts as absent, because anybody can enter one.
func (c Claims) find(name string) any {
	if told, verified := c.emailVerdict(); name == "email" && told && !verified {
		return nil
	}
	if v, found := c[name]; found {
		return v
	}
	var v any = map[string]any(c)
	for step := range strings.SplitSeq(name, ".") {
		object, _ := v.(map[string]any)
		v = object[step]
	}
	return v
}

// textOf returns a string, number or boolean as text, and "" for any other value.
func textOf(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case json.Number:
		return v.String()
	case bool:
		return strconv.FormatBool(v)
	}
	return ""
}

// Name returns the mail address or user name of the person who has logged in or has started the
// job, or "".
func (c Claims) Name() string { return c.first("email", "preferred_username", "actor", "user_login") }

// Run returns the run of a job on GitHub, Buildkite, GitLab or Bitbucket, or "". Buildkite comes
// before GitLab, because its pipeline_id is the same in every run.
func (c Claims) Run() string { return c.first("run_id", "build_number", "pipeline_id", "pipelineUuid") }

// Commit returns the commit for which a job runs, or "".
func (c Claims) Commit() string { return c.first("sha", "build_commit", "commitSha") }

// first returns the first of the claims that is short and printable, or "".
func (c Claims) first(names ...string) string {
	for _, name := range names {
		if text := textOf(c.find(name)); text != "" && warden.CheckText("", text, nameBytesMax) == nil {
			return text
		}
	}
	return ""
}
