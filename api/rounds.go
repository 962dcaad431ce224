package api

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/taskspec"
)

// This file has the steps of a job's rounds. No step changes the message that it is called on. The
// apply calls the steps, so their results for a released apply version must never change.

// RoundVariable is the environment variable that tells a task the cause of its round.
const RoundVariable = "WARDEN_ROUND"

// HasRounds reports whether the service has tasks only while a round is open.
func (s *ServiceSpec) HasRounds() bool {
	return s.GetSchedule() != nil || s.GetTask().GetMakes() != nil
}

// Suspended reports whether a job was scaled to 0. Such a job begins no round.
func (s *ServiceSpec) Suspended() bool { return !s.GetMode().Global() && s.GetReplicas() == 0 }

// Timeout returns how long a maker's task may take.
func (m *Making) Timeout() time.Duration {
	return cmp.Or(time.Duration(m.GetTimeoutNs()), warden.MakingTimeout)
}

// Timeout returns how long a job's task or round may take, or 0 if there is no limit.
func (t *TaskSpec) Timeout() time.Duration {
	if m := t.GetMakes(); m != nil {
		return m.Timeout()
	}
	return time.Duration(t.GetTimeoutNs())
}

// SetTimeout sets the result of Timeout. 0 stands for the default. Call it after setting Makes.
func (t *TaskSpec) SetTimeout(d time.Duration) {
	if t.TimeoutNs = int64(d); t.Makes != nil {
		t.TimeoutNs, t.Makes.TimeoutNs = 0, int64(d)
	}
}

// TimeoutFlag returns the flag that a message about Timeout names. Every release of wardenctl knows
// the flag for makers.
func (t *TaskSpec) TimeoutFlag() string {
	if t.GetMakes() != nil {
		return "--makes-timeout"
	}
	return "--job-timeout"
}

// Names returns the names of the secrets that belong to the maker, including its seed.
func (m *Making) Names() []string {
	if m.GetSeed() == "" {
		return m.GetSecrets()
	}
	return append(slices.Clip(m.GetSecrets()), m.GetSeed())
}

// File returns the name under which the maker's task reads and writes the secret.
func (m *Making) File(secret string) string { return cmp.Or(m.GetFiles()[secret], secret) }

// Word returns the value of RoundVariable for the cause.
func (c RoundCause) Word() string {
	return strings.ToLower(strings.TrimPrefix(c.String(), "ROUND_CAUSE_"))
}

// RoundSpec returns the task spec for the open round of a job. A maker gets the secrets that belong
// to it and have a value, except for registry logins. named returns the secret with a name, or nil.
// The result still needs Resolve.
func (s *Service) RoundSpec(named func(string) *Secret) *TaskSpec {
	t := proto.CloneOf(s.GetSpec().GetTask())
	t.Force = s.GetRounds().GetOpen()
	t.Env = slices.DeleteFunc(t.Env, func(e string) bool { return strings.HasPrefix(e, RoundVariable+"=") })
	t.Env = append(t.Env, RoundVariable+"="+s.GetRounds().GetOpenCause().Word())
	if t.Makes == nil {
		return t
	}
	t.Restart = RestartCondition_RESTART_NONE // The next round is the next attempt.
	mode := uint32(taskspec.SecretFileMode)
	if t.GetContainer().GetConfinement() == Confinement_CONFINEMENT_ORDINARY {
		mode = taskspec.OrdinarySecretFileMode
	}
	for _, name := range t.Makes.Names() {
		secret, file := named(name), t.Makes.File(name)
		given := slices.ContainsFunc(t.Secrets, func(r *SecretReference) bool { return r.SecretName == name && r.Target == file })
		if !given && secret.GetCurrentVersion() != 0 && secret.GetLogin() == nil {
			t.Secrets = append(t.Secrets, &SecretReference{SecretId: secret.Id, SecretName: name, Target: file, Mode: mode})
		}
	}
	return t
}

// InRound reports whether the task belongs to the job's open round.
func (s *Service) InRound(t *Task) bool {
	return s.GetRounds().GetOpen() != 0 && t.GetServiceId() == s.GetId() && t.GetSpec().GetForce() == s.GetRounds().GetOpen()
}

// Settled reports whether the job owes no round. A job owes a round after a request, and a maker
// also owes one after a failure.
func (r *Rounds) Settled() bool { return r.GetOwed() == 0 }

