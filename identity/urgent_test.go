package identity_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
)

func TestAMaintainerHasAShareOfUrgentRotations(t *testing.T) {
	c, now, index := newWorld().cluster, time.Now(), uint64(20)
	w := c.WorkloadCa
	var removed []*api.Tombstone
	tend := func() {
		if r := identity.Due(w, removed, now); r != nil {
			must(0, identity.Start(c, r, removed, index, now))
		}
	}
	remove := func(maintainer string) {
		index++
		removed = append(removed, &api.Tombstone{Id: warden.NewID(), Meta: &api.Meta{Index: index}, RemovedNs: now.UnixNano(),
			Compromised: true, HadIdentity: true, Maintainer: maintainer})
		tend()
	}
	finish := func() {
		for w.Rotation != nil {
			identity.Step(w, now)
		}
	}
	urgent := func(what string, want bool) {
		t.Helper()
		if r := w.Rotation; r == nil || r.Compromised != want || r.Slowed == want || (r.OverlapNs == 0) != want {
			t.Fatalf("%s gives the rotation %v, want urgent: %t", what, r, want)
		}
	}
	for range identity.UrgentShare {
		finish()
		for range 3 { // Removals that share a rotation count once.
			remove("mia")
			urgent("a removal within the share", true)
		}
	}
	identity.Step(w, now)
	if remove("mia"); len(w.NextCert) > 0 {
		t.Fatal("a removal beyond the share starts the urgent rotation again")
	}
	finish()
	tend()
	urgent("a removal beyond the share", false)
	next, began := w.NextCert, w.Rotation.StepNs
	now = now.Add(time.Hour)
	if remove("mia"); !bytes.Equal(w.NextCert, next) || w.Rotation.StepNs != began {
		t.Error("a further removal replaces the announced CA, or prolongs the overlap")
	}
	for _, other := range []string{"max", "", "", ""} {
		remove(other)
		urgent("a removal by another maintainer or an admin", true)
		finish()
	}
	now = now.Add(identity.UrgentPeriod)
	remove("mia")
	if urgent("a removal on the next day", true); len(w.UrgentRemovals) != 1 {
		t.Errorf("the record keeps %d removals, want 1", len(w.UrgentRemovals))
	}
}

// When an admin's removal starts an urgent rotation, a maintainer pays only for a removal that
// would have started it too, and only once.
func TestWhoPaysForAnUrgentRotation(t *testing.T) {
	c, now := newWorld().cluster, time.Now()
	w := c.WorkloadCa
	var removed []*api.Tombstone
	remove := func(id, maintainer string, index uint64, hadIdentity bool) {
		removed = append(removed, &api.Tombstone{Id: id, Meta: &api.Meta{Index: index}, RemovedNs: now.UnixNano(),
			Compromised: true, HadIdentity: hadIdentity, Maintainer: maintainer})
	}
	for range identity.UrgentShare {
		w.UrgentRemovals = append(w.UrgentRemovals, warden.NewID())
		remove(w.UrgentRemovals[len(w.UrgentRemovals)-1], "mia", w.RemovalsIndex, true)
	}
	want := append(slices.Clone(w.UrgentRemovals), "first")
	remove("beyond the share", "mia", 11, true)
	remove("without SVIDs", "max", 12, false)
	remove("first", "moe", 13, true)
	remove("second", "moe", 14, true)
	remove("by an admin", "", 15, true)
	must(0, identity.Start(c, identity.Due(w, removed, now), removed, 15, now))
	if !slices.Equal(w.UrgentRemovals, want) {
		t.Errorf("Start() charges the removals %q, want %q", w.UrgentRemovals, want)
	}
}
