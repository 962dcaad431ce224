package access

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/nodes"
	"warden/store"
	"warden/tokens"
)

// InviteOperator mints an invitation, and creates its operator if necessary. The invitation's text
// is in the reply and nowhere else.
func InviteOperator(ctx context.Context, s *core.Call, r *api.InviteOperatorRequest) (*api.InviteOperatorReply, error) {
	op := "inviting operator " + warden.Clip(r.Name)
	ttl := cmp.Or(time.Duration(r.TtlNs), warden.TokenTTLDefault)
	if err := cmp.Or(warden.CheckName("operator", r.Name), nodes.CheckTokenTTL(op, ttl)); err != nil {
		return nil, err
	}
	if static := time.Duration(r.StaticNs); static != 0 && (static < warden.TokenTTLMin || static > warden.StaticKeyMax) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a static key cannot live for %s", static),
			fmt.Sprintf("give a lifetime of at most %d days", warden.StaticKeyMax/(24*time.Hour)))
	}
	id := nodes.NewTokenID(s)
	reply := &api.InviteOperatorReply{}
	var token tokens.Token
	_, err := s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Name)
		o, err := invited(s, v, r)
		if err != nil {
			return c, warden.Wrap(op, err)
		}
		if o.Meta == nil && len(o.Grants) == 0 {
			return c, needsRole(op)
		}
		if c.ID = o.Id; o.Meta == nil {
			c.Ops, c.Create = []*api.Operation{store.Put(o, 0)}, true
		}
		// If an earlier call created the invitation and its reply was lost, the invitation gets a
		// new secret.
		if lost := v.Token(id); lost.GetOperatorId() == o.Id && lost.Uses == 0 && lost.RevokedNs == 0 {
			c.Ops = append(c.Ops, store.Delete(lost))
		} else if lost != nil || s.Request.Effect(v) != nil {
			return c, core.UsedBefore(op)
		}
		if token, err = tokens.Mint(sha256.Sum256(v.Cluster().GetRootCert())); err != nil {
			return c, err
		}
		token.ID = id
		key := token.Key()
		t := &api.Token{Id: id, OperatorId: o.Id, StaticNs: r.StaticNs,
			ExpiresNs: time.Now().Add(ttl).UnixNano(), UsesMax: 1, Key: key[:], RootHash: token.RootHash[:]}
		c.Ops = append(c.Ops, store.Put(t, 0))
		c.Check = func(v *store.View) bool { return bytes.Equal(v.Token(id).GetKey(), key[:]) }
		reply.OperatorId, reply.ExpiresNs, reply.Warnings = o.Id, t.ExpiresNs, grantWarnings(v, nil, o.Grants)
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	reply.Addresses = nodes.ManagerAddresses(s)
	return reply, token.InvitationText().Use(func(b []byte) error { reply.Invitation = string(b); return nil })
}

func needsRole(op string) error {
	return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a new operator needs a role"),
		"add --role, for example `--role deployer --zone prod`")
}

// invited returns the operator that the request invites. The record has no Meta if it is new. An
// invitation never changes grants, so that a mistyped name cannot give a role to somebody else.
func invited(s *core.Call, v *store.View, r *api.InviteOperatorRequest) (*api.Operator, error) {
	set, id := grantSet{}, s.Request.NewID(s.ClusterID, api.Kind_KIND_OPERATOR)
	if err := set.add(v, r.Grants, time.Duration(r.ForNs)); err != nil {
		return nil, err
	}
	switch o := v.OperatorByName(r.Name); {
	case o == nil:
		return &api.Operator{Id: id, Name: r.Name, Grants: set.sorted()}, nil
	case o.Id == id && r.ForNs != 0:
		// An earlier run of this call has given the grants an earlier end.
		return o, nil
	case len(set) > 0 && !api.SameGrants(o.Grants, set.sorted()):
		return nil, warden.Hint(warden.Errorf(warden.CodeExists, "",
			"the operator already exists, with other grants: %s", api.GrantsText(o.Grants)),
			fmt.Sprintf("leave out --role to invite the same operator for another machine, or change the grants with `wardenctl operator update %s`",
				o.Name))
	default:
		return o, nil
	}
}
