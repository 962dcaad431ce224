package state

import (
	"slices"
	"time"

	"warden"
	"warden/api"
)

// CheckTime returns CodeClock if the time of the state is more than warden.SkewMax ahead of now. A
// leader with such a clock refuses every command except a reset of the time.
func (v *View) CheckTime(now time.Time) error {
	last := time.Unix(0, v.Time())
	if last.Sub(now) <= warden.SkewMax {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeClock, "", "this manager's clock says %s, but the last change was made at %s", warden.FormatTime(now), warden.FormatTime(last)),
		"if this clock is wrong, correct it. If the clock is right now and was ahead before, run `wardenctl swarm reset-time` on a manager")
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
			for _, at := range pastTimes(r) {
				if *at > to {
					future = append(future, *at)
				}
			}
			if len(future) > before || admits(r) {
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
		next := takenBack(old, to, back)
		if _, written := x.written[Key{kind, old.GetId()}]; !written {
			// The new version makes a change that was planned before the reset fail. Such a change
			// would bring the old times back.
			next.GetMeta().Version++
		}
		if t, ok := next.(*api.Task); ok {
			t.Spec = old.(*api.Task).GetSpec()
			x.moments.Share(t)
		}
		x.amend(kind, next)
	}
	x.now = to + int64(len(future))
	x.lastBackup = min(x.lastBackup, to)
	return nil
}

// admits reports whether the record is a token that is not revoked, or a node with an approval.
func admits(r Record) bool {
	t, isToken := r.(*api.Token)
	return isToken && t.GetRevokedNs() == 0 || as[*api.Node](r).GetApprovedNs() != 0
}

// takenBack returns a copy of the record in which each field of pastTimes is mapped through the
// function back. A deadline keeps its distance from the moment when it was set. A token is revoked
// as of now, and a node loses its approval.
func takenBack(old Record, now int64, back func(int64) int64) Record {
	next := api.Clone(old)
	follow := func(deadline *int64, set int64) {
		if moved := set - back(set); *deadline != 0 && moved != 0 {
			*deadline = max(*deadline, set) - moved
		}
	}
	switch r := next.(type) {
	case *api.Cluster:
		if rotation := r.GetRootRotation(); rotation != nil {
			follow(&rotation.DeadlineNs, rotation.GetStartedNs())
		}
	case *api.Task:
		follow(&r.StartAfterNs, r.GetMeta().GetCreatedNs())
	case *api.Token:
		follow(&r.ExpiresNs, r.GetMeta().GetCreatedNs())
		if r.GetRevokedNs() == 0 {
			r.RevokedNs = now
		}
	case *api.Node:
		r.ApprovedNs = 0
	case *api.Operator:
		for _, k := range r.GetKeys() {
			follow(&k.ExpiresNs, k.GetIssuedNs())
		}
		for _, g := range r.GetGrants() {
			follow(&g.EndsNs, r.GetMeta().GetUpdatedNs())
		}
	}
	for _, at := range pastTimes(next) {
		*at = back(*at)
	}
	return next
}

// pastTimes returns the fields of the record that say when something happened. The validity of a
// certificate is not among them: it is signed, and only a new certificate changes it.
func pastTimes(r Record) []*int64 {
	times := []*int64{&r.GetMeta().CreatedNs, &r.GetMeta().UpdatedNs}
	revoked := func(certificates []*api.IssuedCertificate) {
		for _, c := range certificates {
			times = append(times, &c.RevokedNs)
		}
	}
	switch r := r.(type) {
	case *api.Cluster:
		times = append(times, &r.LeafTtlChangedNs, &r.DekChangedNs, &r.BrakeReleasedNs)
		revoked(r.GetOldIssuers())
		times = append(times, &r.SharesDroppedNs)
		if restore := r.GetRestore(); restore != nil {
			times = append(times, &restore.KnownNs)
		}
		if rotation := r.GetWorkloadCa().GetRotation(); rotation != nil {
			times = append(times, &rotation.StepNs)
		}
		for _, root := range r.GetOldRoots() {
			times = append(times, &root.LeftNs)
		}
		if rotation := r.GetRootRotation(); rotation != nil {
			times = append(times, &rotation.StartedNs, &rotation.EndedNs)
		}
	case *api.Node:
		revoked(r.GetIssued())
	case *api.Tombstone:
		times = append(times, &r.RemovedNs)
		revoked(r.GetIssued())
	case *api.Token:
		times = append(times, &r.RevokedNs)
	case *api.Service:
		if update := r.GetUpdateStatus(); update != nil {
			times = append(times, &update.StartedNs, &update.EndedNs)
		}
		if rounds := r.GetRounds(); rounds != nil {
			times = append(times, &rounds.ScheduledNs, &rounds.BegunNs, &rounds.EndedNs, &rounds.SucceededNs, &rounds.AskedNs, &rounds.EvictedNs)
		}
	case *api.Task:
		times = append(times, &r.RunningNs, &r.AttemptsSinceNs, &r.MovingSinceNs, &r.AbsentSinceNs)
		if status := r.GetStatus(); status != nil {
			times = append(times, &status.TimeNs)
		}
		for _, state := range r.GetStates() {
			times = append(times, &state.TimeNs)
		}
	case *api.Exposure:
		times = append(times, &r.FirstNs, &r.LastNs)
	case *api.Operator:
		for _, k := range r.GetKeys() {
			times = append(times, &k.IssuedNs)
		}
	}
	return times
}