// Failing reports whether the last round has failed, and no other is open or about to begin.
func (r *Rounds) Failing() bool { return r.GetFailures() > 0 && r.GetOpen() == 0 && !r.GetPrompt() }

func (r *Rounds) next() *Rounds {
	next := cmp.Or(proto.CloneOf(r), &Rounds{})
	next.Serial++
	return next
}

// Respecified returns the rounds after the job's spec has changed from old to spec. r and old are
// nil for a new job. A maker owes a round when it gets further secrets, and every job owes one
// after `service update --force`.
func (r *Rounds) Respecified(old, spec *ServiceSpec, now int64) *Rounds {
	had, has := old.GetTask(), spec.GetTask()
	if r == nil || !proto.Equal(old.GetSchedule(), spec.GetSchedule()) {
		r = r.next()
		r.ScheduledNs = now
	}
	switch further := func(name string) bool { return !slices.Contains(had.GetMakes().Names(), name) }; {
	case slices.ContainsFunc(has.GetMakes().Names(), further):
		r = r.Requested(RoundCause_ROUND_CAUSE_SCHEDULE, true, has.GetMakes(), now)
		r.EvictedNs = 0 // The rounds of earlier evictions did not replace the further secrets.
	case old != nil && has.GetForce() > had.GetForce():
		return r.Requested(RoundCause_ROUND_CAUSE_REQUEST, false, has.GetMakes(), now)
	case !proto.Equal(had, has):
		return r.Mended(now)
	}
	return r
}

// Mended returns the rounds after a change that may have removed the cause of a failure. A round
// that waits for its delay then begins at once.
func (r *Rounds) Mended(now int64) *Rounds {
	if !r.Failing() || r.Settled() {
		return r
	}
	r = r.next()
	r.Prompt, r.AskedNs = true, now
	return r
}

// Requested applies a RequestRound. m is nil for a job that makes no secrets.
func (r *Rounds) Requested(cause RoundCause, newSeed bool, m *Making, now int64) *Rounds {
	owed := uint32(1)
	// The outside system accepts a replaced value for one more round, so a job with a seed runs
	// twice after an eviction. The same holds after a restore, because the backup may contain a
	// value that was stolen later.
	distrusted := cause >= RoundCause_ROUND_CAUSE_RESTORE
	if distrusted && m.GetSeed() != "" {
		owed = 2
	}
	if newSeed || distrusted {
		r = r.Dropped("a newly requested round replaced this round", now)
	} else {
		r = r.next()
	}
	r.Owed, r.Cause, r.Prompt, r.AskedNs = max(r.Owed, owed), max(r.Cause, cause), true, now
	r.Restored = r.Restored || cause == RoundCause_ROUND_CAUSE_RESTORE
	if cause == RoundCause_ROUND_CAUSE_EVICTION {
		r.EvictedNs = now
	}
	return r
}

// Dropped gives up the open round, if there is one, and lets the next round have a new seed. A
// dropped round counts neither as a success nor as a failure.
func (r *Rounds) Dropped(why string, now int64) *Rounds {
	r = r.next()
	if r.Open != 0 && r.Failures == 0 {
		r.Message = why
	}
	if r.Open != 0 {
		r.Open, r.OpenCause, r.EndedNs = 0, 0, now
	}
	r.KeepsSeed = false
	return r
}

// Begun applies a BeginRound.
func (r *Rounds) Begun(id uint64, now int64) *Rounds {
	r = r.next()
	r.Open, r.OpenCause, r.BegunNs, r.Prompt, r.KeepsSeed = id, r.Cause, now, false, true
	return r
}

// Ended applies an EndRound. A maker must repeat a failed round. Any other job waits for its
// schedule after a failure.
func (r *Rounds) Ended(e *EndRound, maker bool, now int64) *Rounds {
	r = r.next()
	r.Open, r.OpenCause, r.EndedNs, r.Message = 0, 0, now, e.GetMessage()
	if e.GetFailed() {
		r.Failures++
	} else {
		r.Failures, r.SucceededNs, r.KeepsSeed, r.Restored = 0, now, false, false
	}
	switch {
	case e.GetFailed() && maker:
		r.Owed = max(r.Owed, 1)
	case r.Owed > 0 && !r.Prompt:
		r.Owed--
	}
	if r.Settled() {
		r.Cause = RoundCause_ROUND_CAUSE_SCHEDULE
	}
	return r
}
