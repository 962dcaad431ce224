package oidcrule

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
)

const (
	// KeysMax limits the keys from ID tokens that one operator has at a time. A job's key stays
	// after the job has ended. The record with the longest keys must fit into a command.
	KeysMax = 512
	// TokenAgeMax is how long after its issue a token is accepted, whatever its expiry.
	TokenAgeMax = 24 * time.Hour
	// ClockLeeway is how far a provider's clock may be ahead.
	ClockLeeway = 5 * time.Minute

	spentMax        = 4096 // of one operator, and of all removed operators
	subjectBytesMax = 255  // OpenID Connect Core §2
	nameBytesMax    = 128
)

// ErrSpent refuses a token that has logged in before.
var ErrSpent = warden.Hint(warden.Errorf(warden.CodeUsedUp, "", "the ID token has already been used"),
	"each login needs a new token. If you did not use this token, it may be stolen: "+
		"an admin can see who used it with `wardenctl audit ls --action 'log in'`")

// Match returns the operator as whom the claims log in, and the binding that matches. If as is not
// empty, only the operator with that name counts. Otherwise operators without grants do not count.
// No error tells whether that operator exists.
// Errors: CodeDenied, CodeAmbiguous.
func Match(operators []*api.Operator, issuer string, c Claims, as string) (found *api.Operator, binding string, err error) {
	counts := func(o *api.Operator) bool {
		if as != "" {
			return o.GetName() == as
		}
		return len(o.GetGrants()) > 0
	}
	var names []string
	for _, o := range operators {
		if !counts(o) {
			continue
		}
		for b := range bindingsOf(issuer, o) {
			if b.Matches(c) {
				found, binding, names = o, b.String(), append(names, o.GetName())
				break
			}
		}
	}
	slices.Sort(names)
	switch {
	case len(names) > 1:
		return nil, "", warden.Hint(warden.Errorf(warden.CodeAmbiguous, "", "the ID token matches the operators %s", strings.Join(names, ", ")),
			"choose one with --as")
	case found == nil:
		whose := "any operator with a grant"
		if as != "" {
			whose = "operator " + as
		}
		return nil, "", warden.Hint(warden.Errorf(warden.CodeDenied, "", "the ID token of %q matches no binding of %s", textOf(c["sub"]), whose),
			fmt.Sprintf("an admin binds claims with `wardenctl operator update %s --oidc-add %s:CLAIM=VALUE`, which gives the operator's grants "+
				"to everybody who matches. The token has the claims %s",
				cmp.Or(as, "NAME"), issuer, strings.Join(slices.Sorted(maps.Keys(c)), ", ")))
	}
	return found, binding, nil
}

// IsSpent reports whether the list has the token.
func IsSpent(spent []*api.SpentIDToken, hash []byte) bool {
	return slices.ContainsFunc(spent, func(s *api.SpentIDToken) bool { return bytes.Equal(s.GetHash(), hash) })
}

// unexpired returns a new list without the tokens that managers refuse anyway.
func unexpired(spent []*api.SpentIDToken, now int64) []*api.SpentIDToken {
	return slices.DeleteFunc(slices.Clone(spent), func(s *api.SpentIDToken) bool { return s.GetExpiresNs() <= now })
}

// Inherit returns the cluster's spent tokens after the removal of the operator. A removal must not
// fail, so beyond the limit the tokens that expire first are forgotten.
func Inherit(c *api.Cluster, removed *api.Operator, now int64) []*api.SpentIDToken {
	spent := unexpired(slices.Concat(c.GetSpentIdTokens(), removed.GetSpentIdTokens()), now)
	slices.SortStableFunc(spent, func(a, b *api.SpentIDToken) int { return cmp.Compare(b.GetExpiresNs(), a.GetExpiresNs()) })
	return spent[:min(len(spent), spentMax)]
}

