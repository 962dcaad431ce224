package core

import (
	"context"

	"warden"
	"warden/api"
	"warden/internal/access/callrule"
	"warden/policy"
	"warden/store"
)

// rehearse takes the place of Commit in a call that has a trial. It changes only the trial.
func (s *Call) rehearse(plan func(v *store.View) (Change, error)) (*api.ChangeReply, error) {
	c, err := s.planAllowed(s.Seen(), plan)
	if err != nil {
		return nil, err
	}
	if c.Already != nil {
		return &api.ChangeReply{Id: c.ID, Version: c.Already.Version, Index: c.Already.Index, Warnings: c.Warnings}, nil
	}
	next, res, err := s.Trial.Apply(&api.Command{Actor: s.Actor, RequestId: string(s.Request), Action: "check plan", Operations: c.Ops})
	if err != nil {
		return nil, Ruling{c.Reword(err)}
	}
	s.Trial = next
	return &api.ChangeReply{Id: c.ID, Version: c.version(res), Index: res.Index, Warnings: c.Warnings}, nil
}

// Ruling marks a refusal by the store's rules in a trial.
type Ruling struct{ error }

func (r Ruling) Unwrap() error { return r.error }

// OnTrial returns a new call by the same caller, with the rule, that reads and changes only the
// trial. The call is not authorised again, but each of its changes is.
func (s *Call) OnTrial(trial *store.Trial, rule *callrule.Rule) *Call {
	next := *s
	next.Trial, next.Rule, next.Request = trial, rule, Request(warden.NewID())
	return &next
}

// PermitInTrial authorises a call as if it were made in the state of the trial. Errors: CodeDenied.
func (s *Call) PermitInTrial(method string, req any) error {
	if s.Actor.Kind == policy.KindOperator {
		return s.permit(method, req)
	}
	_, err := s.decide(s.Actor, method, req)
	return err
}

// AwaitManagers is Cluster.AwaitManagers, but returns at once in a trial, whose index no manager
// has.
func (s *Call) AwaitManagers(ctx context.Context, index uint64) (silent []string) {
	if s.Trial != nil {
		return nil
	}
	return s.Cluster.AwaitManagers(ctx, index)
}
