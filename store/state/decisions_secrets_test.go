package state

import (
	"testing"

	"warden"
	"warden/api"
)

func TestDecidesOnRounds(t *testing.T) {
	s := &scene{t: t}
	ownedBy := func(job *api.Service) { job.Spec.Task.Makes.Secrets = []string{"password"} }
	s.try("tryLogin", func() {
		s.useSecret()
		s.makeSecret()
		s.service.Spec.Task.Makes = &api.Making{Secrets: []string{"other"}}
	}, func() any {
		x := s.begin()
		tryLogin(x, s.secret)
		return !x.service("service").Rounds.Settled()
	}, []variant{
		{"a maker that uses the secret", true, nil},
		{"older rules", false, s.before(warden.MakerLoginsVersion)},
		{"a config", false, func() { s.secret.Config = true }},
		{"a value from another job", false, func() { ownedBy(s.otherService("job")) }},
		{"an operator's value for another job's secret", true, func() { s.byOperator(); ownedBy(s.otherService("job")) }},
		{"an operator's value for the job's own secret", false, func() { s.byOperator(); ownedBy(s.service) }},
		{"a pinned version", false, func() { s.service.Spec.Task.Secrets[0].Version = 1 }},
		{"a job that makes nothing", false, func() { s.service.Spec.Task.Makes = nil }},
		{"a suspended job", false, func() { s.service.Spec.Replicas = 0 }},
	})
	step := func(op *api.Operation) any { return warden.CodeOf(stepRound(s.begin(), op)) }
	var begin *api.BeginRound
	s.try("BeginRound", func() {
		s.service.Rounds, begin = &api.Rounds{Serial: 3}, &api.BeginRound{ServiceId: "service", Serial: 3, Id: 7}
	}, func() any { return step(&api.Operation{Of: &api.Operation_BeginRound{BeginRound: begin}}) }, []variant{
		{"the next round", accepted, nil},
		{"a stale serial", warden.CodeConflict, func() { begin.Serial-- }},
		{"an open round", warden.CodeConflict, func() { s.service.Rounds.Open = 6 }},
		{"no ID", warden.CodeConflict, func() { begin.Id = 0 }},
		{"a service without rounds", warden.CodeConflict, func() { s.service.Rounds, begin.Serial = nil, 0 }},
	})
	var end *api.EndRound
	s.try("EndRound", func() {
		s.makeSecret()
		s.service.Rounds.Open, s.task.Spec.Force, s.task.Status.State = 7, 7, api.TaskState_TASK_COMPLETE
		end = &api.EndRound{ServiceId: "service", Id: 7, TaskId: "task"}
	}, func() any { return step(&api.Operation{Of: &api.Operation_EndRound{EndRound: end}}) }, []variant{
		{"the open round", accepted, nil},
		{"another round", warden.CodeConflict, func() { end.Id-- }},
		{"no open round", warden.CodeConflict, func() { s.service.Rounds.Open, end.Id, end.Failed = 0, 0, true }},
		{"an unknown task", warden.CodeConflict, func() { s.task = nil }},
		{"a task of another round", warden.CodeConflict, func() { s.task.Spec.Force-- }},
		{"a task that was told to stop", warden.CodeConflict, func() { s.task.DesiredState = api.TaskState_TASK_SHUTDOWN }},
		{"a failed task", warden.CodeConflict, func() { s.task.Status.State = api.TaskState_TASK_FAILED }},
		{"an unknown node", warden.CodeConflict, func() { s.node = nil }},
		{"a removed node", warden.CodeConflict, func() { s.add(&api.Tombstone{Id: "node"}) }},
	})
	s.try("RequestRound", s.makeSecret, func() any {
		return step(&api.Operation{Of: &api.Operation_RequestRound{RequestRound: &api.RequestRound{ServiceId: "service"}}})
	}, []variant{
		{"a job", accepted, nil},
		{"a service without rounds", warden.CodeConflict, func() { s.service.Rounds = nil }},
	})
	var open uint64
	s.try("setRounds", func() { s.service.QuotaPeak, open = &api.QuotaPeak{}, 0 }, func() any {
		x := s.begin()
		setRounds(x, s.service, &api.Rounds{Open: open})
		return x.service("service").QuotaPeak != nil
	}, []variant{
		{"the peak between rounds", false, nil},
		{"the peak during a round", true, func() { open = 7 }},
	})
	s.try("ruleRenewal", func() { s.secret.RotateEveryNs, s.secret.Recipe = 1, &api.SecretRecipe{} }, func() any {
		return warden.CodeOf(ruleRenewal(s.begin(), nil, s.secret))
	}, []variant{
		{"a generated secret", accepted, nil},
		{"a negative period", warden.CodeInvalid, func() { s.secret.RotateEveryNs = -1 }},
		{"too long a period", warden.CodeInvalid, func() { s.secret.RotateEveryNs = int64(warden.RenewalPeriodMax) + 1 }},
		{"a supplied secret", warden.CodeInvalid, func() { s.secret.Recipe = nil }},
		{"a supplied secret without a period", accepted, func() { s.secret.Recipe, s.secret.RotateEveryNs = nil, 0 }},
		{"a guarded secret", warden.CodeInvalid, func() { s.secret.Guarded = true }},
	})
	s.try("ruleDeleteSecret", func() { s.makeSecret(); s.task = nil }, func() any {
		return warden.CodeOf(ruleDeleteSecret(s.begin(), secretKind(s.secret.Config), s.secret))
	}, []variant{
		{"a secret that a job makes", warden.CodeInUse, nil},
		{"a config of that name", accepted, func() { s.secret.Config = true }},
		{"older rules", accepted, s.before(warden.RoundsVersion)},
		{"no job", accepted, func() { s.service = nil }},
	})
}

