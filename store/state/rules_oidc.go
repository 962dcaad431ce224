package state

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/access/oidcrule"
	"warden/policy"
)

// This file applies the decisions of package oidcrule to the state.

// ruleIssuers checks the cluster's issuers. An issuer that leaves or changes its URL takes its
// bindings and their keys along.
func ruleIssuers(x *tx, old, next *api.Cluster) error {
	if x.version() < warden.OIDCVersion {
		return nil
	}
	next.SpentIdTokens = old.GetSpentIdTokens()
	was, is := old.GetOidcIssuers(), next.GetOidcIssuers()
	if slices.EqualFunc(was, is, func(a, b *api.OIDCIssuer) bool { return proto.Equal(a, b) }) {
		return nil
	}
	gone := func(binding string) bool {
		return next.OIDCIssuer(api.IssuerOf(binding)).GetUrl() != old.OIDCIssuer(api.IssuerOf(binding)).GetUrl()
	}
	for _, o := range slices.Collect(every[*api.Operator](x.txn, api.Kind_KIND_OPERATOR)) {
		if slices.ContainsFunc(o.GetOidcBindings(), gone) {
			unbound := api.Shallow(o)
			unbound.OidcBindings = slices.DeleteFunc(slices.Clone(o.OidcBindings), gone)
			dropUnbound(x, unbound)
			x.store(api.Kind_KIND_OPERATOR, o, unbound)
			revokeAfterwards(x, o.GetId())
		}
	}
	return oidcrule.CheckIssuers(is)
}

// ruleBindings checks the operator's bindings, and removes the keys that have lost theirs.
func ruleBindings(x *tx, old, next *api.Operator) error {
	if x.version() < warden.OIDCVersion {
		return nil
	}
	dropUnbound(x, next)
	next.SpentIdTokens = old.GetSpentIdTokens()
	return oidcrule.CheckBindings(x.cluster(), next.GetOidcBindings())
}

// dropUnbound removes what depends on a binding that the operator lacks.
func dropUnbound(x *tx, o *api.Operator) {
	o.Keys = oidcrule.BoundKeys(o)
	if x.version() >= warden.WideBindingsVersion {
		o.WideOidcBindings = oidcrule.WideBindings(o)
	}
}

// keepSpent hands the spent tokens of an operator who is being removed to the cluster, because they
// may match the bindings of another operator.
func keepSpent(x *tx, o *api.Operator) {
	if x.version() >= warden.OIDCVersion && len(o.GetSpentIdTokens()) > 0 {
		next := api.Clone(x.cluster())
		next.SpentIdTokens = oidcrule.Inherit(next, o, x.now)
		x.mark(api.Kind_KIND_CLUSTER, next)
	}
}

// IDTokenSpent reports whether the token with the hash has logged in. It reads all operators.
func (v *View) IDTokenSpent(hash []byte) bool { return tokenSpent(v.db, hash) }

func tokenSpent(txn *db, hash []byte) bool {
	for o := range every[*api.Operator](txn, api.Kind_KIND_OPERATOR) {
		if oidcrule.IsSpent(o.GetSpentIdTokens(), hash) {
			return true
		}
	}
	return oidcrule.IsSpent(txn.cluster().GetSpentIdTokens(), hash)
}

// acceptIDToken spends a token and gives the actor's key to the actor. A repeat changes nothing.
func acceptIDToken(x *tx, a *api.AcceptIDToken) error {
	actor, hash := x.cmd.GetActor(), a.GetLogin().GetTokenHash()
	old := x.operator(actor.GetId())
	switch {
	case actor.GetKind() != policy.KindOperator || old == nil:
		return warden.Errorf(warden.CodeDenied, "", "only an existing operator can log in with an ID token")
	case !tokenIDPattern().MatchString(actor.GetKeyId()):
		return invalid("the key's ID is not 12 characters of 0-9 and a-z")
	case slices.ContainsFunc(old.GetKeys(), func(k *api.OperatorKey) bool {
		return k.GetOidc() != nil && k.Accepts(actor.GetKeyHash()) && bytes.Equal(k.Oidc.TokenHash, hash)
	}):
		return nil
	case tokenSpent(x.txn, hash):
		return oidcrule.ErrSpent
	}
	if err := checkKeyUnused(x, actor.GetKeyHash()); err != nil {
		return err
	}
	next, err := oidcrule.LogIn(x.cluster(), old, actor, a, x.now)
	if err != nil {
		return err
	}
	x.store(api.Kind_KIND_OPERATOR, old, next)
	revokeAfterwards(x, old.GetId())
	return nil
}
