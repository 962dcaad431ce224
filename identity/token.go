package identity

import (
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/jwtsvid"
	"warden/internal/lazy"
	"warden/secrets"
)

// TokenKeyPurpose is the purpose to which the sealed keys for tokens are bound.
const TokenKeyPurpose = "workload-token-key"

// Issuer returns the claim "iss" of the cluster's tokens. The default serves a verifier that gets
// the keys by hand, and a cluster whose trust domain is the name of the host that publishes them.
func Issuer(c *api.Cluster) string {
	return cmp.Or(c.GetIdentityIssuer(), "https://"+TrustDomain(c))
}

// issuerPattern matches an HTTPS URL without a user, a query or a fragment, as OIDC demands.
var issuerPattern = lazy.Regexp(`^https://([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$`)

// CheckIssuer returns CodeInvalid or CodeTooLarge if tokens cannot have this issuer.
func CheckIssuer(issuer string) error {
	const op = "checking the issuer"
	switch {
	case len(issuer) > warden.IssuerBytes:
		return warden.Errorf(warden.CodeTooLarge, op, "the URL has %d bytes; the limit is %d", len(issuer), warden.IssuerBytes)
	case !issuerPattern().MatchString(issuer):
		// The URL is not quoted, because it may hold a password.
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the issuer must be an HTTPS URL with only a host, a port and a plain path"),
			"write the address at which verifiers find the keys, such as https://id.example.org/prod")
	}
	return nil
}

// Audiences returns the audiences for which the tasks of a zone get tokens. zone may be nil.
func Audiences(zone *api.Zone) []string {
	if zone.GetGuard() != nil {
		return nil
	}
	return zone.GetTaskPolicy().GetAudiences()
}

// AddTokenKeys adds a key for tokens to the signing CA and to the next CA, if there is one. From
// then on, each new CA gets such a key. c must have a workload CA without these keys. Cost: about
// 0.1 s for each key.
func AddTokenKeys(c *api.Cluster) (err error) {
	w := c.WorkloadCa
	w.Sequence++
	w.TokenKey, w.SealedTokenKey, err = newTokenKey(c)
	if err != nil {
		return err
	}
	if len(w.NextCert) > 0 {
		w.NextTokenKey, w.SealedNextTokenKey, err = newTokenKey(c)
	}
	return err
}

// newTokenKey returns a new key for tokens, whose private half is sealed with c's keyset.
func newTokenKey(c *api.Cluster) (public, sealed []byte, err error) {
	key, err := rsa.GenerateKey(rand.Reader, jwtsvid.KeyBits)
	if err == nil {
		public, err = x509.MarshalPKIXPublicKey(key.Public())
	}
	if err != nil {
		return nil, nil, warden.Recode(warden.CodeInternal, "creating the key for tokens", err)
	}
	sealed, err = sealKey(c, key, TokenKeyPurpose)
	return public, sealed, err
}

// openTokenKey returns the signer of the cluster's tokens.
func openTokenKey(c *api.Cluster) (*jwtsvid.Signer, error) {
	const op = "opening the key for tokens"
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	der, err := ks.Open(c.WorkloadCa.SealedTokenKey, c.Id, TokenKeyPurpose)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	defer clear(der)
	parsed, _ := x509.ParsePKCS8PrivateKey(der)
	key, ok := parsed.(*rsa.PrivateKey)
	if !ok {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "the key is not an RSA key in PKCS #8")
	}
	signer, err := jwtsvid.NewSigner(key)
	return signer, warden.Recode(warden.CodeCorrupt, op, err)
}

// Tokens returns a token for each audience in the task's record that the zone still allows. Cost:
// about 1 ms for each token.
//
// Errors: those of Sign; CodeConflict also if the task has no such audience, or if the cluster has
// no key for tokens yet.
func (s *Signer) Tokens(v Records, nodeID, taskID string, now time.Time) (tokens []string, err error) {
	op := "signing tokens for task " + warden.Clip(taskID)
	task, zone, err := entitled(op, v, nodeID, taskID)
	if err != nil {
		return nil, err
	} else if s.tokens == nil {
		return nil, warden.Errorf(warden.CodeConflict, op, "the cluster has no key for tokens yet")
	}
	claims := jwtsvid.Claims{Issuer: Issuer(v.Cluster()), Subject: "spiffe://" + TrustDomain(v.Cluster()) + pathOf(task, zone),
		IssuedAt: now.Unix(), Expiry: now.Add(min(warden.IdentityTokenTTL, TTL(v.Cluster(), zone))).Unix(),
		Zone: zone.GetName(), Service: task.GetServiceName(), Task: taskID, Node: nodeID}
	for _, claims.Audience = range task.GetSpec().GetIdentity().GetAudiences() {
		if slices.Contains(Audiences(zone), claims.Audience) {
			token, err := s.tokens.Sign(claims)
			if err != nil {
				return nil, warden.Recode(warden.CodeInternal, op, err)
			}
			tokens = append(tokens, token)
		}
	}
	if len(tokens) == 0 {
		return nil, warden.Errorf(warden.CodeConflict, op, "the task has no audience that its zone allows")
	}
	return tokens, nil
}