func TestDecidesWhatManagersHad(t *testing.T) {
	s := &scene{t: t}
	exposures := func(x *tx) any { return x.added[api.Kind_KIND_EXPOSURE] }
	s.try("rememberRemoved", func() { s.node.WasManager = true }, func() any {
		x := s.begin()
		rememberRemoved(x, s.secret, s.value)
		return exposures(x)
	}, []variant{
		{"a secret", 1, nil},
		{"older rules", 0, s.before(warden.HostHistoryVersion)},
		{"no secret", 0, func() { s.secret = nil }},
		{"no version", 0, func() { s.value = nil }},
		{"a config", 0, func() { s.secret.Config = true }},
		{"a guarded secret", 0, func() { s.secret.Guarded = true }},
		{"a generated value with a period", 0, func() { s.secret.RotateEveryNs = 1 }},
	})
	// The scene's value is the older of two.
	s.try("exposeToManager", func() {
		s.secret.RotateEveryNs = 1
		s.add(&api.SecretVersion{Id: SecretVersionID("secret", 2), SecretId: "secret", Version: 2})
	}, func() any {
		x := s.begin()
		exposeToManager(x, &api.Tombstone{Id: "manager", RemovedNs: sceneNow})
		return exposures(x)
	}, []variant{
		{"a value that a period has replaced", 1, nil},
		{"a secret without a period", 2, func() { s.secret.RotateEveryNs = 0 }},
		{"a valid certificate", 2, func() { s.value.NotAfterNs = sceneNow + 1 }},
		{"a supplied value under older rules", 2, func() { s.value.Supplied = true; s.before(warden.HostHistoryVersion)() }},
		{"a known exposure", 0, func() { s.add(&api.Exposure{Id: ExposureID("manager", "secret", 2)}) }},
	})
}