// LogIn returns the operator's record after the login, with the actor's key. The record loses the
// expired keys of earlier tokens. A person with warden.OperatorKeysMax keys loses the oldest, so
// that one person cannot use up the keys of a team. The caller checks that neither the token nor
// the key has been used.
func LogIn(c *api.Cluster, o *api.Operator, actor *api.Actor, a *api.AcceptIDToken, now int64) (*api.Operator, error) {
	login := a.GetLogin()
	issuer := c.OIDCIssuer(login.Issuer())
	switch {
	case issuer == nil || issuer.GetUrl() != a.GetIssuerUrl() || !slices.Contains(o.GetOidcBindings(), login.GetBinding()):
		return nil, warden.Errorf(warden.CodeDenied, "", "the binding or its issuer was removed")
	case a.GetTokenExpiresNs() <= now:
		return nil, warden.Errorf(warden.CodeExpired, "", "the ID token has expired")
	case a.GetTokenExpiresNs()-now > int64(TokenAgeMax+2*ClockLeeway), len(login.GetTokenHash()) != sha256.Size, o.Key(actor.GetKeyId()) != nil:
		return nil, invalid("the token's expiry, its hash or the key's ID is out of range")
	}
	if err := cmp.Or(CheckSubject(login.GetSubject()), warden.CheckText("the name", login.GetName(), nameBytesMax)); err != nil {
		return nil, err
	}
	next := api.Shallow(o)
	next.Keys = slices.DeleteFunc(slices.Clone(o.Keys), func(k *api.OperatorKey) bool { return k.GetOidc() != nil && k.GetExpiresNs() <= now })
	var own []*api.OperatorKey
	all := 0
	for _, k := range next.Keys {
		if k.GetOidc() == nil {
			continue
		}
		all++
		if samePerson(k.Oidc, login) {
			own = append(own, k)
		}
	}
	next.SpentIdTokens = unexpired(o.GetSpentIdTokens(), now)
	const hint = "try again later, or ask an admin to shorten the issuer's --ttl or to spread the logins over several operators"
	switch {
	case len(next.SpentIdTokens) >= spentMax:
		return nil, warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "operator %s has had %d logins whose tokens have not expired, "+
			"which is the limit", o.GetName(), spentMax), hint)
	case len(own) >= warden.OperatorKeysMax:
		next.Keys = slices.DeleteFunc(next.Keys, func(k *api.OperatorKey) bool { return k == own[0] })
	case all >= KeysMax:
		return nil, warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "operator %s has %d keys from ID tokens, which is the limit",
			o.GetName(), KeysMax), hint)
	}
	next.SpentIdTokens = append(next.SpentIdTokens, &api.SpentIDToken{Hash: login.TokenHash, ExpiresNs: a.TokenExpiresNs})
	next.Keys = append(next.Keys, &api.OperatorKey{Id: actor.GetKeyId(), Hash: actor.GetKeyHash(), Static: true, Oidc: login,
		IssuedNs: now, ExpiresNs: now + int64(KeyTTL(issuer, login.Browser))})
	return next, nil
}

// samePerson reports whether one person has made both logins. A job is not a person.
func samePerson(a, b *api.OIDCLogin) bool {
	if !a.Browser || !b.Browser {
		return false
	}
	return a.Issuer() == b.Issuer() && a.Subject == b.Subject
}

// CheckSubject refuses a claim "sub" that cannot name a person in the audit log.
func CheckSubject(subject string) error {
	if subject == "" {
		return invalid(`the claim "sub" is missing`)
	}
	return warden.CheckText(`the claim "sub"`, subject, subjectBytesMax)
}

// BoundKeys returns the operator's keys without those whose binding the operator lacks.
func BoundKeys(o *api.Operator) []*api.OperatorKey {
	return slices.DeleteFunc(slices.Clone(o.GetKeys()), func(k *api.OperatorKey) bool {
		return k.GetOidc() != nil && !slices.Contains(o.GetOidcBindings(), k.Oidc.Binding)
	})
}
