package admission

import (
	"bytes"
	"cmp"
	"context"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/access/idtoken"
	"warden/internal/access/oidcrule"
	"warden/join"
	"warden/peers"
	"warden/store"
	"warden/tokens"
)

// OIDC logs operators in with ID tokens. Safe for concurrent use.
type OIDC struct {
	Registrar *Registrar
	Verifier  *idtoken.Verifier
	// Refused notes in the audit log that the holder of a valid token was refused.
	Refused func(actor *api.Actor, err error)
}

// Answer implements join.Server.OIDC. It verifies the token outside the apply, and then spends the
// token and records the key in one command. A repeated login with the same key gets the same grant.
func (o *OIDC) Answer(ctx context.Context, a join.Admission, r *api.OIDCRequest, proven func() error) (*api.JoinGrant, error) {
	cfg := o.Registrar.cfg
	// The replica may not have a new issuer or binding yet.
	if cfg.Store.View().Cluster().OIDCIssuer(r.Issuer) == nil {
		if err := o.catchUp(ctx); err != nil {
			return nil, err
		}
	}
	c := cfg.Store.View().Cluster()
	issuer := c.OIDCIssuer(r.Issuer)
	switch {
	case issuer == nil:
		return nil, oidcrule.NoIssuer(r.Issuer)
	case r.IdToken == "":
		public := api.Shallow(issuer)
		public.Keys = nil
		return &api.JoinGrant{ClusterId: c.Id, OidcIssuer: public}, nil
	}
	token, err := o.Verifier.Verify(ctx, issuer, r.IdToken, idtoken.Target{ClusterID: c.Id, KeyHash: a.KeyHash})
	if err == nil {
		err = proven()
	}
	if err != nil {
		return nil, err
	}
	claims, unproven := o.claims(ctx, issuer, token, r.AccessToken)
	if unproven != nil {
		delete(claims, "email")
	}
	login := &api.OIDCLogin{Binding: issuer.Name, Subject: token.Subject, Name: claims.Name(), Browser: token.Browser, TokenHash: token.Hash[:]}
	actor := &api.Actor{Kind: "oidc", Name: issuer.Name, Person: login.Person(), Via: cfg.NodeID, Address: a.IP.String()}
	refuse := func(err error) (*api.JoinGrant, error) {
		o.Refused(actor, err)
		return nil, err
	}
	// A deployer could otherwise start a task that logs in. The subject identifies a task's token
	// even if the cluster's issuer URL has just changed.
	if oidcrule.SameIssuer(issuer.Url, identity.Issuer(c)) || strings.HasPrefix(token.Subject, "spiffe://"+identity.TrustDomain(c)+"/") {
		return refuse(warden.Errorf(warden.CodeDenied, "", "the tokens of this cluster's tasks cannot log in"))
	}
	operator, binding, err := oidcrule.Match(cfg.Store.View().Operators(), issuer.Name, claims, r.Operator)
	if err != nil {
		if err := o.catchUp(ctx); err != nil {
			return nil, err
		}
		operator, binding, err = oidcrule.Match(cfg.Store.View().Operators(), issuer.Name, claims, r.Operator)
	}
	if err != nil {
		return refuse(explain(err, unproven))
	}
	login.Binding, actor.Kind, actor.Name, actor.Id = binding, "operator", operator.Name, operator.Id
	if v := cfg.Store.View(); v.IDTokenSpent(login.TokenHash) {
		if grant := keyGrant(v, operator.Id, a, login); grant != nil {
			return grant, nil
		}
		return refuse(oidcrule.ErrSpent)
	}
	actor.KeyId, actor.KeyHash = warden.NewID()[warden.IDLength-tokens.IDLength:], a.KeyHash[:]
	accept := &api.AcceptIDToken{Login: login, IssuerUrl: issuer.Url, TokenExpiresNs: token.Expires.UnixNano()}
	if !token.Browser {
		accept.Run, accept.Commit = claims.Run(), claims.Commit()
	}
	res, err := cfg.Propose(ctx, store.NamedCommand("log in", actor, &api.Operation{Of: &api.Operation_AcceptIdToken{AcceptIdToken: accept}}))
	if err == nil {
		err = o.Registrar.Seen(ctx, res)
	}
	if err != nil {
		return nil, err
	}
	if grant := keyGrant(cfg.Store.View(), operator.Id, a, login); grant != nil {
		return grant, nil
	}
	return nil, warden.Errorf(warden.CodeDenied, "", "the key has ended just after the login")
}

// claims returns a copy of the token's claims, completed with the provider's userinfo. If unproven
// is not nil, it says why the mail address must match no binding. Other bindings still match.
func (o *OIDC) claims(ctx context.Context, issuer *api.OIDCIssuer, token *idtoken.Verified,
	accessToken string) (claims oidcrule.Claims, unproven error) {
	var info oidcrule.Claims
	var failure error
	if token.Browser && token.Claims.NeedsUserinfo() {
		info, failure = o.Verifier.Userinfo(ctx, issuer, token, accessToken)
	}
	if warden.CodeOf(failure) == warden.CodeUnavailable {
		// The cause can name hosts of the managers' network, and the caller may be a stranger.
		o.Registrar.cfg.Logger.Warn("failed to ask the userinfo of an OIDC issuer", "issuer", issuer.Name, "error", failure)
		failure = warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "this manager's request for the provider's userinfo has failed"),
			"try again. The manager's log tells an admin why")
	}
	claims = token.Claims.WithUserinfo(info)
	if err := oidcrule.CheckEmail(issuer, claims, info); err != nil {
		return claims, cmp.Or(failure, err)
	}
	return claims, nil
}

// explain extends a refusal with the reason why the mail address was ignored. unproven may be nil.
// The result does not tell whether the address is bound.
func explain(refusal, unproven error) error {
	if unproven == nil || warden.CodeOf(refusal) != warden.CodeDenied {
		return refusal
	}
	return warden.Hint(warden.Errorf(warden.CodeOf(unproven), "", "%v; its mail address is not proven, because %v", refusal, unproven),
		cmp.Or(warden.HintOf(unproven), "if the address is bound, verify it at the provider. Otherwise "+warden.HintOf(refusal)))
}

func (o *OIDC) catchUp(ctx context.Context) error {
	if o.Registrar.cfg.CatchUp(ctx) == nil {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "this manager does not accept the login, but may be out of date, "+
		"because no leader answers"), "try again, or name another manager")
}

// keyGrant returns the grant if the view shows that this token has given this key to the operator,
// and the key has not expired. Otherwise it returns nil.
func keyGrant(v *store.View, operatorID string, a join.Admission, login *api.OIDCLogin) *api.JoinGrant {
	o, key := v.OperatorByKey(a.KeyHash[:])
	if o.GetId() != operatorID || !bytes.Equal(key.GetOidc().GetTokenHash(), login.TokenHash) || key.ExpiresNs <= time.Now().UnixNano() {
		return nil
	}
	return &api.JoinGrant{ClusterId: v.Cluster().Id, Chain: [][]byte{v.Cluster().RootCert}, Managers: peers.List(v),
		Operator: &api.Operator{Id: o.Id, Name: o.Name, Grants: o.At(time.Now().UnixNano()).Grants, Keys: []*api.OperatorKey{key}}}
}
