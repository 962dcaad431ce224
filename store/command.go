package store

import (
	"errors"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// Command returns a command with the given operations and a new request ID.
func Command(actor *api.Actor, ops ...*api.Operation) *api.Command {
	return &api.Command{Actor: actor, RequestId: warden.NewID(), Operations: ops}
}

// NamedCommand is like Command, and names the action for the audit log, such as "join node".
// docs/reference/audit-records.md lists the actions. A command of tasks or of nodes' reports needs
// no action.
func NamedCommand(action string, actor *api.Actor, ops ...*api.Operation) *api.Command {
	cmd := Command(actor, ops...)
	cmd.Action = action
	return cmd
}

// System returns the actor for commands that a part of a manager proposes on its own initiative.
// via is the node ID of that manager.
func System(part, via string) *api.Actor { return &api.Actor{Kind: "system", Name: part, Via: via} }

// Put returns an operation that creates or replaces the record. expect is the version that the
// stored record must have, or 0 if the record must not exist yet.
func Put(r Record, expect uint64) *api.Operation {
	return &api.Operation{Of: &api.Operation_Put{Put: &api.Put{Object: Wrap(r), Expect: expect}}}
}

// Delete returns an operation that removes the record. The operation fails if the stored record has
// a different version than r.
func Delete(r Record) *api.Operation {
	kind, _ := Unwrap(Wrap(r))
	return &api.Operation{Of: &api.Operation_Delete{Delete: &api.Delete{Kind: kind, Id: r.GetId(), Expect: r.GetMeta().GetVersion()}}}
}

// RevokeTokens returns the operations that revoke each token for which match returns true, if a
// node can use the token now or later.
func RevokeTokens(v *View, now int64, match func(*api.Token) bool) (ops []*api.Operation) {
	for _, old := range v.RevocableTokens(now) {
		if match(old) {
			t := api.Clone(old)
			t.RevokedNs = now
			ops = append(ops, Put(t, old.Meta.Version))
		}
	}
	return ops
}

// resultError returns the refusal in the result as an error, or nil if the command was applied.
func resultError(r *api.Result) error {
	if r.GetCode() == "" {
		return nil
	}
	return &warden.Error{Code: warden.Code(r.GetCode()), Err: errors.New(r.GetText()), HintText: r.GetHint()}
}

// Batches splits operations into groups that each fit into a command of warden.CommandBytes.
// An operation that is too large for a group gets a group of its own.
func Batches(ops []*api.Operation) (out [][]*api.Operation) {
	start, size := 0, 0
	for i, op := range ops {
		n := proto.Size(op) + 16
		if i > start && (i-start >= 500 || size+n > warden.CommandBytes/2) {
			out, start, size = append(out, ops[start:i]), i, 0
		}
		size += n
	}
	if start < len(ops) {
		out = append(out, ops[start:])
	}
	return out
}
