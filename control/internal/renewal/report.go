package renewal

import (
	"context"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/control/internal/secrets"
	"warden/internal/clients/finding"
	"warden/store"
)

// This file describes the state of renewals for lists, the status and the metrics.

// lateAfter is how long a renewal may be due before the status reports it. A round usually waits a
// little, until the services have rolled out the values of the previous round.
const lateAfter = 5 * time.Minute

// Describer reports the state of the renewals in one view of the store. It is not safe for
// concurrent use.
type Describer struct {
	v     *store.View
	now   int64
	ready func(nodeID string) bool
	jobs  map[string]*api.Renewal // by ID
}

// Describe returns a Describer. It asks the leader only about the nodes of lost tasks.
func Describe(ctx context.Context, s *core.Call, v *store.View) *Describer {
	known := map[string]bool{}
	return &Describer{v: v, now: max(time.Now().UnixNano(), v.Time()), jobs: map[string]*api.Renewal{}, ready: func(id string) bool {
		if _, asked := known[id]; !asked {
			// Without a leader, this manager's view counts.
			states, _ := s.StatesOf(ctx, []string{id})
			known[id] = states[0].GetLiveness() == api.Liveness_LIVENESS_READY
		}
		return known[id]
	}}
}

// Job returns the renewal of a job, or nil if the job has no rounds.
func (d *Describer) Job(s *api.Service) *api.Renewal {
	if s.GetRounds() == nil || d.jobs[s.Id] != nil {
		return d.jobs[s.GetId()]
	}
	r := &api.Renewal{Running: s.Rounds.Open != 0, Failures: s.Rounds.Failures}
	r.DueNs, _ = jobDue(s) // Findings shows the error of a schedule that does not parse.
	if !r.Running && r.DueNs != 0 && r.DueNs <= d.now {
		held := holders(d.v, s, d.now, d.ready)
		r.HeldBy = held[:min(len(held), api.SecretNamesMax)]
	}
	d.jobs[s.Id] = r
	return r
}

// Secret returns the renewal of a secret.
func (d *Describer) Secret(s *api.Secret) *api.Renewal {
	r := &api.Renewal{DueNs: secretDue(d.v, s)}
	if job := d.v.Maker(s.Name); job != nil {
		r = api.Clone(d.Job(job))
		r.Job, r.Seed = job.Spec.Name, job.Spec.Task.Makes.Seed == s.Name
	}
	version := d.v.SecretVersion(s.Id, s.CurrentVersion)
	r.RenewedNs, r.NotAfterNs = version.GetMeta().GetCreatedNs(), secrets.WithChain(d.v, version).GetNotAfterNs()
	return r
}

// Findings names the failing and the late renewals, and the certificates that expire.
func (d *Describer) Findings() finding.List {
	var found, expiring finding.List
	needsEviction := secrets.NeedsEviction(d.v)
	for _, s := range d.v.ServicesWithRounds() {
		if needsEviction(s) {
			found.Add(finding.StolenFromJob, s.Spec.Name, s.Spec.Task.Makes.Secrets[0])
		}
		found.Join(finding.MistakenLogin.Each(secrets.MistakenLogins(d.v, s)))
		if f := d.trouble(s); f != nil {
			found = append(found, f)
		}
	}
	for _, s := range d.v.Secrets() {
		if due := secretDue(d.v, s); d.late(due) {
			found.Add(finding.RotationLate, s.Name, warden.FormatNanos(due))
		}
		expiring.Join(d.expiring(s))
	}
	const more = "and %d more such lines: see `wardenctl secret ls` and `wardenctl service ls`"
	return append(found.Sorted().First(report.ProblemsMax, more), expiring.Sorted().First(report.ProblemsMax, more)...)
}

