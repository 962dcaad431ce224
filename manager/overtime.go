package manager

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// overtimeStep is how much overtime a leader gathers before it commits the sum. A change of leader
// loses at most this much.
const overtimeStep = 3 * time.Second

// overtime measures how long the cluster has had a leader since a rotation was due. Late nodes get
// a grace period on this clock, because the cluster may have been off at the deadline. The sum is
// in the rotation's record, so that elections and restarts do not begin the period again. An
// overtime serves one term of one leader.
type overtime struct {
	since time.Time // when the term began, or when this leader last committed the sum
}

// uncommitted returns the overtime that the record lacks. It is negative before the rotation is
// due.
func (o *overtime) uncommitted(due, now time.Time) time.Duration {
	return min(now.Sub(due), now.Sub(o.since))
}

// commitOvertime stores the overtime that has passed, once that is at least overtimeStep. sum
// returns the field of the cluster's record that holds the total of the rotation.
func (m *Manager) commitOvertime(ctx context.Context, o *overtime, c *api.Cluster, due, now time.Time, sum func(*api.Cluster) *int64) error {
	more := o.uncommitted(due, now)
	if more < overtimeStep {
		return nil
	}
	next := api.Clone(c)
	*sum(next) += int64(more)
	_, err := m.store.Propose(ctx, m.command("rotation", "wait for late nodes", store.Put(next, c.Meta.Version)))
	// A command with any other error may have been committed, and no time may count twice.
	if warden.CodeOf(err) != warden.CodeConflict {
		o.since = now
	}
	return err
}
