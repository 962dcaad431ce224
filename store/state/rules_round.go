package state

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// This file has the rules for jobs with rounds, and for the secrets that such jobs make. They apply
// from warden.RoundsVersion on. api/rounds.go has the steps of a round.

// Maker returns the job that makes the named secret or has it as its seed, or nil.
func (v *View) Maker(secret string) *api.Service { return makerOf(v.txn(), secret) }

// ServicesWithRounds returns the jobs that have a schedule or make secrets.
func (v *View) ServicesWithRounds() []*api.Service {
	return list[*api.Service](v.txn(), api.Kind_KIND_SERVICE, byRounds, yes)
}

func makerOf(txn source, secret string) *api.Service {
	return first[*api.Service](txn, api.Kind_KIND_SERVICE, byMade, secret)
}

func (x *tx) secretNamed(name string) *api.Secret {
	return first[*api.Secret](x.txn, api.Kind_KIND_SECRET, byName, name)
}

// ruleRounds checks a service's time limit, schedule and Making, and maintains Service.rounds.
func ruleRounds(x *tx, old, next *api.Service) error {
	if x.version() < warden.RoundsVersion {
		return nil
	}
	spec := next.GetSpec()
	if err := spec.CheckTimeout(); err != nil && x.version() >= warden.JobLimitsVersion {
		return err
	}
	next.Rounds = nil
	if !spec.HasRounds() {
		return nil
	}
	if zone := spec.GetTask().GetZone(); x.zoneNamed(zone).GetGuard() != nil {
		return warden.Errorf(warden.CodeWrongZone, "", "zone %s is guarded, so managers cannot start rounds there", zone)
	}
	if err := spec.CheckRounds(); err != nil {
		return err
	}
	for _, name := range spec.GetTask().GetMakes().Names() {
		file := spec.GetTask().GetMakes().File(name)
		isLogin := x.version() >= warden.MadeLoginsVersion && x.secretNamed(name).GetLogin().GetRegistry() == file
		if err := taskspec.CheckTarget(file); err != nil && !isLogin {
			return err
		}
	}
	for _, name := range spec.GetTask().GetMakes().Names() {
		if other := makerOf(x.txn, name); other != nil && other.GetId() != next.GetId() {
			return warden.Errorf(warden.CodeInUse, "", "secret %s already belongs to job %s", name, other.GetSpec().GetName())
		}
	}
	next.Rounds = old.GetRounds().Respecified(old.GetSpec(), spec, x.now)
	x.after = append(x.after, func(x *tx) error { return checkMade(x, x.service(next.GetId())) })
	return nil
}

// checkMade checks that the secrets of a maker exist, may be made, and fit into the maker's task.
func checkMade(x *tx, s *api.Service) error {
	t := s.GetSpec().GetTask()
	if t.GetMakes() == nil {
		return nil
	}
	for _, name := range t.GetMakes().Names() {
		secret := x.secretNamed(name)
		if secret == nil {
			return warden.Errorf(warden.CodeNotFound, "", "there is no secret %s", name)
		}
		if err := secret.MayBeMade(t.GetZone(), name == t.GetMakes().GetSeed()); err != nil {
			return err
		}
	}
	return warden.Wrap("job "+s.GetSpec().GetName(), filesMayEnter(x, s.RoundSpec(x.secretNamed), t.GetZone()))
}

// ruleRenewal checks what renews a secret. If an operator gives a maker's secret a value, the open
// round is given up, so that its result cannot replace that value.
func ruleRenewal(x *tx, old, next *api.Secret) error {
	if x.version() < warden.RoundsVersion {
		return nil
	}
	period := next.GetRotateEveryNs()
	inRange := 0 <= period && period <= int64(warden.RenewalPeriodMax)
	leaderGenerates := next.GetRecipe() != nil && !next.GetGuarded()
	if !inRange || (period > 0 && !leaderGenerates) {
		return invalid("only a secret that the leader generates can be rotated on a schedule, with a period of at most 10 years")
	}
	maker := makerOf(x.txn, next.GetName())
	if maker == nil || next.GetConfig() {
		return nil
	}
	if old.GetCurrentVersion() != next.GetCurrentVersion() && x.cmd.GetActor().GetKind() != "system" {
		setRounds(x, maker, maker.GetRounds().Dropped("an operator rotated secret "+next.GetName()+" during the round", x.now).Mended(x.now))
	}
	x.after = append(x.after, func(x *tx) error { return checkMade(x, x.service(maker.GetId())) })
	return nil
}

// tryLogin runs when a secret gets a new version. A maker that uses the current version may log in
// with it, so tryLogin requests a round of each such maker. A login that does not work is then
// noticed at once.
func tryLogin(x *tx, login *api.Secret) {
	if x.version() < warden.MakerLoginsVersion || login.GetConfig() {
		return
	}
	// A job has already tried the value that it made. Two jobs could otherwise start each other
	// forever.
	owner := makerOf(x.txn, login.GetName())
	madeByJob := owner != nil && x.cmd.GetActor().GetKind() == "system"
	if madeByJob {
		return
	}
	for _, s := range usersOfCurrent(x, login.GetId()) {
		making := s.GetSpec().GetTask().GetMakes()
		isOtherMaker := making != nil && s.GetId() != owner.GetId()
		if !isOtherMaker || s.GetSpec().Suspended() {
			continue
		}
		const newSeed = false
		setRounds(x, s, s.GetRounds().Requested(api.RoundCause_ROUND_CAUSE_REQUEST, newSeed, making, x.now))
	}
}

