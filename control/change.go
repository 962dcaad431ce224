package control

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/pasted"
	"warden/store"
)

// attemptsMax is how often a change is tried on fresh state after conflicts.
const attemptsMax = 20

// fresh returns a view with every change that any leader acknowledged before the call. Errors:
// CodeNotLeader.
func (s *call) fresh(ctx context.Context) (*store.View, error) {
	if err := s.cfg.Store.Fresh(ctx); err != nil {
		return nil, err
	}
	return s.view(), nil
}

// change is one attempt at a change. It holds the operations that were planned from a view, and the
// names to use in the reply and the log.
type change struct {
	ops     []*api.Operation
	kind    api.Kind
	id      string
	action  string
	audited string // the action for the audit log, if action is worded for error messages
	name    string
	already *api.Meta // there is nothing to do: the object is as the caller wants it
	create  bool      // the change creates the object with this ID
	// pruned is the unused version of a secret or config that the change removes to make room.
	pruned *api.SecretVersion
	// check, if not nil, reports whether the state contains the result of these operations.
	check func(v *store.View) bool
}

// version returns the version that the command gave the object, or 0 if the command removed it. The
// state may already hold a newer version.
func (c change) version(res *api.Result) uint64 {
	i := slices.IndexFunc(c.ops, func(op *api.Operation) bool {
		kind, record := store.Unwrap(op.GetPut().GetObject())
		return record != nil && kind == c.kind && record.GetId() == c.id
	})
	if i < 0 || i >= len(res.Versions) {
		return 0
	}
	return res.Versions[i]
}

// reword makes a refusal by the store name the object as the caller does, by name instead of ID.
// Other errors stay as they are. So does the stored refusal that a repeated request gets, which an
// older leader may have written: it is only a text.
func (c change) reword(err error) error {
	r, ok := errors.AsType[*store.Refusal](err)
	if !ok || r.Kind != c.kind || r.ID != c.id {
		return err
	}
	object := strings.TrimSpace(store.Noun(c.kind) + " " + c.name)
	switch {
	case r.Removing:
		return warden.Wrap("removing "+object, r.Err)
	case c.create:
		return warden.Wrap(c.action, r.Err)
	}
	return warden.Wrap("changing "+object, r.Err)
}

// commit makes a change on the leader, and retries on fresh state after a conflict. The request ID
// of attempt n is derived from the call's ID and n, so that a repeated call finds the stored result
// of the attempt that succeeded.
func (s *call) commit(ctx context.Context, plan func(v *store.View) (change, error)) (*api.ChangeReply, error) {
	if s.trial != nil {
		return s.rehearse(plan)
	}
	v, confirm, err := s.cfg.Store.Draft(ctx)
	if err != nil {
		return nil, err
	}
	v = s.narrow(v)
	log := s.cfg.Logger.With("subject", s.actor.Kind+":"+s.actor.Name, "via", s.actor.Via, "request_id", string(s.request), "decision", "allow")
	for attempt := range attemptsMax {
		c, err := s.planAllowed(v, plan)
		if err != nil || c.already != nil { // no command will show that v was fresh
			if err := confirm(); err != nil {
				return nil, err
			}
		}
		if err != nil {
			// The name and the reason stay out, because they may quote a pasted secret.
			log.Info("refused a change", "action", pasted.Redact(cmp.Or(c.audited, c.action)), "code", string(warden.CodeOf(err)))
			return nil, err
		}
		if c.already != nil {
			reply := &api.ChangeReply{Id: c.id, Version: c.already.Version, Index: c.already.Index}
			// An earlier run of this call may have made the change, and others may have changed the
			// object since.
			if res := s.request.effect(s.view()); res != nil {
				reply.Version, reply.Index = cmp.Or(c.version(res), reply.Version), res.Index
			}
			return reply, nil
		}
		res, err := s.cfg.Store.Propose(ctx, &api.Command{Actor: s.actor, RequestId: s.request.attempt(attempt), Action: cmp.Or(c.audited, c.action), Operations: c.ops})
		planned := v.Index()
		v = s.view()
		// A task or a service may have begun to use the pruned version since the plan was made.
		if code := warden.CodeOf(err); code == warden.CodeConflict || code == warden.CodeInUse && c.pruned != nil {
			continue
		}
		if err != nil {
			log.Info("failed to apply a change", "action", cmp.Or(c.audited, c.action), "code", string(warden.CodeOf(err)))
			return nil, c.reword(err)
		}
		if c.check != nil && !c.check(v) {
			continue
		}
		// The result was stored by an earlier call, and the object has been removed since.
		if c.create && res.Index <= planned && v.Object(c.kind, c.id) == nil {
			return nil, doneBefore(res.Index, nil)
		}
		log.Info("applied a change", "action", c.action, "resource", c.id, "name", c.name, "index", res.Index)
		return &api.ChangeReply{Id: c.id, Version: c.version(res), Index: res.Index, Warnings: heldBack(v, c.kind)}, nil
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeConflict, "changing the state", "the object was changed by others during each of %d attempts", attemptsMax), "try again")
}

