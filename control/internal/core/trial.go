package core

import (
	"warden"
	"warden/api"
	"warden/internal/access/callrule"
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
