package core

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/internal/pasted"
	"warden/store"
)

// AttemptsMax is how often a change is tried on fresh state after conflicts.
const AttemptsMax = 20

// Fresh returns a view with every change that any leader acknowledged before the call. A trial
// begins with such a view. Errors: CodeNotLeader.
func (s *Call) Fresh(ctx context.Context) (*store.View, error) {
	if s.Trial != nil {
		return s.Seen(), nil
	}
	if err := s.Store.Fresh(ctx); err != nil {
		return nil, err
	}
	return s.Seen(), nil
}

// Change is one attempt at a change. It holds the operations that were planned from a view, and the
// names to use in the reply and the log.
type Change struct {
	Ops     []*api.Operation
	Kind    api.Kind
	ID      string
	Action  string
	Audited string // the action for the audit log, if Action is worded for error messages
	Name    string
	Already *api.Meta // there is nothing to do: the object is as the caller wants it
	Create  bool      // the change creates the object with this ID
	// Warnings go into the reply, also if there is nothing to do.
	Warnings []string
	// Pruned is the unused version of a secret or config that the change removes to make room.
	Pruned *api.SecretVersion
	// PrunedFurther counts the other versions that the change removes, to stay within a quota.
	PrunedFurther uint32
	// Check, if not nil, reports whether the state contains the result of these operations.
	Check func(v *store.View) bool
}

// Kind returns the kind of object in the call's rule.
func (s *Call) Kind() api.Kind { return KindOf(s.Rule) }

// ChangeOf begins the change of the named object, with the kind and the action in the call's rule.
func (s *Call) ChangeOf(name string) Change {
	return Change{Kind: s.Kind(), Action: s.Rule.Action, Name: name}
}

// ChangeOfService is like ChangeOf for the service that ref names, which it also returns. It
// refuses a service that the caller may not change.
func (s *Call) ChangeOfService(v *store.View, op, ref string) (Change, *api.Service, error) {
	c := s.ChangeOf(ref)
	id, err := v.Resolve(api.Kind_KIND_SERVICE, ref)
	if err != nil {
		return c, nil, err
	}
	now := v.Service(id)
	c.ID, c.Name = id, now.Spec.Name
	return c, now, warden.Wrap(op, s.Owns(v, now))
}

// version returns the version that the command gave the object, or 0 if the command removed it. The
// state may already hold a newer version.
func (c Change) version(res *api.Result) uint64 {
	i := slices.IndexFunc(c.Ops, func(op *api.Operation) bool {
		kind, record := store.Unwrap(op.GetPut().GetObject())
		return record != nil && kind == c.Kind && record.GetId() == c.ID
	})
	if i < 0 || i >= len(res.Versions) {
		return 0
	}
	return res.Versions[i]
}

// Reword makes a refusal by the store name the object as the caller does, by name instead of ID.
// Other errors stay as they are. So does the stored refusal that a repeated request gets, which is
// only a text.
func (c Change) Reword(err error) error {
	r, ok := errors.AsType[*store.Refusal](err)
	if !ok || r.Kind != c.Kind || r.ID != c.ID {
		return err
	}
	object := strings.TrimSpace(store.Noun(c.Kind) + " " + c.Name)
	switch {
	case r.Removing:
		return warden.Wrap("removing "+object, r.Err)
	case c.Create:
		return warden.Wrap(c.Action, r.Err)
	}
	return warden.Wrap("changing "+object, r.Err)
}

// logAllowed logs the outcome of an allowed change, with its caller.
func (s *Call) logAllowed(message string, details ...any) {
	caller := []any{"subject", s.Actor.Kind + ":" + s.Actor.Name, "via", s.Actor.Via, "request_id", string(s.Request), "decision", "allow"}
	s.Logger.Info(message, append(caller, details...)...)
}

// Commit makes a change on the leader, and retries on fresh state after a conflict. The request ID
// of attempt n is derived from the call's ID and n, so that a repeated call finds the stored result
// of the attempt that succeeded.
func (s *Call) Commit(ctx context.Context, plan func(v *store.View) (Change, error)) (*api.ChangeReply, error) {
	if s.Trial != nil {
		return s.rehearse(plan)
	}
	v, confirm, err := s.Store.Draft(ctx)
	if err != nil {
		return nil, err
	}
	v = s.narrow(v)
	for attempt := range AttemptsMax {
		c, err := s.planAllowed(v, plan)
		if err != nil || c.Already != nil { // no command will show that v was fresh
			if err := confirm(); err != nil {
				return nil, err
			}
		}
		if err != nil {
			// The name and the reason stay out, because they may quote a pasted secret.
			s.logAllowed("refused a change", "action", pasted.Redact(cmp.Or(c.Audited, c.Action)), "code", string(warden.CodeOf(err)))
			return nil, err
		}
		if c.Already != nil {
			reply := &api.ChangeReply{Id: c.ID, Version: c.Already.Version, Index: c.Already.Index, Warnings: c.Warnings}
			// An earlier run of this call may have made the change, and others may have changed the
			// object since.
			if res := s.Request.Effect(s.Seen()); res != nil {
				reply.Version, reply.Index = cmp.Or(c.version(res), reply.Version), res.Index
			}
			return reply, nil
		}
		res, err := s.Store.Propose(ctx,
			&api.Command{Actor: s.Actor, RequestId: s.Request.attempt(attempt), Action: cmp.Or(c.Audited, c.Action), Operations: c.Ops})
		planned := v.Index()
		v = s.Seen()
		// A task or a service may have begun to use the pruned version since the plan was made.
		if code := warden.CodeOf(err); code == warden.CodeConflict || code == warden.CodeInUse && c.Pruned != nil {
			continue
		}
		if err != nil {
			s.logAllowed("failed to apply a change", "action", cmp.Or(c.Audited, c.Action), "code", string(warden.CodeOf(err)))
			return nil, c.Reword(err)
		}
		if c.Check != nil && !c.Check(v) {
			continue
		}
		// The result was stored by an earlier call, and the object has been removed since.
		if c.Create && res.Index <= planned && v.Object(c.Kind, c.ID) == nil {
			return nil, DoneBefore(res.Index, nil)
		}
		s.logAllowed("applied a change", "action", c.Action, "resource", c.ID, "name", c.Name, "index", res.Index)
		warnings := append(heldBack(v, c.Kind), c.Warnings...)
		return &api.ChangeReply{Id: c.ID, Version: c.version(res), Index: res.Index, Warnings: warnings}, nil
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeConflict, "changing the state",
		"the object was changed by others during each of %d attempts", AttemptsMax), "try again")
}

