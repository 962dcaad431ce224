package dashboard

import (
	"cmp"
	"time"

	"warden"
	"warden/api"
)

// This file describes the jobs that have rounds, and the secrets that renew themselves.

// makersOf returns the jobs that make secrets, by the name of each secret and seed.
func makersOf(services map[string]*api.Service) map[string]*api.Service {
	makers := map[string]*api.Service{}
	for _, sv := range services {
		for _, name := range sv.GetSpec().GetTask().GetMakes().Names() {
			makers[name] = sv
		}
	}
	return makers
}

// addRenewal adds the secret's job or period to the row. The page takes the state of a job's rounds
// from the job's row, because a round can change while the secret does not.
func (s *scene) addRenewal(row *secretRow, secret *api.Secret) {
	if job := s.makers[secret.GetName()]; job != nil {
		row.Job, row.Seed = job.GetId(), job.GetSpec().GetTask().GetMakes().GetSeed() == secret.GetName()
	} else if every := secret.GetRotateEveryNs(); every != 0 {
		row.Every, row.Due = warden.FormatSpan(time.Duration(every)), millis(s.renewals[secret.GetId()].GetDueNs())
	}
}

// roundsOf returns nil for a service without rounds.
func (s *scene) roundsOf(sv *api.Service) *roundsRow {
	rounds, spec, renewal := sv.GetRounds(), sv.GetSpec(), s.renewals[sv.GetId()]
	if rounds == nil {
		return nil
	}
	row := &roundsRow{
		Suspended: spec.Suspended(), Running: renewal.GetRunning(), Due: millis(renewal.GetDueNs()),
		Succeeded: millis(rounds.GetSucceededNs()), Failures: rounds.GetFailures(), HeldBy: renewal.GetHeldBy(),
	}
	if at := spec.GetSchedule(); at.GetCron() != "" {
		row.Schedule = at.GetCron() + " (" + cmp.Or(at.GetTimeZone(), "UTC") + ")"
	} else if at != nil {
		row.Schedule = "every " + warden.FormatSpan(time.Duration(at.GetEveryNs()))
	}
	if row.Failures > 0 {
		row.Why = s.whyRoundFailed(sv)
	}
	return row
}