func setRounds(x *tx, s *api.Service, r *api.Rounds) {
	if r != s.GetRounds() {
		s = api.Shallow(s)
		s.Rounds = r
		if r.GetOpen() == 0 {
			s.QuotaPeak = nil
		}
		x.amend(api.Kind_KIND_SERVICE, s)
	}
}

// stepRound applies a RequestRound, a BeginRound or an EndRound. A step that rests on a stale view
// gets CodeConflict.
func stepRound(x *tx, o *api.Operation) error {
	request, begin, end := o.GetRequestRound(), o.GetBeginRound(), o.GetEndRound()
	s := x.service(roundService(o))
	r, m := s.GetRounds(), s.GetSpec().GetTask().GetMakes()
	switch {
	case !fitsRounds(o, r):
		return warden.Errorf(warden.CodeConflict, "", "the job's rounds have changed meanwhile")
	case request != nil && api.RoundCause_name[int32(request.GetCause())] == "":
		return invalid("the cause of the round is unknown")
	case request != nil:
		r = r.Requested(request.GetCause(), request.GetNewSeed(), m, x.now)
		if request.GetCause() == api.RoundCause_ROUND_CAUSE_EVICTION {
			r.EvictionProblem = ""
		}
		r.VolumeRestored = r.VolumeRestored && request.GetCause() != api.RoundCause_ROUND_CAUSE_RESTORE
	case begin != nil:
		r = r.Begun(begin.GetId(), x.now)
	default:
		if m != nil && !end.GetFailed() {
			if err := takeValues(x, s, as[*api.Task](x.find(api.Kind_KIND_TASK, end.GetTaskId()))); err != nil {
				return err
			}
		}
		evicting := r.GetOpenCause() == api.RoundCause_ROUND_CAUSE_EVICTION
		r = r.Ended(end, m != nil, x.now)
		r.Message = warden.Cut(r.Message, statusTextMax)
		if x.version() >= warden.RoundProblemsVersion && evicting && end.GetHasProblem() {
			r.EvictionProblem = r.Message
		}
	}
	setRounds(x, s, r)
	return nil
}

// fitsRounds reports whether the step is valid for r, the present state of the job's rounds.
func fitsRounds(step *api.Operation, r *api.Rounds) bool {
	if r == nil {
		return false
	}
	isOpen := r.GetOpen() != 0
	if begin := step.GetBeginRound(); begin != nil {
		return !isOpen && begin.GetSerial() == r.GetSerial() && begin.GetId() != 0
	}
	if end := step.GetEndRound(); end != nil {
		return isOpen && end.GetId() == r.GetOpen()
	}
	return true
}

// roundService returns the ID of the job that a step of a round names.
func roundService(o *api.Operation) string {
	return cmp.Or(o.GetRequestRound().GetServiceId(), o.GetBeginRound().GetServiceId(), o.GetEndRound().GetServiceId())
}

// takeValues checks that the task may end the maker's round, and that the command changes only the
// secrets that the job makes. It records that the task's node knows the new values.
func takeValues(x *tx, s *api.Service, t *api.Task) error {
	complete := t.GetDesiredState() == api.TaskState_TASK_RUNNING && api.Finished(t.GetSpec(), t)
	if !s.InRound(t) || !complete || !x.isMember(t.GetNodeId()) {
		return warden.Errorf(warden.CodeConflict, "", "the values do not come from a complete task of the round")
	}
	x.maker = t
	x.after = append(x.after, func(x *tx) error {
		for _, key := range sortedKeys(x.written) {
			secret := as[*api.Secret](x.written[key])
			if secret == nil {
				continue
			}
			if secret.GetConfig() || !slices.Contains(s.GetSpec().GetTask().GetMakes().GetSecrets(), secret.GetName()) {
				return warden.Errorf(warden.CodeDenied, "", "job %s does not make %s", s.GetSpec().GetName(), secret.GetName())
			}
			expose(x, t, &api.SecretReference{SecretId: secret.GetId(), SecretName: secret.GetName(), Version: secret.GetCurrentVersion()})
		}
		endTheftsByRounds(x, s.GetSpec().GetTask().GetMakes())
		return nil
	})
	return nil
}

// made checks that the caller may rotate each secret of a maker. checkMade refuses the secrets of
// other zones.
func (g *guard) made(t *api.TaskSpec) error {
	for _, name := range t.GetMakes().Names() {
		// A maker may also use its own secrets. Checking each secret only once ends the recursion.
		secret := first[*api.Secret](g.txn, api.Kind_KIND_SECRET, byName, name)
		if !slices.Contains(secret.GetZones(), t.GetZone()) || slices.Contains(g.checking, name) {
			continue
		}
		g.checking = append(g.checking, name)
		if err := cmp.Or(g.file(secret), g.newVersion(secret)); err != nil {
			g.checking = nil
			return err
		}
	}
	return nil
}
