package access

import (
	"context"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/ca/subject"
	"warden/control/internal/core"
	"warden/policy"
	"warden/store"
)

// This file has the calls that give Docker's clients an identity: operators who are known by the
// subject of a certificate, and exported keys.

// CreateOperator creates an operator who has no key and no invitation.
func CreateOperator(ctx context.Context, s *core.Call, r *api.CreateOperatorRequest) (*api.ChangeReply, error) {
	op := "creating operator " + warden.Clip(r.Name)
	if err := warden.CheckName("operator", r.Name); err != nil {
		return nil, err
	}
	return s.Commit(ctx, func(v *store.View) (core.Change, error) {
		id := s.Request.NewID(s.ClusterID, api.Kind_KIND_OPERATOR)
		c := core.Change{Kind: api.Kind_KIND_OPERATOR, ID: id, Action: s.Rule.Action, Name: r.Name, Create: true}
		switch o := v.OperatorByName(r.Name); {
		case o.GetId() == id: // An earlier run of this call has created the operator.
			c.Already = o.Meta
			return c, nil
		case o != nil:
			return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "the operator already exists"),
				fmt.Sprintf("bind a subject with `wardenctl operator update %s --subject-add SUBJECT`", o.Name))
		case v.Operator(id) != nil:
			return c, core.UsedBefore(op)
		case len(r.Grants) == 0 && !r.WithoutGrants:
			return c, needsRole(op)
		}
		o, err := invited(s, v, &api.InviteOperatorRequest{Name: r.Name, Grants: r.Grants, ForNs: r.ForNs})
		if err == nil {
			o.Subjects, err = changedSubjects(s, v, o, r.Subjects, nil)
		}
		if err == nil {
			c.Warnings, err = changeBindings(s, v, o, r.OidcBindings, nil)
		}
		if err != nil {
			return c, warden.Wrap(op, err)
		}
		c.Ops = []*api.Operation{store.Put(o, 0)}
		c.Warnings = slices.Concat(c.Warnings, grantWarnings(v, nil, o.Grants), bindingWarnings(v, nil, o))
		return c, nil
	})
}

// subjectsAsked limits the subjects in one list of a request. The apply has a lower limit for the
// record.
const subjectsAsked = 64

// changedSubjects returns the operator's subjects after remove and then add are applied.
func changedSubjects(s *core.Call, v *store.View, o *api.Operator, add, remove []string) ([]string, error) {
	if len(add)+len(remove) == 0 {
		return o.Subjects, nil
	}
	if max(len(add), len(remove)) > subjectsAsked {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "the request has more than %d subjects", subjectsAsked)
	}
	next := slices.Clone(o.Subjects)
	for _, typed := range remove {
		text, err := subject.Parse(typed)
		if err != nil {
			return nil, err
		}
		if !o.HasSubject(text) && s.Request.Effect(v) == nil {
			return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the subject %s is not bound to the operator", text),
				fmt.Sprintf("`wardenctl operator inspect %s` shows the subjects", o.Name))
		}
		next = slices.DeleteFunc(next, func(bound string) bool { return bound == text })
	}
	for _, typed := range add {
		text, err := subject.Parse(typed)
		if err != nil {
			return nil, err
		}
		next = append(next, text)
	}
	slices.Sort(next)
	return slices.Compact(next), nil
}

// ExportKey adds a key for Docker's clients to the caller's own record.
func ExportKey(ctx context.Context, s *core.Call, r *api.ExportKeyRequest) (*api.ExportKeyReply, error) {
	const op = "exporting a key"
	if s.Actor.Kind != policy.KindOperator {
		return nil, warden.Errorf(warden.CodeInvalid, op, "a user at the local socket has no key")
	}
	id := s.Request.NewID(s.ClusterID, api.Kind_KIND_OPERATOR)
	_, err := s.Commit(ctx, func(v *store.View) (core.Change, error) {
		export := &api.ExportKey{Id: id, Hash: r.Hash, TtlNs: r.TtlNs, Replaces: r.Replaces}
		return core.Change{
			Kind: api.Kind_KIND_OPERATOR, ID: s.Actor.Id, Name: s.Actor.Name, Action: s.Rule.Action,
			Ops: []*api.Operation{{Of: &api.Operation_ExportKey{ExportKey: export}}},
		}, nil
	})
	if err != nil {
		return nil, err
	}
	key := s.Seen().Operator(s.Actor.Id).Key(id)
	if !key.Accepts(r.Hash) {
		return nil, core.UsedBefore(op)
	}
	return &api.ExportKeyReply{Key: key}, nil
}

// describeDockerPort adds to the reply what Docker's clients need to reach this manager.
func describeDockerPort(s *core.Call, v *store.View, reply *api.WhoAmIReply) {
	if cert := v.Cluster().GetApiCaCert(); len(cert) > 0 {
		reply.DockerCas = [][]byte{cert}
	}
	if s.DockerPort == nil {
		return
	}
	var anchor []byte
	if reply.DockerAddress, anchor = s.DockerPort(); anchor != nil {
		reply.DockerCas = append(reply.DockerCas, anchor)
	}
}
