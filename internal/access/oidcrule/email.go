package oidcrule

import (
	"maps"
	"strings"

	"warden"
	"warden/api"
)

// This file decides whether the claim "email" counts. Many providers let users enter any address.

// proofClaims say whether the provider has verified the address. Entra has only the second.
var proofClaims = []string{"email_verified", "xms_edov"}

// emailVerdict reports whether the provider says anything about the address, and whether it calls
// the address verified. If the claims disagree, the address is unverified.
func (c Claims) emailVerdict() (told, verified bool) {
	for _, name := range proofClaims {
		value, found := c[name]
		if text := textOf(value); found && !strings.EqualFold(text, "true") && text != "1" {
			return true, false
		}
		told = told || found
	}
	return told, told
}

// NeedsUserinfo reports whether the claims have a mail address, but do not say whether it is
// verified. A manager then gets the access token, to ask the userinfo endpoint.
func (c Claims) NeedsUserinfo() bool {
	told, _ := c.emailVerdict()
	return c["email"] != nil && !told
}

// sameEmail reports whether info is about the token's address. A user can change the address after
// the token was issued, or bring an access token without the scope "email".
func (c Claims) sameEmail(info Claims) bool {
	return textOf(c["email"]) != "" && textOf(c["email"]) == textOf(info["email"])
}

// WithUserinfo returns a token's claims, completed with the answer of the userinfo endpoint for the
// same subject. info may be nil.
func (c Claims) WithUserinfo(info Claims) Claims {
	all := maps.Clone(c)
	told, verified := info.emailVerdict()
	if !c.NeedsUserinfo() || !told {
		return all
	}
	// "Unverified" always counts. "Verified" counts only for the token's own address.
	if !verified || c.sameEmail(info) {
		all["email_verified"] = verified
	}
	return all
}

// CheckEmail returns why the address in c must match no binding of the issuer, or nil. c is the
// result of WithUserinfo(info). Errors: CodeDenied.
func CheckEmail(issuer *api.OIDCIssuer, c, info Claims) error {
	refuse := func(why string) error { return warden.Errorf(warden.CodeDenied, "", "%s", why) }
	told, verified := c.emailVerdict()
	switch proof := EmailProofOf(issuer); {
	case c["email"] == nil, verified:
		return nil
	case told:
		return refuse("the provider calls it unverified")
	case proof == api.EmailProof_EMAIL_PROOF_OPTIONAL:
		return nil
	case proof != api.EmailProof_EMAIL_PROOF_USERINFO:
		return refuse("the provider does not call it verified")
	case !c.sameEmail(info):
		return refuse("the provider's userinfo does not have that address")
	}
	return nil
}

// EmailProofOf returns the issuer's setting, with its default.
func EmailProofOf(i *api.OIDCIssuer) api.EmailProof {
	if i.GetEmailProof() == api.EmailProof_EMAIL_PROOF_UNSPECIFIED {
		return api.EmailProof_EMAIL_PROOF_OPTIONAL
	}
	return i.GetEmailProof()
}

// EmailProofWord returns the issuer's setting as users write it, such as "required".
func EmailProofWord(i *api.OIDCIssuer) string {
	return strings.ToLower(strings.TrimPrefix(EmailProofOf(i).String(), "EMAIL_PROOF_"))
}
