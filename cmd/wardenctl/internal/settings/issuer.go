package settings

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/access/oidcrule"
	"warden/internal/lazy"
	"warden/internal/shellword"
)

// Issuer has the settings of an api.OIDCIssuer. A file has only fingerprints of the keys and of the
// public secret, and Set stores these in their place. [IssuerUpdate] makes a record to send.
var Issuer = Table{
	{Key: "issuer", field: "url", value: trimmed("string"), widens: adds,
		help: "`URL` of the provider, exactly as in the claim iss of its tokens"},
	// Without a client, the issuer admits the tokens of CI jobs instead.
	{Key: "client-id", field: "client_id", value: trimmed("string"), widens: always,
		help: "`ID` of the client for logins with a browser"},
	// Scopes decide which claims a token has, and an empty list means the default scopes.
	{Key: "scope", Shape: List, field: "scopes", value: names, widens: always,
		help: "`SCOPE` to request (repeatable; default profile, email, and groups if offered)"},
	{Key: "redirect", field: "redirect_url", value: trimmed("string"), usual: fixed(oidcrule.DefaultRedirect), widens: always,
		help: "loopback `URL` to which the browser returns (default " + oidcrule.DefaultRedirect + ", any port)"},
	{Key: "ttl", field: "key_ttl_ns", value: duration, widens: longer,
		usual: of(func(i *api.OIDCIssuer) string { return formatDuration(oidcrule.KeyTTL(nil, i.GetClientId() != "")) }),
		help:  "lifetime of a login, at most 12h (default 12h for people, 15m for jobs)"},
	{Key: "email-proof", field: "email_proof", value: emailProof(), usual: of(usualProof), widens: weakensProof,
		help: "proof that a bound mail address needs: required, userinfo or optional"},
	{Key: "keys", Compared: true, field: "keys", value: fingerprint[[]byte](), widens: always},
	{Key: "public-secret", Compared: true, field: "public_secret", value: fingerprint[string]()},
}

func emailProof() value {
	v := oneOf("required|userinfo|optional", api.EmailProof_EMAIL_PROOF_REQUIRED.Number(), api.EmailProof_EMAIL_PROOF_USERINFO.Number(),
		api.EmailProof_EMAIL_PROOF_OPTIONAL.Number())
	v.kind, v.get = "string", of(func(i *api.OIDCIssuer) []string { return []string{oidcrule.EmailProofWord(i)} })
	return v
}

// usualProof returns "" if managers choose the default by asking the provider. An export then
// always has the key, and a file without it keeps what the cluster has.
func usualProof(i *api.OIDCIssuer) string {
	if i.GetClientId() != "" && len(i.GetKeys()) == 0 {
		return ""
	}
	return "optional"
}

// withEmailProof returns a copy of the file's issuer with the proof that an apply asks for.
func withEmailProof(was, is *api.OIDCIssuer) *api.OIDCIssuer {
	is = api.Shallow(is)
	if is.EmailProof == 0 && was.GetEmailProof() != 0 {
		if is.EmailProof = was.EmailProof; usualProof(is) != "" {
			is.EmailProof = api.EmailProof_EMAIL_PROOF_OPTIONAL
		}
	}
	return is
}

var fingerprintPattern = lazy.Regexp(`^sha256:[0-9a-f]{32}$`)

// fingerprint returns the value for a field that no file and no plan shows.
func fingerprint[T string | []byte]() value {
	return valueOf("", func(text string) (T, error) {
		if !fingerprintPattern().MatchString(lower(text)) {
			return T(""), warden.Hint(invalid("want a fingerprint, because the file holds no key and no secret"),
				"give the value to `wardenctl oidc add`, and copy its fingerprint from `wardenctl swarm export`")
		}
		return T(lower(text)), nil
	}, func(content T) string {
		if len(content) == 0 || fingerprintPattern().MatchString(string(content)) {
			return string(content)
		}
		return fmt.Sprintf("sha256:%.16x", sha256.Sum256([]byte(content)))
	})
}

// IssuerUpdate returns the record for AddIssuer that gives the cluster's issuer the settings of the
// file's. It keeps the cluster's keys and public secret. was is nil for a new issuer.
//
// If the file has a fingerprint of something that the cluster lacks, the error is CodeNotFound,
// and its hint has the command that supplies it. Other errors: CodeInvalid.
func IssuerUpdate(was, is *api.OIDCIssuer) (*api.OIDCIssuer, error) {
	for _, r := range Issuer {
		if r.Compared && has(is, r.field) && !has(was, r.field) {
			return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "issuer %s needs --%s, and the file has only a fingerprint",
				is.Name, r.Key), "run `"+IssuerCommand(is)+"`, and then apply the file again")
		}
	}
	next := withEmailProof(was, is)
	next.Keys, next.PublicSecret = was.GetKeys(), was.GetPublicSecret()
	if err := oidcrule.CheckIssuer(next); err != nil {
		return nil, warden.Hint(err, "an apply keeps the issuer's public secret; to remove it, run `"+IssuerCommand(is)+"`")
	}
	return next, nil
}

// IssuerCommand returns the command that adds the issuer, with the words FILE and TEXT in place of
// its keys and its public secret.
func IssuerCommand(i *api.OIDCIssuer) string {
	command := "wardenctl oidc add " + shellword.Quote(i.Name)
	for _, r := range Issuer {
		for _, text := range r.Export(i) {
			if has(i, r.field) {
				placeholder := map[string]string{"keys": "FILE", "public-secret": "TEXT"}[r.Key]
				command += " --" + r.Key + " " + cmp.Or(placeholder, shellword.Quote(text))
			}
		}
	}
	return command
}

func normalizeIssuer(i *api.OIDCIssuer) error {
	i.Scopes = strings.Fields(strings.Join(i.Scopes, " "))
	return oidcrule.CheckIssuer(i)
}

// checkPartOfIssuer checks the settings that are given, as if the others were valid.
func checkPartOfIssuer(part *api.OIDCIssuer) error {
	whole := &api.OIDCIssuer{Name: "issuer", Url: "https://id.example.org", ClientId: "client"}
	proto.Merge(whole, part)
	return normalizeIssuer(whole)
}
