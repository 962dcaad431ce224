package identity

import (
	"slices"
	"time"

	"warden/api"
)

// An urgent rotation breaks the connections of all zones with outsiders. So the removals of one
// maintainer start at most UrgentShare such rotations within UrgentPeriod. A further removal starts
// a rotation with an overlap, which only an admin can shorten.
const (
	UrgentShare  = 2
	UrgentPeriod = 24 * time.Hour
)

// recentUrgent returns the removals by maintainers that have started an urgent rotation within
// UrgentPeriod.
func recentUrgent(w *api.WorkloadCA, removed []*api.Tombstone, now time.Time) (recent []*api.Tombstone) {
	for _, t := range removed {
		if now.Sub(time.Unix(0, t.GetRemovedNs())) < UrgentPeriod && slices.Contains(w.GetUrgentRemovals(), t.GetId()) {
			recent = append(recent, t)
		}
	}
	return recent
}

// mayStartUrgent reports whether the removal of a compromised node may start an urgent rotation.
func mayStartUrgent(t *api.Tombstone, recent []*api.Tombstone) bool {
	used := 0
	for _, r := range recent {
		if r.Maintainer == t.Maintainer {
			used++
		}
	}
	return t.Maintainer == "" || used < UrgentShare
}

// chargeUrgent counts an urgent rotation that is about to start against the shares of the
// maintainers who have caused it. Each of them pays once, however many nodes they have removed.
func chargeUrgent(w *api.WorkloadCA, removed []*api.Tombstone, now time.Time) {
	recent, charged := recentUrgent(w, removed, now), map[string]bool{"": true}
	for _, t := range removed {
		causesRotation := awaitsRotation(w, t) && mayStartUrgent(t, recent)
		if causesRotation && !charged[t.Maintainer] {
			charged[t.Maintainer] = true
			recent = append(recent, t)
		}
	}
	w.UrgentRemovals = nil
	for _, t := range recent {
		w.UrgentRemovals = append(w.UrgentRemovals, t.Id)
	}
}
