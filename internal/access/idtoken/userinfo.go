package idtoken

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"

	"warden"
	"warden/api"
	"warden/internal/access/oidcrule"
)

// HasUserinfo reports whether the provider at the URL has a userinfo endpoint.
func (v *Verifier) HasUserinfo(ctx context.Context, url string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	provider, _, err := discover(ctx, newClient(v.transport, url), url)
	return err == nil && provider.UserInfoEndpoint() != "", err
}

// Userinfo returns all claims that the issuer's userinfo endpoint has about the token's subject
// (OpenID Connect Core §5.3). It waits at most fetchTimeout.
//
// Errors: CodeDenied if the endpoint cannot be asked, or answers for another subject;
// CodeUnavailable, with a text that may name hosts of the managers' network.
func (v *Verifier) Userinfo(ctx context.Context, issuer *api.OIDCIssuer, token *Verified, accessToken string) (oidcrule.Claims, error) {
	switch {
	case len(issuer.Keys) > 0:
		return nil, warden.Errorf(warden.CodeDenied, "", "managers do not contact an issuer with --keys")
	case accessToken == "":
		return nil, warden.Hint(warden.Errorf(warden.CodeDenied, "", "the login has no access token for the provider's userinfo"),
			"log in with a browser and a current wardenctl. "+
				"If you did that already, the tokens are too large: make the provider put fewer groups into them")
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	client := newClient(v.transport, issuer.Url)
	provider, _, err := discover(ctx, client, issuer.Url)
	if err != nil {
		return nil, failed(err)
	}
	if provider.UserInfoEndpoint() == "" {
		return nil, warden.Errorf(warden.CodeDenied, "", "the provider has no userinfo")
	}
	info, err := provider.UserInfo(oidc.ClientContext(ctx, client), oauth2.StaticTokenSource(&oauth2.Token{AccessToken: accessToken}))
	if err != nil {
		// The library quotes some answers, and an answer may quote the request.
		return nil, warden.Errorf(warden.CodeUnavailable, "", "%s", printable(strings.ReplaceAll(err.Error(), accessToken, "[withheld]")))
	}
	if info.Subject != token.Subject {
		return nil, warden.Errorf(warden.CodeDenied, "", "the access token belongs to another account than the ID token")
	}
	var payload json.RawMessage
	if err := info.Claims(&payload); err != nil {
		return nil, failed(err)
	}
	claims, err := decodeClaims(payload)
	return claims, failed(err)
}

func decodeClaims(payload []byte) (claims oidcrule.Claims, err error) {
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber()
	err = decoder.Decode(&claims)
	return claims, err
}

// accessFor returns the access token if a manager needs it for the ID token, and otherwise "". It
// also returns "" if the two do not fit into a request, because most bindings match without it.
func accessFor(idToken, accessToken string) string {
	signed, err := jose.ParseSignedCompact(idToken, algorithms)
	if err != nil || len(idToken)+len(accessToken) > BytesMax {
		return ""
	}
	if claims, _ := decodeClaims(signed.UnsafePayloadWithoutVerification()); !claims.NeedsUserinfo() {
		return ""
	}
	return accessToken
}
