// Package firstfiles judges a task by the identity files with which it started, because many
// programs read their certificate and their bundle only once. The orchestrator, the rotation of the
// workload CA and `status` share these verdicts. The package is pure.
//
// No verdict depends on a node's report, except that a report can make a requested restart faster.
package firstfiles

import (
	"time"

	"warden/api"
)

// Need says how urgently a task must be replaced. A higher value is more urgent.
type Need int

const (
	None Need = iota
	// Due means that the first SVID has less than a third of its lifetime left, or that a change of
	// the workload CA or of the company CA needs the restart.
	Due
	// Late means that the first SVID is about to expire.
	Late
	// CutOff means that the first SVID has expired, or that its CA has left the bundle. New tasks
	// refuse this task.
	CutOff
	// Unsafe means that the task is cut off, and also trusts a CA that a thief can use.
	Unsafe
)

// AboutToExpire reports whether an SVID with the lifetime ttl has less than a sixth of it left.
func AboutToExpire(left, ttl time.Duration) bool { return left < ttl/6 }

// Exposed reports whether a task of the service s may still trust a CA that a thief can use, and
// that has left the bundle. A read of the new bundle proves nothing, so only the end of the task or
// an operator's word ends the exposure.
func Exposed(w *api.WorkloadCA, s *api.Service, t *api.Task) bool {
	return startedBefore(t, w.GetExposedBefore()) && s.GetVouchedBefore() < w.GetExposedBefore()
}

// ServiceAsks reports whether the service's spec or its previous spec asks for restarts. The
// previous spec counts because new tasks get it during a paused update.
func ServiceAsks(s *api.Service) bool {
	return AsksForRestart(s.GetSpec().GetTask()) || AsksForRestart(s.Fallback().GetSpec().GetTask())
}

// Withdrawn reports whether the task's first SVID is from a CA that has left the bundle, and its
// first bundle has a CA that a thief can use.
func Withdrawn(w *api.WorkloadCA, t *api.Task) bool {
	return startedBefore(t, min(w.GetDistrustedBefore(), w.GetExposedBefore()))
}

// AsksForRestart reports whether the spec says that its program follows a new identity only through
// a restart.
func AsksForRestart(spec *api.TaskSpec) bool {
	return spec.IdentityOnChange() == api.OnChange_ON_CHANGE_RESTART
}

// MustRead reports whether a task with this spec is expected to read its new files. A program that
// reloads by itself, or that is restarted, may leave them unread.
func MustRead(spec *api.TaskSpec) bool {
	return spec.IdentityOnChange() != api.OnChange_ON_CHANGE_NONE && !AsksForRestart(spec)
}

// Awaited reports whether a change of the CA waits for the replacement of the task.
func Awaited(w *api.WorkloadCA, t *api.Task) bool {
	return AsksForRestart(t.GetSpec()) && startedBefore(t, w.GetOutdatedBefore())
}

// Judge returns how urgently a task of the service s must be replaced. zone is the task's zone.
// next is when the need may rise through time alone, or 0. Times are command times in Unix
// nanoseconds.
func Judge(c *api.Cluster, zone *api.Zone, s *api.Service, t *api.Task, now int64) (need Need, next int64) {
	w := c.GetWorkloadCa()
	if !AsksForRestart(t.GetSpec()) {
		return judgeRequest(w, s, t), 0
	}
	if !holdsIdentity(t) {
		return None, 0
	}
	need, next = judgeAge(t, c.SVIDLifetime(zone), now)
	switch {
	case Withdrawn(w, t):
		return Unsafe, 0
	case startedBefore(t, w.GetDistrustedBefore()):
		return CutOff, 0
	case Awaited(w, t), CompanyOutdated(c, zone, t, now):
		return max(need, Due), next
	}
	if start := c.GetCompanyCa().NextStart(now); start != 0 && (next == 0 || start < next) {
		next = start
	}
	return need, next
}

// judgeRequest judges a task that is replaced only at an operator's request. Such a task may well
// have loaded its new files, so it counts as cut off only if its node reports an unread bundle.
func judgeRequest(w *api.WorkloadCA, s *api.Service, t *api.Task) Need {
	switch {
	case !startedBefore(t, s.GetRestartBefore()):
		return None
	case t.GetStatus().GetReloading().GetBundleUnread() && Withdrawn(w, t):
		return Unsafe
	}
	return Due
}

// judgeAge judges a task by the age of its first SVID. A lifetime that has become shorter brings
// the restart forward, but not the expiry.
func judgeAge(t *api.Task, ttl time.Duration, now int64) (need Need, next int64) {
	first := t.GetIdentityStart().GetTtlNs()
	if first == 0 {
		return None, 0
	}
	expires := Expiry(t)
	due, late := expires-first+min(first, int64(ttl))*2/3, expires-first/6
	switch {
	case now < due:
		return None, due
	case now < late:
		return Due, late
	case now < expires:
		return Late, expires
	}
	return CutOff, 0
}

// Expiry returns the earliest time at which the task's first SVID can expire, in Unix nanoseconds.
func Expiry(t *api.Task) int64 { return placed(t) + t.GetIdentityStart().GetTtlNs() }

// placed returns when the task got its node.
func placed(t *api.Task) int64 {
	at := t.GetMeta().GetCreatedNs()
	for _, s := range t.GetStates() {
		if s.GetState() == api.TaskState_TASK_ASSIGNED {
			at = s.GetTimeNs()
		}
	}
	return at
}

// startedBefore reports whether the task holds an identity, and was placed before the workload CA
// reached the sequence.
func startedBefore(t *api.Task, sequence uint64) bool {
	return holdsIdentity(t) && t.GetIdentityStart().GetSequence() < sequence
}

func holdsIdentity(t *api.Task) bool { return t.GetSpec().GetIdentity() != nil && t.Holds() }