func TestDecidesOnThefts(t *testing.T) {
	s := &scene{t: t}
	const removed = 100
	var e *api.Exposure
	var thief *api.Tombstone
	setUp := func() {
		e = &api.Exposure{Id: ExposureID("thief", "secret", 1), NodeId: "thief", SecretId: "secret", Version: 1}
		thief = &api.Tombstone{Id: "thief", RemovedNs: removed, Compromised: true}
		s.add(e, thief)
	}
	generated := func() { s.secret.Recipe = &api.SecretRecipe{} }
	s.try("theftOf", setUp, func() any {
		switch theft := theftOf(s.begin(), e, thief); {
		case theft == nil:
			return "ended"
		case theft.Supplied:
			return "supplied"
		}
		return "made"
	}, []variant{
		{"a value of unknown origin", "supplied", nil},
		{"a generated value", "made", generated},
		{"a job's value", "made", s.makeSecret},
		{"a value from before the job", "supplied", func() { s.makeSecret(); e.FirstNs = 1 }},
		{"a generated value with a period", "ended", func() { generated(); s.secret.RotateEveryNs = 1 }},
		{"a supplied value with a period", "supplied", func() { generated(); s.secret.RotateEveryNs, s.value.Supplied = 1, true }},
		{"a job's value after two rounds", "ended", func() { s.makeSecret(); s.secret.CurrentVersion = 3 }},
	})
	var theft *api.Theft
	evicted := func(current uint64) { s.secret.CurrentVersion, s.service.Rounds.EvictedNs = current, removed }
	s.try("endedByRounds", func() {
		setUp()
		s.makeSecret()
		s.secret.CurrentVersion, theft = 3, &api.Theft{RemovedNs: removed}
	}, func() any { return endedByRounds(s.begin(), e, theft) }, []variant{
		{"two later versions", true, nil},
		{"a supplied value", false, func() { theft.Supplied = true }},
		{"a certificate", false, func() { theft.Leaf = &api.IssuedCertificate{} }},
		{"a job without a seed", false, func() { s.service.Spec.Task.Makes.Seed = "" }},
		{"a job that owes a round", false, func() { s.service.Rounds.Owed = 1 }},
		{"a job that reported a problem", false, func() { s.service.Rounds.EvictionProblem = "still accepted" }},
		{"one later version", false, func() { s.secret.CurrentVersion = 2 }},
		{"one later version after the eviction's rounds", true, func() { evicted(2) }},
		{"no later version after those rounds", false, func() { evicted(1) }},
		{"a successor with the same number", true, func() { evicted(1); s.value.Meta = createdAt(removed + 1) }},
	})
	s.try("forgetExposures", func() { setUp(); s.secret, s.value = nil, nil }, func() any {
		x := s.begin()
		forgetExposures(x, []*api.Exposure{e})
		return x.find(api.Kind_KIND_EXPOSURE, e.Id) == nil
	}, []variant{
		{"a removed secret on a removed node", true, nil},
		{"a fingerprint", false, func() { e.Fingerprint = &api.Fingerprint{} }},
		{"an open theft", false, func() { e.Theft = &api.Theft{} }},
		{"a value that a volume may bring back", false, func() { s.add(&api.Secret{Id: "secret", Name: "password"}) }},
		{"a stolen login", false, func() { e.Registry = "a.example" }},
	})
	s.try("reopenTheft", setUp, func() any {
		x := s.begin()
		reopenTheft(x, e)
		return len(x.written) > 0
	}, []variant{
		{"a password", true, nil},
		{"a certificate", false, func() { s.value.Leaf = &api.IssuedCertificate{} }},
		{"a value that has ended", false, func() { generated(); s.secret.RotateEveryNs = 1 }},
	})
	var old *api.Tombstone
	s.try("ruleTheft", func() { setUp(); old = nil }, func() any {
		x := s.begin()
		ruleTheft(x, old, thief)
		return len(x.written) > 0
	}, []variant{
		{"a compromised node", true, nil},
		{"an ordinary removal", false, func() { thief.Compromised = false }},
		{"a known theft", false, func() { old = &api.Tombstone{Theft: &api.HostTheft{}} }},
		{"a value that has ended", false, func() { generated(); s.secret.RotateEveryNs = 1 }},
	})
}
