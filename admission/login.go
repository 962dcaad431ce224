package admission

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/join"
	"warden/peers"
	"warden/store"
)

// Login uses up an invitation and gives the key to the invited operator, in one command. It
// implements join.Server.Login. A repeated login with the same key gets the same grant.
func (r *Registrar) Login(ctx context.Context, a join.Admission) (*api.JoinGrant, error) {
	if grant, err := loggedIn(r.cfg.Store.View(), a); grant != nil || err != nil {
		return grant, err
	}
	cmd := store.NamedCommand("log in", r.Invited(a), &api.Operation{Of: &api.Operation_AcceptInvitation{
		AcceptInvitation: &api.AcceptInvitation{TokenId: a.TokenID, KeyHash: a.KeyHash[:]},
	}})
	res, refusal := r.cfg.Propose(ctx, cmd)
	if api.Transient(refusal) {
		return nil, refusal
	}
	if err := r.Seen(ctx, res); err != nil {
		return nil, err
	}
	// The newer view shows a concurrent repeat of this login, and explains most refusals better
	// than the store does.
	if grant, err := loggedIn(r.cfg.Store.View(), a); grant != nil || err != nil {
		return grant, err
	}
	if refusal == nil {
		refusal = warden.Errorf(warden.CodeInternal, "", "the login was committed, but its key is not recorded")
	}
	return nil, refusal
}

// Invited returns the operator whose invitation the request has proven, as the author of a command.
// It returns nil if the token is not an invitation, or has been removed.
func (r *Registrar) Invited(a join.Admission) *api.Actor {
	v := r.cfg.Store.View()
	o := v.Operator(v.Token(a.TokenID).GetOperatorId())
	if o == nil {
		return nil
	}
	actor := &api.Actor{Kind: "operator", Name: o.Name, Id: o.Id, KeyId: a.TokenID, Via: r.cfg.NodeID, Address: a.IP.String()}
	if a.Login {
		actor.KeyHash = a.KeyHash[:]
	}
	return actor
}

// loggedIn returns the grant if the view shows the login, and an error if the token cannot be used.
// If both results are nil, the login can be proposed.
func loggedIn(v *store.View, a join.Admission) (*api.JoinGrant, error) {
	t := v.Token(a.TokenID)
	if t == nil {
		return nil, warden.Hint(warden.Errorf(warden.CodeUnknownToken, "", "the invitation was removed"),
			"ask an admin for a new invitation: `wardenctl operator invite NAME`")
	}
	o := v.Operator(t.OperatorId)
	if key := o.Key(t.Id); key.Accepts(a.KeyHash[:]) {
		own := api.Clone(o)
		own.Keys, own.SpentIdTokens = []*api.OperatorKey{key}, nil
		return &api.JoinGrant{ClusterId: v.Cluster().Id, Chain: [][]byte{v.Cluster().RootCert}, Managers: peers.List(v), Operator: own}, nil
	}
	rule := ruleOf(v, t)
	rule.Uses, rule.UsesMax = t.Uses, t.UsesMax
	return nil, rule.AdmitLogin(time.Now())
}