// alter is like commit, for calls after which the object still exists. If a repeated call is
// refused although it succeeded earlier, the error says so.
func (s *call) alter(ctx context.Context, plan func(v *store.View) (change, error)) (*api.ChangeReply, error) {
	reply, err := s.commit(ctx, plan)
	return reply, s.request.changedSince(s.view(), err)
}

// create returns the change that stores a new object. If an earlier call with the same request ID
// has created the object, the change refers to that object.
func create(v *store.View, op, name string, record store.Record, more ...*api.Operation) (change, error) {
	kind, _ := store.Unwrap(store.Wrap(record))
	c := change{kind: kind, id: record.GetId(), action: op, audited: "create " + store.Noun(kind), name: name, create: true, ops: append([]*api.Operation{store.Put(record, 0)}, more...)}
	if o := v.Object(kind, c.id); o != nil {
		if nameOf(o) != name {
			return c, usedBefore(op)
		}
		_, record := store.Unwrap(o)
		c.already = record.GetMeta()
	}
	return c, nil
}

// nameOf returns the name of a zone, service, secret, config, network or operator.
func nameOf(o *api.Object) string {
	switch o := o.GetOf().(type) {
	case *api.Object_Zone:
		return o.Zone.GetName()
	case *api.Object_Service:
		return o.Service.GetSpec().GetName()
	case *api.Object_Secret:
		return o.Secret.GetName()
	case *api.Object_Config:
		return o.Config.GetName()
	case *api.Object_Network:
		return o.Network.GetName()
	case *api.Object_Operator:
		return o.Operator.GetName()
	}
	return ""
}

// remove deletes the object that ref names. The store's rules refuse if the object is in use.
func (s *call) remove(ctx context.Context, kind api.Kind, ref string) (*api.ChangeReply, error) {
	return s.removeFound(ctx, kind, ref, func(v *store.View) (string, error) { return v.Resolve(kind, ref) })
}

// removeFound is like remove, but calls find to resolve the reference. find returns an error if the
// object cannot be removed.
func (s *call) removeFound(ctx context.Context, kind api.Kind, ref string, find func(v *store.View) (string, error)) (*api.ChangeReply, error) {
	reply, err := s.commit(ctx, func(v *store.View) (change, error) {
		c := change{kind: kind, id: ref, action: "remove " + store.Noun(kind), name: ref}
		id, err := find(v)
		if err != nil {
			return c, err
		}
		_, record := store.Unwrap(v.Object(kind, id))
		c.id, c.ops = id, []*api.Operation{store.Delete(record)}
		return c, nil
	})
	if warden.CodeOf(err) == warden.CodeNotFound {
		if index, perr := s.findEffect(ctx, kind, ref); perr != nil || index != 0 {
			return &api.ChangeReply{Id: ref, Index: index}, perr
		}
	}
	return reply, err
}
