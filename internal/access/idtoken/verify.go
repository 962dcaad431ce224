// Package idtoken gets and verifies the ID tokens of OpenID Connect. A client gets a token with
// [FromBrowser] or [FromGitHub], and a manager checks it with [Verifier.Verify]. Package oidcrule
// decides what the claims allow, and the store makes sure that a token counts once.
//
// Invariants:
//   - Every answer of a provider is limited in size and time.
//   - An ID token that this package requests is bound to one cluster and one key, so it is useless
//     to anybody else who sees it.
//   - No error contains a token.
package idtoken

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"warden"
	"warden/api"
	"warden/internal/access/oidcrule"
)

// BytesMax limits a token, so that it fits into a request at the join door beside a CSR.
const BytesMax = warden.JoinFrameMax - 1<<10

// algorithms has only signatures with public keys.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// Audience returns the claim "aud" with which a CI job's token names the cluster.
func Audience(clusterID string) string { return "warden:" + clusterID }

// A Target is the login that a token is for.
type Target struct {
	ClusterID string
	KeyHash   [32]byte // of the public key (SPKI) that logs in
}

func (t Target) nonce() string {
	sum := sha256.Sum256(append([]byte("warden login "+t.ClusterID+" "), t.KeyHash[:]...))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// boundAudience takes the place of the nonce for a job that chooses its audience while it runs.
func (t Target) boundAudience() string { return Audience(t.ClusterID) + ":" + t.nonce() }

// Verified is a token whose signature, issuer, audience and times are valid.
type Verified struct {
	Subject string
	Claims  oidcrule.Claims
	Browser bool // the token is for the issuer's client, and not a CI job's
	// Hash covers the claims and not the token's text, which has several valid spellings.
	Hash    [32]byte
	Expires time.Time // from when Verify refuses the token

	id *oidc.IDToken
}

func unauthentic(hint, format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeUnauthentic, "", format, args...), hint)
}

// Verify checks a token of the issuer. It may wait a few seconds for the issuer's keys.
//
// Errors: CodeUnauthentic; CodeExpired; CodeClock; CodeWrongCluster for another audience;
// CodeWrongKey for another nonce; CodeUnavailable if the token's key cannot be fetched now.
func (v *Verifier) Verify(ctx context.Context, issuer *api.OIDCIssuer, token string, target Target) (*Verified, error) {
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if _, other := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); other {
		return nil, unauthentic("the provider must sign ID tokens with RSA, ECDSA or Ed25519", "the ID token is not signed with a public key")
	} else if err != nil {
		return nil, unauthentic("give the ID token, not an access token. It has three parts with dots between them", "the ID token is malformed")
	}
	// A token of another issuer must not cause a fetch, and needs no key for its refusal.
	var stated struct{ Iss string }
	if json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &stated) != nil || stated.Iss != issuer.Url {
		return nil, unauthentic("name the token's issuer with --oidc", "the ID token is from the issuer %q, but %s is %s",
			warden.Clip(stated.Iss), issuer.Name, issuer.Url)
	}
	keys, err := v.keysFor(ctx, issuer, signed)
	if err != nil {
		return nil, err
	}
	config := &oidc.Config{SkipClientIDCheck: true, SupportedSigningAlgs: []string{signed.Signatures[0].Header.Algorithm}}
	id, err := oidc.NewVerifier(issuer.Url, &oidc.StaticKeySet{PublicKeys: keys}, config).Verify(ctx, token)
	if late, is := errors.AsType[*oidc.TokenExpiredError](err); is {
		return nil, expired(late.Expiry)
	} else if err != nil {
		return nil, unauthentic("get a new token, and check the manager's clock", "the ID token is invalid: %s", warden.Cut(err.Error(), 200))
	}
	var payload json.RawMessage
	t := &Verified{Subject: id.Subject, Expires: id.IssuedAt.Add(oidcrule.TokenAgeMax), id: id}
	if err = id.Claims(&payload); err == nil {
		t.Claims, err = decodeClaims(payload)
		t.Hash, err = sha256.Sum256(payload), errors.Join(err, oidcrule.CheckSubject(t.Subject))
	}
	if id.Expiry.Before(t.Expires) {
		t.Expires = id.Expiry
	}
	switch now := time.Now(); {
	case err != nil:
		return nil, unauthentic("", "the ID token is invalid: %v", err)
	case id.IssuedAt.IsZero():
		return nil, unauthentic("", `the ID token lacks the claim "iat"`)
	case id.IssuedAt.Sub(now) > oidcrule.ClockLeeway:
		return nil, warden.Hint(warden.Errorf(warden.CodeClock, "", "the ID token was issued at %s, but the manager's clock says %s",
			warden.FormatTime(id.IssuedAt), warden.FormatTime(now)), "set the clocks of the managers and the provider (NTP)")
	case !t.Expires.After(now):
		return nil, expired(t.Expires)
	}
	t.Browser, err = checkTarget(id, t.Claims, issuer, target)
	if err != nil {
		return nil, err
	}
	return t, nil
}

func expired(at time.Time) error {
	return warden.Hint(warden.Errorf(warden.CodeExpired, "", "the ID token expired at %s", warden.FormatTime(at)),
		"get a new token. If this one is new, check the manager's clock")
}

// checkTarget requires that the token is for this login. A client's ID may serve several clusters,
// so a token for the client must have the nonce.
func checkTarget(id *oidc.IDToken, c oidcrule.Claims, issuer *api.OIDCIssuer, t Target) (browser bool, err error) {
	has := func(audience string) bool { return audience != "" && slices.Contains(id.Audience, audience) }
	party, namesParty := c["azp"]
	forOtherClient := namesParty && party != issuer.ClientId
	isJob := has(Audience(t.ClusterID)) || has(t.boundAudience())
	switch {
	case isJob && issuer.ClientId == "":
		return false, nil
	// GitLab gives a job the groups of the person who has started it, even in a stranger's project.
	// A job must therefore not match the bindings for people.
	case isJob:
		return false, warden.Hint(warden.Errorf(warden.CodeDenied, "", "issuer %s has a client ID, so it logs in only people", issuer.Name),
			"for CI jobs, an admin adds the provider under another name, without --client-id")
	case !has(issuer.ClientId) || forOtherClient:
		return false, warden.Hint(warden.Errorf(warden.CodeWrongCluster, "", "the ID token is for the audience %q",
			warden.Clip(strings.Join(id.Audience, " "))), "a job must request its token with the audience "+Audience(t.ClusterID))
	case id.Nonce != t.nonce():
		return false, warden.Hint(warden.Errorf(warden.CodeWrongKey, "", "the ID token was requested for another login"),
			"log in with the browser")
	}
	return true, nil
}
