package state

import (
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/store/state/internal/rewind"
)

// CheckTime returns CodeClock if the time of the state is more than warden.SkewMax ahead of now. A
// leader with such a clock refuses every command except a reset of the time.
func (v *View) CheckTime(now time.Time) error {
	last := time.Unix(0, v.Time())
	if last.Sub(now) <= warden.SkewMax {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeClock, "", "this manager's clock says %s, but the last change was made at %s", warden.FormatTime(now), warden.FormatTime(last)),
		"if this clock is wrong, correct it. If the clock is right now and was ahead before, run `wardenctl swarm reset-time` on a manager, "+
			"which revokes all join tokens and invitations")
}

// resetTime sets the time of the state back to the time of the command. It revokes all join tokens
// and approvals, because expired ones would otherwise become valid again.
//
// Stored times that lie in the future move to the nanoseconds just after the command's time. They
// keep their order, because the orchestrator uses them to find the newest task of a slot. The
// records keep their raft index, because the index of a tombstone says when a manager was evicted.
// resetTime makes two passes over all records.
func resetTime(x *tx) error {
	const op = "resetting the cluster's time"
	to := x.cmd.GetTimeNs()
	switch {
	case x.cmd.GetActor().GetKind() != "uid":
		return warden.Errorf(warden.CodeDenied, op, "only a user at the local socket of a manager may do this")
	case to <= 0 || to >= x.now:
		return warden.Errorf(warden.CodeConflict, op, "the cluster's time is not ahead of the leader's clock")
	}
	var future []int64
	var changing []Record
	for _, kind := range kinds {
		for r := range every[Record](x.txn, kind) {
			before := len(future)
			for _, at := range rewind.PastTimes(r) {
				if *at > to {
					future = append(future, *at)
				}
			}
			if len(future) > before || rewind.Admits(r) {
				changing = append(changing, r)
			}
		}
	}
	slices.Sort(future)
	future = slices.Compact(future)
	back := func(at int64) int64 {
		if i, found := slices.BinarySearch(future, at); found {
			return to + 1 + int64(i)
		}
		return at
	}
	for _, old := range changing {
		kind, _ := Unwrap(Wrap(old))
		next := rewind.Back(old, to, back)
		if _, written := x.written[Key{kind, old.GetId()}]; !written {
			// The new version makes a change that was planned before the reset fail. Such a change
			// would bring the old times back.
			next.GetMeta().Version++
		}
		if t, ok := next.(*api.Task); ok {
			t.Spec = old.(*api.Task).GetSpec()
			x.moments.Intern(t)
		}
		x.amend(kind, next)
	}
	x.now = to + int64(len(future))
	x.lastBackup = min(x.lastBackup, to)
	return nil
}