// trouble returns what is wrong with a job's rounds, or nil.
func (d *Describer) trouble(s *api.Service) *api.Finding {
	name, rounds, r := s.Spec.Name, s.Rounds, d.Job(s)
	waits := func(text string, isLate bool) *api.Finding {
		if isLate {
			return finding.RoundLate.New(name, text)
		}
		return finding.RoundWaits.New(name, text)
	}
	switch scheduled, err := scheduleDue(s); {
	case err != nil:
		return finding.RoundLate.New(name, err)
	case rounds.VolumeRestored && rounds.Settled() && s.Spec.Task.Makes != nil:
		return finding.OldPasswords.New(name, s.Spec.Task.Makes.Secrets[0])
	case s.Spec.Suspended() && scheduled != 0 && scheduled <= d.now:
		return waits("it is scaled to 0, so no round begins; the round that was due at "+warden.FormatNanos(scheduled)+
			" begins as soon as you scale the job up", !rounds.Settled())
	case s.Spec.Suspended():
		return waits("it is scaled to 0, so no round begins", !rounds.Settled())
	// A job whose rounds keep reaching their limit is described by its failures.
	case r.Running && (d.late(scheduled) || rounds.Prompt && d.late(rounds.AskedNs)) && (rounds.Failures == 0 || s.Spec.Task.Timeout() == 0):
		return finding.RoundHangs.New(name, warden.FormatNanos(rounds.BegunNs), howRoundEnds(s, scheduled))
	case rounds.Failures > 0:
		which, why := "round has", rounds.Message
		if rounds.Failures > 1 {
			which = fmt.Sprintf("%d rounds have", rounds.Failures)
		}
		if !r.Running && r.DueNs > d.now {
			why += "; the next one is due at " + warden.FormatNanos(r.DueNs)
		}
		if len(r.HeldBy) > 0 {
			return finding.RoundFailed.New(name, which, why+"; the next one "+api.HeldText(name, r.HeldBy))
		}
		return finding.RoundFailed.New(name, which, why+"; see `wardenctl service logs "+name+"`")
	case len(r.HeldBy) > 0:
		return waits("its round "+api.HeldText(name, r.HeldBy), d.late(r.DueNs) || rounds.Cause == api.RoundCause_ROUND_CAUSE_EVICTION)
	case !r.Running && d.late(r.DueNs):
		return finding.RoundLate.New(name, "its round was due at "+warden.FormatNanos(r.DueNs)+", and has not begun; the leader's log says why")
	case rounds.Cause == api.RoundCause_ROUND_CAUSE_RESTORE && s.Spec.Task.Makes.GetSeed() != "" && !d.v.Held():
		return finding.RoundsAfterRestore.New(name)
	}
	return nil
}

// howRoundEnds says what ends an open round. The next one was scheduled for the time due.
func howRoundEnds(s *api.Service, due int64) string {
	if limit := s.Spec.Task.Timeout(); limit != 0 {
		return "its time limit ends at " + warden.FormatNanos(s.Rounds.BegunNs+int64(limit))
	}
	// The proposed limit is one period of the schedule.
	next, _ := scheduleDue(&api.Service{Spec: s.Spec, Rounds: &api.Rounds{BegunNs: due}})
	return fmt.Sprintf("`wardenctl service update --job-timeout %s %s` stops its tasks, and limits later rounds",
		max(time.Duration(next-due), time.Minute), s.Spec.Name)
}

// Suspension says what happens to missed rounds, if a change suspends or resumes a scheduled job.
// old is nil for a new job.
func Suspension(old, next *api.Service, now time.Time) []string {
	if next.GetSpec().GetSchedule() == nil || next.Spec.Suspended() == (old != nil && old.Spec.Suspended()) {
		return nil
	}
	if next.Spec.Suspended() {
		return []string{"job " + next.Spec.Name + " is suspended; if it misses rounds, it runs once as soon as you scale it up"}
	}
	// The round may have begun since the change, so the old record says what was missed.
	rounds := old.GetRounds().Respecified(old.Spec, next.Spec, now.UnixNano())
	if due, _ := scheduleDue(&api.Service{Spec: next.Spec, Rounds: rounds}); due != 0 && due < now.UnixNano() {
		return []string{"job " + next.Spec.Name + " has missed the round that was due at " + warden.FormatNanos(due) + ", so it runs once now"}
	}
	return nil
}

// late reports whether a step should have happened by now. Nothing happens in a held cluster.
func (d *Describer) late(due int64) bool {
	return due != 0 && d.now-due > int64(lateAfter) && !d.v.Held()
}

// AddFacts adds the statistics of renewals to f. It makes one pass over the secrets.
func AddFacts(f *api.ClusterFacts, v *store.View) {
	earliest := func(least *int64, ns int64) {
		if ns != 0 && (*least == 0 || ns < *least) {
			*least = ns
		}
	}
	for _, s := range v.ServicesWithRounds() {
		if s.Rounds.Failures > 0 {
			f.RoundsFailing++
		}
		if due, _ := jobDue(s); s.Spec.Task.Makes != nil && s.Rounds.Open == 0 {
			earliest(&f.RenewalDueNs, due)
		}
	}
	for _, s := range v.Secrets() {
		if s.RotateEveryNs != 0 || v.Maker(s.Name) != nil {
			earliest(&f.RenewedNs, v.SecretVersion(s.Id, s.CurrentVersion).GetMeta().GetCreatedNs())
		}
		earliest(&f.RenewalDueNs, secretDue(v, s))
		for _, u := range usedCertificates(v, s) {
			earliest(&f.SecretNotAfterNs, u.version.NotAfterNs)
		}
	}
}
