package control

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/policy"
	"warden/store"
)

// needsOperators refuses a call about operators while some managers are too old for it.
func needsOperators(v *store.View, op string) error {
	if v.ApplyVersion() >= warden.OperatorsVersion {
		return nil
	}
	return upgradeFirst(op, "a cluster can have operators when all managers are upgraded")
}

// updateOperator changes the grants or subjects of an operator, or removes keys and unused
// invitations.
func (s *call) updateOperator(ctx context.Context, r *api.UpdateOperatorRequest) (*api.ChangeReply, error) {
	op := "changing operator " + warden.Clip(r.Reference)
	var warnings []string
	reply, err := s.alter(ctx, func(v *store.View) (change, error) {
		c := change{kind: api.Kind_KIND_OPERATOR, action: "update operator", name: r.Reference}
		var err error
		if c.id, err = v.Resolve(c.kind, r.Reference); err != nil {
			return c, cmp.Or(needsOperators(v, op), err)
		}
		now := v.Operator(c.id)
		next := api.Clone(now)
		c.name = now.Name
		next.Grants, err = changedGrants(v, now.Grants, r)
		if warden.CodeOf(err) == warden.CodeNotFound && s.request.effect(v) != nil {
			c.already = now.Meta // An earlier run of this call has removed the grant.
			return c, nil
		} else if err != nil {
			return c, warden.Wrap(op, err)
		}
		if next.Subjects, err = s.changedSubjects(v, now, r.AddSubjects, r.RemoveSubjects); err != nil {
			return c, warden.Wrap(op, err)
		}
		for _, id := range slices.Compact(slices.Sorted(slices.Values(r.RemoveKeys))) {
			switch t := v.Token(id); {
			case now.Key(id) != nil:
				next.Keys = slices.DeleteFunc(next.Keys, func(k *api.OperatorKey) bool { return k.Id == id })
			case t.GetOperatorId() == now.Id:
				c.ops = append(c.ops, store.Delete(t))
			case s.request.effect(v) == nil:
				return c, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "the operator has no key or invitation %q", warden.Clip(id)),
					fmt.Sprintf("`wardenctl operator inspect %s` shows the IDs", now.Name))
			}
		}
		warnings = grantWarnings(v, now.Grants, next.Grants)
		if len(c.ops) == 0 && len(next.Keys) == len(now.Keys) && api.SameGrants(now.Grants, next.Grants) && slices.Equal(now.Subjects, next.Subjects) {
			c.already = now.Meta
		}
		c.ops = append(c.ops, store.Put(next, now.Meta.Version))
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	reply.Warnings, reply.SilentManagers = warnings, s.cfg.Cluster.AwaitManagers(ctx, reply.Index)
	return reply, nil
}

// removeOperator removes an operator with all keys and invitations.
func (s *call) removeOperator(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	reply, err := s.remove(ctx, api.Kind_KIND_OPERATOR, r.Reference)
	if err != nil {
		return nil, err
	}
	reply.SilentManagers = s.cfg.Cluster.AwaitManagers(ctx, reply.Index)
	return reply, nil
}

// whoAmI describes the caller from this manager's replica.
func (s *call) whoAmI(context.Context, *api.WhoAmIRequest) (*api.WhoAmIReply, error) {
	v := s.view()
	manager := v.Whole().Node(s.cfg.NodeID)
	own := manager.GetDescription()
	reply := &api.WhoAmIReply{
		Kind: s.actor.Kind, Name: s.actor.Name, Address: s.actor.Address, Grants: []*api.Grant{{Role: policy.Admin}},
		ClusterId: s.cfg.ClusterID, NodeId: s.cfg.NodeID, Hostname: manager.GetHostname(), Managers: s.cfg.Cluster.Managers(),
		Version: own.GetVersion(), Executor: own.GetExecutor(), NoLeader: s.cfg.Store.Leader() == "",
	}
	if s.actor.Kind == policy.KindOperator {
		o := v.Operator(s.actor.Id)
		reply.OperatorId, reply.Grants, reply.Key = s.actor.Id, o.GetGrants(), o.Key(s.actor.KeyId)
	}
	s.describeDockerPort(v, reply)
	return reply, nil
}

// exportedNamedMax limits RenewKeyRequest.Exported.
const exportedNamedMax = 64

// renewKey takes one step of the renewal of the caller's own key.
func (s *call) renewKey(ctx context.Context, r *api.RenewKeyRequest) (*api.RenewKeyReply, error) {
	if s.actor.Kind != policy.KindOperator {
		return nil, warden.Errorf(warden.CodeInvalid, "renewing the key", "a user at the local socket has no key")
	}
	if len(r.Exported) > exportedNamedMax || slices.ContainsFunc(r.Exported, func(hash []byte) bool { return len(hash) != sha256.Size }) {
		return nil, warden.Errorf(warden.CodeInvalid, "renewing the key", "the list of exported keys is too long, or has an entry that is not a hash")
	}
	var before *api.Operator
	_, err := s.commit(ctx, func(v *store.View) (change, error) {
		before = v.Operator(s.actor.Id)
		c := change{kind: api.Kind_KIND_OPERATOR, id: s.actor.Id, name: s.actor.Name, action: "renew key"}
		if len(r.NextHash) > 0 {
			c.action = "announce key"
		}
		c.ops = []*api.Operation{{Of: &api.Operation_RenewKey{RenewKey: &api.RenewKey{NextHash: r.NextHash, Exported: r.Exported}}}}
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	after := s.view().Operator(s.actor.Id)
	reply := &api.RenewKeyReply{Key: after.Key(s.actor.KeyId)}
	for _, k := range before.GetKeys() {
		if k.ParentId == s.actor.KeyId && after.Key(k.Id) == nil && k.ExpiresNs > reply.Key.GetIssuedNs() && !slices.ContainsFunc(r.Exported, k.Accepts) {
			reply.Removed = append(reply.Removed, k)
		}
	}
	return reply, nil
}