// Alter is like Commit, for calls after which the object still exists. If a repeated call is
// refused although it succeeded earlier, the error says so.
func (s *Call) Alter(ctx context.Context, plan func(v *store.View) (Change, error)) (*api.ChangeReply, error) {
	reply, err := s.Commit(ctx, plan)
	return reply, s.Request.changedSince(s.Seen(), err)
}

// Create returns the change that stores a new object. If an earlier call with the same request ID
// has created the object, the change refers to that object.
func Create(v *store.View, op, name string, record store.Record, more ...*api.Operation) (Change, error) {
	kind, _ := store.Unwrap(store.Wrap(record))
	c := Change{Kind: kind, ID: record.GetId(), Action: op, Audited: "create " + store.Noun(kind),
		Name: name, Create: true, Ops: append([]*api.Operation{store.Put(record, 0)}, more...)}
	if o := v.Object(kind, c.ID); o != nil {
		if lookup.NameOf(o) != name {
			return c, UsedBefore(op)
		}
		_, record := store.Unwrap(o)
		c.Already = record.GetMeta()
	}
	return c, nil
}

// Remove deletes the object that ref names. The store's rules refuse if the object is in use.
func (s *Call) Remove(ctx context.Context, ref string) (*api.ChangeReply, error) {
	return s.RemoveFound(ctx, s.Kind(), ref, func(v *store.View) (string, error) { return v.Resolve(s.Kind(), ref) })
}

// RemoveVersion is like Remove, but refuses an object that has changed since r.Version.
func (s *Call) RemoveVersion(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return s.RemoveFound(ctx, s.Kind(), r.Reference, func(v *store.View) (string, error) {
		id, err := v.Resolve(s.Kind(), r.Reference)
		if err != nil {
			return "", err
		}
		_, record := store.Unwrap(v.Object(s.Kind(), id))
		// If an earlier attempt has succeeded, the store answers with its result.
		_, err = s.CheckBasis("removing "+store.Noun(s.Kind())+" "+r.Reference, record.GetMeta(), r.Version)
		return id, err
	})
}

// RemoveFound is like Remove, but calls find to resolve the reference. find returns an error if the
// object cannot be removed.
func (s *Call) RemoveFound(ctx context.Context, kind api.Kind, ref string,
	find func(v *store.View) (string, error)) (*api.ChangeReply, error) {
	reply, err := s.Commit(ctx, func(v *store.View) (Change, error) {
		c := Change{Kind: kind, ID: ref, Action: "remove " + store.Noun(kind), Name: ref}
		id, err := find(v)
		if err != nil {
			return c, err
		}
		_, record := store.Unwrap(v.Object(kind, id))
		c.ID, c.Ops = id, []*api.Operation{store.Delete(record)}
		return c, nil
	})
	if warden.CodeOf(err) == warden.CodeNotFound {
		if index, perr := s.FindEffect(ctx, kind, ref); perr != nil || index != 0 {
			return &api.ChangeReply{Id: ref, Index: index}, perr
		}
	}
	return reply, err
}

// CheckBasis returns CodeConflict if an update is based on another version than the record's.
// Version 0 skips the check. done is true if an earlier attempt of this call has made the change.
func (s *Call) CheckBasis(op string, meta *api.Meta, version uint64) (done bool, err error) {
	switch {
	case version == 0 || version == meta.GetVersion():
		return false, nil
	case s.Request.Effect(s.Seen()) != nil:
		return true, nil
	}
	return false, warden.Hint(warden.Errorf(warden.CodeConflict, op,
		"somebody else has changed the record: its version is %d, and this update is based on version %d", meta.GetVersion(), version),
		"read the record again, and repeat the update")
}

// heldBack returns a warning for a change of a service that has no effect until the hold ends.
func heldBack(v *store.View, changed api.Kind) []string {
	if changed != api.Kind_KIND_SERVICE || !v.Held() {
		return nil
	}
	return []string{report.HeldText + " before `wardenctl swarm resume`"}
}
