package orchestrator

import (
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// A fenced task (see store.Fenced) is not orphaned just because its node is down or removed. It is
// told to stop, and keeps its state until its end is proven: by a report of its node, by the node's
// clean departure, by an admin (api.ClearNode), or by the end of its lease.

// Leases returns for how long the leader has not renewed the leases of a node, and whether the node
// has stopped all its tasks and left the cluster. The ID "" stands for a host whose leases this
// leader has never renewed.
type Leases func(nodeID string) (unrenewed time.Duration, left bool)

// remaining returns how long a task with this lease may still run on the node.
func (l Leases) remaining(nodeID string, lease time.Duration) time.Duration {
	unrenewed, _ := l(nodeID)
	return lease + warden.TaskLeaseMargin - unrenewed
}

// justRenewed is the Leases of a caller that knows nothing about the nodes.
func justRenewed(string) (time.Duration, bool) { return 0, false }

// mayStillWrite reports whether t, whose node is lost, must not be orphaned yet.
func (r *reconciler) mayStillWrite(t *api.Task) bool {
	if !store.Fenced(r.cluster.service(t.GetServiceId()), t) {
		return false
	}
	if _, left := r.cluster.leases(t.GetNodeId()); left {
		return false
	}
	if !r.leaseEnded(t) {
		return true
	}
	// A node that returns just now could get a new lease, and start the task with it. Once the
	// order to stop is committed, no renewal allows that start, so the next pass can judge the
	// lease.
	if shouldRun(t) {
		r.wakeByID(t.GetServiceId(), r.in.Now+1)
		return true
	}
	return false
}

// leaseEnded reports whether the task has a lease, and its node must have ended the task by now. If
// the lease still lasts, the service is reconciled again at its end.
func (r *reconciler) leaseEnded(t *api.Task) bool {
	lease := t.GetSpec().Lease()
	if lease == 0 {
		return false
	}
	remaining := r.cluster.leases.remaining(t.GetNodeId(), lease)
	if remaining > 0 {
		r.wakeByID(t.GetServiceId(), r.in.Now+int64(remaining))
	}
	return remaining <= 0
}

// fencedAway reports whether the task is fenced, and its node is down or removed.
func (c *cluster) fencedAway(t *api.Task) bool {
	return c.lost(t) != "" && store.Fenced(c.service(t.GetServiceId()), t)
}
