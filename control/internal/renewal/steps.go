package renewal

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/secrets"
	"warden/store"
)

// This file plans the commands that begin and finish a round.

// begin returns the operations that open a round, and generate its seed if it needs a new one.
func begin(c *core.Server, v *store.View, s *api.Service) (ops []*api.Operation, err error) {
	// NeedsEviction misses a node that was removed at the very time of the last request. The time
	// of commands stands still under a new leader whose clock is behind.
	if seed := v.SecretByName(s.Spec.Task.Makes.GetSeed()); seed != nil && (!s.Rounds.KeepsSeed || secrets.Stolen(v, seed)) {
		if ops, err = secrets.Renew(c, v, seed, nil); err != nil {
			return nil, err
		}
	}
	var id [8]byte
	rand.Read(id[:]) // never fails
	// JSON has exact numbers only up to 53 bits.
	b := &api.BeginRound{ServiceId: s.Id, Serial: s.Rounds.Serial, Id: binary.BigEndian.Uint64(id[:])>>12 + 1}
	return append(ops, &api.Operation{Of: &api.Operation_BeginRound{BeginRound: b}}), nil
}

// finish returns the operations that store the values of a maker's task, and end the round. The
// values come from a node, which may be hostile. An error says why the round has failed.
func finish(c *core.Server, v *store.View, s *api.Service, t *api.Task, reply *api.CollectReply) ([]*api.Operation, error) {
	refuse := func(format string, args ...any) ([]*api.Operation, error) {
		return nil, warden.Errorf(warden.CodeInvalid, "", format, args...)
	}
	m, total, written := s.Spec.Task.Makes, 0, map[string]bool{}
	end := &api.EndRound{ServiceId: s.Id, Id: s.Rounds.Open, TaskId: t.Id}
	ops := []*api.Operation{{Of: &api.Operation_EndRound{EndRound: end}}}
	for _, value := range reply.GetValues() {
		switch total += len(value.Data); {
		case !slices.Contains(m.Secrets, value.Name):
			return nil, warden.Errorf(warden.CodeDenied, "", "the node offered a value for %q, which the job does not make", warden.Clip(value.Name))
		case written[value.Name] || len(value.Data) == 0:
			return refuse("the node offered an empty value, or two values, for %s", value.Name)
		case total > warden.MadeBytesMax:
			return refuse("the values have more than %d bytes together", warden.MadeBytesMax)
		}
		written[value.Name] = true
		more, err := secrets.Renew(c, v, v.SecretByName(value.Name), value.Data)
		if err != nil {
			return nil, err
		}
		ops = append(ops, more...)
	}
	for _, name := range m.Secrets {
		if !written[name] && v.SecretByName(name).GetCurrentVersion() == 0 {
			return refuse("the job wrote no first value to %s/%s", warden.NextDir, m.File(name))
		}
	}
	if len(ops) == 1 {
		// A job without a seed may find that the values are still good.
		if end.Message = "the job wrote no new value to " + warden.NextDir; m.Seed != "" {
			return refuse("%s", end.Message)
		}
	}
	if problem := api.ProblemText(reply.GetProblem()); problem != "" {
		end.Message, end.HasProblem = problem, true
	}
	return ops, nil
}

// evict returns the operation that gives up the open round, and requests the rounds of an eviction.
func evict(s *api.Service) *api.Operation {
	return request(s, api.RoundCause_ROUND_CAUSE_EVICTION)
}

func request(s *api.Service, cause api.RoundCause) *api.Operation {
	return &api.Operation{Of: &api.Operation_RequestRound{RequestRound: &api.RequestRound{ServiceId: s.Id, Cause: cause}}}
}

// fail returns the operation that ends the open round as failed.
func fail(s *api.Service, why error) *api.Operation {
	message := why.Error()
	if hint := warden.HintOf(why); hint != "" {
		message += " (" + hint + ")"
	}
	return &api.Operation{Of: &api.Operation_EndRound{EndRound: &api.EndRound{ServiceId: s.Id, Id: s.Rounds.Open, Failed: true, Message: message}}}
}

// completed returns the task that has completed the open round of a maker, or nil.
func completed(v *store.View, s *api.Service) (done *api.Task) {
	for _, t := range v.PresentByService(s.Id) {
		if s.InRound(t) && t.DesiredState == api.TaskState_TASK_RUNNING && api.Finished(t.Spec, t) {
			done = cmp.Or(done, t)
		}
	}
	return done
}
