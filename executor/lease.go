package executor

import "warden/internal/running/lease"

// LeaseEnded is the Exit.Error of a task that was killed at the end of its lease.
const LeaseEnded = "its lease ended, because the node reached no leader with a quorum in time"

// Leaseholder is implemented by the tasks of executors that honour Spec.Lease.
type Leaseholder interface {
	// Lease returns the lease of a task that an earlier daemon has started, or nil if it has none.
	Lease() *lease.Lease
}
