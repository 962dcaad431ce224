// Package access handles the calls about operators: their invitations, grants and keys. Package
// policy decides what a grant allows.
package access

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/policy"
	"warden/store"
)

// UpdateOperator changes the grants, subjects or bindings of an operator, or removes keys and
// unused invitations. An empty r.Grants keeps the grants; r.Remove can remove the last one.
func UpdateOperator(ctx context.Context, s *core.Call, r *api.UpdateOperatorRequest) (*api.ChangeReply, error) {
	op := "changing operator " + warden.Clip(r.Reference)
	reply, err := s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Reference)
		var err error
		if c.ID, err = v.Resolve(c.Kind, r.Reference); err != nil {
			return c, err
		}
		now := v.Operator(c.ID)
		next := api.Clone(now)
		c.Name = now.Name
		if done, err := s.CheckBasis(op, now.Meta, r.Version); done || err != nil {
			c.Already = now.Meta
			return c, err
		}
		next.Grants, err = changedGrants(v, now, r)
		if warden.CodeOf(err) == warden.CodeNotFound && s.Request.Effect(v) != nil {
			c.Already = now.Meta // An earlier run of this call has removed the grant.
			return c, nil
		} else if err != nil {
			return c, warden.Wrap(op, err)
		}
		if next.Subjects, err = changedSubjects(s, v, now, r.AddSubjects, r.RemoveSubjects); err != nil {
			return c, warden.Wrap(op, err)
		}
		if c.Warnings, err = changeBindings(s, v, next, r.AddOidcBindings, r.RemoveOidcBindings); err != nil {
			return c, warden.Wrap(op, err)
		}
		for _, id := range slices.Compact(slices.Sorted(slices.Values(r.RemoveKeys))) {
			switch t := v.Token(id); {
			case now.Key(id) != nil:
				next.Keys = slices.DeleteFunc(next.Keys, func(k *api.OperatorKey) bool { return k.Id == id })
			case t.GetOperatorId() == now.Id:
				c.Ops = append(c.Ops, store.Delete(t))
			case s.Request.Effect(v) == nil:
				return c, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "the operator has no key or invitation %q", warden.Clip(id)),
					fmt.Sprintf("`wardenctl operator inspect %s` shows the IDs", now.Name))
			}
		}
		c.Warnings = slices.Concat(c.Warnings, grantWarnings(v, now.Grants, next.Grants), lastingWarnings(next, r),
			bindingWarnings(v, now, next))
		if len(c.Ops) == 0 && len(next.Keys) == len(now.Keys) && slices.Equal(now.OidcBindings, next.OidcBindings) &&
			slices.Equal(now.WideOidcBindings, next.WideOidcBindings) &&
			api.SameGrants(now.Grants, next.Grants) && slices.Equal(now.Subjects, next.Subjects) {
			c.Already = now.Meta
		}
		c.Ops = append(c.Ops, store.Put(next, now.Meta.Version))
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	reply.SilentManagers = s.AwaitManagers(ctx, reply.Index)
	return reply, nil
}

// RemoveOperator removes an operator with all keys and invitations. A warning names the services
// that the operator leaves behind.
func RemoveOperator(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	before := s.Seen()
	reply, err := s.RemoveVersion(ctx, r)
	if err != nil {
		return nil, err
	}
	// Only an admin gets here. Use the whole view, because an admin who has removed their own
	// record sees nothing.
	reply.Warnings = append(reply.Warnings, leftBehind(s.Seen().Whole(), before.Operator(reply.Id))...)
	reply.SilentManagers = s.AwaitManagers(ctx, reply.Index)
	return reply, nil
}

// WhoAmI describes the caller from this manager's replica.
func WhoAmI(_ context.Context, s *core.Call, _ *api.WhoAmIRequest) (*api.WhoAmIReply, error) {
	v := s.Seen()
	manager := v.Whole().Node(s.NodeID)
	own := manager.GetDescription()
	reply := &api.WhoAmIReply{
		Kind: s.Actor.Kind, Name: s.Actor.Name, Address: s.Actor.Address, Grants: []*api.Grant{{Role: policy.Admin}},
		ClusterId: s.ClusterID, NodeId: s.NodeID, Hostname: manager.GetHostname(), Managers: s.Cluster.Managers(),
		Version: own.GetVersion(), Executor: own.GetExecutor(), NoLeader: s.Store.Leader() == "",
		ApplyVersion: warden.ApplyVersion,
	}
	if s.Actor.Kind == policy.KindOperator {
		o := s.Caller(v)
		reply.OperatorId, reply.Grants, reply.Key = s.Actor.Id, o.GetGrants(), o.Key(s.Actor.KeyId)
	}
	describeDockerPort(s, v, reply)
	return reply, nil
}

// exportedNamedMax limits RenewKeyRequest.Exported.
const exportedNamedMax = 64

// RenewKey takes one step of the renewal of the caller's own key.
func RenewKey(ctx context.Context, s *core.Call, r *api.RenewKeyRequest) (*api.RenewKeyReply, error) {
	if s.Actor.Kind != policy.KindOperator {
		return nil, warden.Errorf(warden.CodeInvalid, "renewing the key", "a user at the local socket has no key")
	}
	if len(r.Exported) > exportedNamedMax || slices.ContainsFunc(r.Exported, func(hash []byte) bool { return len(hash) != sha256.Size }) {
		return nil, warden.Errorf(warden.CodeInvalid, "renewing the key",
			"the list of exported keys is too long, or has an entry that is not a hash")
	}
	var before *api.Operator
	_, err := s.Commit(ctx, func(v *store.View) (core.Change, error) {
		before = v.Operator(s.Actor.Id)
		c := core.Change{Kind: api.Kind_KIND_OPERATOR, ID: s.Actor.Id, Name: s.Actor.Name, Action: s.Rule.Action}
		if len(r.NextHash) > 0 {
			c.Action = "announce key"
		}
		c.Ops = []*api.Operation{{Of: &api.Operation_RenewKey{RenewKey: &api.RenewKey{NextHash: r.NextHash, Exported: r.Exported}}}}
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	after := s.Seen().Operator(s.Actor.Id)
	reply := &api.RenewKeyReply{Key: after.Key(s.Actor.KeyId)}
	for _, k := range before.GetKeys() {
		if k.ParentId == s.Actor.KeyId && after.Key(k.Id) == nil &&
			k.ExpiresNs > reply.Key.GetIssuedNs() && !slices.ContainsFunc(r.Exported, k.Accepts) {
			reply.Removed = append(reply.Removed, k)
		}
	}
	return reply, nil
}
