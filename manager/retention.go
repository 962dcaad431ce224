package manager

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// witnessEvery is how often the leader adds the time that it has witnessed to the state. A change
// of leader loses up to this much, which only makes the audit log keep its records longer.
const witnessEvery = 10 * time.Minute

// auditAger lets the records of the audit log age, and prunes those that are older than the
// retention. It measures intervals on the monotonic clock and never reads a date, so no jump of a
// wall clock makes a record older. An auditAger serves one term of one leader.
type auditAger struct {
	store *store.Store
	actor *api.Actor

	from  time.Duration // the witnessed time in the state when the current interval began
	began time.Time
}

// begin starts an interval. The clock is read last, so that the interval cannot overlap one that
// the state has already counted.
func (a *auditAger) begin() {
	a.from = a.store.View().Witnessed()
	a.began = time.Now()
}

// step commits the current interval if it is long enough, and then prunes what is due.
func (a *auditAger) step(ctx context.Context) error {
	if elapsed := time.Since(a.began); elapsed >= witnessEvery {
		witness := &api.WitnessTime{FromNs: int64(a.from), ElapsedNs: int64(min(elapsed, store.WitnessMax))}
		_, err := a.store.Propose(ctx, store.Command(a.actor, &api.Operation{Of: &api.Operation_WitnessTime{WitnessTime: witness}}))
		if a.begin(); err != nil && warden.CodeOf(err) != warden.CodeConflict {
			return err
		}
	}
	v := a.store.View()
	// The newest record that is due stays. Its time shows an auditor that the pruned records were
	// old enough, however long the cluster was idle after it.
	first := v.AuditDue() - 1
	if first <= v.AuditFirst() {
		return nil
	}
	prune := &api.Operation{Of: &api.Operation_PruneAudit{PruneAudit: &api.PruneAudit{First: first}}}
	_, err := a.store.Propose(ctx, store.NamedCommand("prune audit log", a.actor, prune))
	return err
}
