package control

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/store"
)

// attemptsMax is how often a change is tried on fresh state after conflicts.
const attemptsMax = 20

// fresh returns a view that has all that was acknowledged before the call, by whichever leader. Errors: CodeNotLeader.
func (s *call) fresh(ctx context.Context) (*store.View, error) {
	if err := s.cfg.Store.Fresh(ctx); err != nil {
		return nil, err
	}
	return s.cfg.Store.View(), nil
}

// change is one attempt: the operations that a plan makes from a view, and what the reply and the log call it.
type change struct {
	ops     []*api.Operation
	kind    api.Kind
	id      string
	action  string
	name    string
	already *api.Meta                // there is nothing to do: the object is as the caller wants it
	create  bool                     // the object with the ID is there afterwards
	check   func(v *store.View) bool // where not nil: whether the state has what these operations put
}

// version returns that which the command gave the object; the state may have a newer one by now. 0 where it was removed.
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

// told returns a refusal by the apply in the words of the call: the apply calls the record by its ID, the caller by its name.
func (c change) told(err error) error {
	noun := store.Noun(c.kind)
	if why, ok := strings.CutPrefix(err.Error(), "removing "+noun+" "+c.id+": "); ok {
		return warden.Hint(warden.Errorf(warden.CodeOf(err), "removing "+noun+" "+c.name, "%s", why), warden.HintOf(err))
	}
	why, ok := strings.CutPrefix(err.Error(), "putting "+noun+" "+c.id+": ")
	if !ok {
		return err
	}
	op := c.action
	if !c.create {
		op = strings.TrimSpace("changing " + noun + " " + c.name)
	}
	return warden.Hint(warden.Errorf(warden.CodeOf(err), op, "%s", why), warden.HintOf(err))
}

// commit makes a change on the leader, and tries again on fresh state where somebody else was faster. Attempt n has the
// request ID of the call and n, so that a call which is made again comes upon the stored result of the attempt that counted.
func (s *call) commit(ctx context.Context, plan func(v *store.View) (change, error)) (*api.ChangeReply, error) {
	v, confirm, err := s.cfg.Store.Draft(ctx)
	if err != nil {
		return nil, err
	}
	log := s.cfg.Logger.With("subject", s.actor.Kind+":"+s.actor.Name, "via", s.actor.Via, "request_id", string(s.request), "decision", "allow")
	for attempt := range attemptsMax {
		c, err := plan(v)
		if err != nil || c.already != nil { // no command will show that v was fresh
			if err := confirm(); err != nil {
				return nil, err
			}
		}
		if err != nil {
			log.Info("refused a change", "action", c.action, "resource", c.id, "code", string(warden.CodeOf(err)), "reason", err.Error())
			return nil, err
		}
		if c.already != nil {
			reply := &api.ChangeReply{Id: c.id, Version: c.already.Version, Index: c.already.Index}
			if res := s.request.effect(s.cfg.Store.View()); res != nil { // by this very call, and others may have changed it since
				reply.Version, reply.Index = cmp.Or(c.version(res), reply.Version), res.Index
			}
			return reply, nil
		}
		res, err := s.cfg.Store.Propose(ctx, &api.Command{Actor: s.actor, RequestId: s.request.attempt(attempt), Operations: c.ops})
		planned := v.Index()
		v = s.cfg.Store.View()
		if warden.CodeOf(err) == warden.CodeConflict {
			continue
		}
		if err != nil {
			log.Info("failed to apply a change", "action", c.action, "resource", c.id, "name", c.name, "code", string(warden.CodeOf(err)))
			return nil, c.told(err)
		}
		if c.check != nil && !c.check(v) {
			continue
		}
		if c.create && res.Index <= planned && v.Object(c.kind, c.id) == nil { // the result is an old one
			return nil, doneBefore(res.Index, nil)
		}
		log.Info("applied a change", "action", c.action, "resource", c.id, "name", c.name, "index", res.Index)
		return &api.ChangeReply{Id: c.id, Version: c.version(res), Index: res.Index}, nil
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeConflict, "changing the state", "the object was changed by others during each of %d attempts", attemptsMax), "try again")
}

// alter is commit for calls that leave an object behind. Where such a call is repeated and refused, though it had its effect
// before, the error says so.
func (s *call) alter(ctx context.Context, plan func(v *store.View) (change, error)) (*api.ChangeReply, error) {
	reply, err := s.commit(ctx, plan)
	return reply, s.request.changedSince(s.cfg.Store.View(), err)
}

// create returns the change that puts a new object, or what an earlier call with the request ID made of it.
func create(v *store.View, op, name string, record store.Record, more ...*api.Operation) (change, error) {
	kind, _ := store.Unwrap(store.Wrap(record))
	c := change{kind: kind, id: record.GetId(), action: op, name: name, create: true, ops: append([]*api.Operation{store.Put(record, 0)}, more...)}
	if o := v.Object(kind, c.id); o != nil {
		if nameOf(o) != name {
			return c, usedBefore(op)
		}
		_, record := store.Unwrap(o)
		c.already = record.GetMeta()
	}
	return c, nil
}

// nameOf returns the name of a zone, service, secret, config or network.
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
	}
	return ""
}

// remove deletes the object that a reference means; the apply says whether something needs it.
func (s *call) remove(ctx context.Context, kind api.Kind, ref string) (*api.ChangeReply, error) {
	return s.removeFound(ctx, kind, ref, func(v *store.View) (string, error) { return v.Resolve(kind, ref) })
}

// removeFound is remove where find says which object the reference means, or why it can't be removed.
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
