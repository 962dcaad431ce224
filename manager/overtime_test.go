package manager

import (
	"testing"
	"time"

	"warden/api"
	"warden/identity"
	"warden/store"
)

// term is how long each leader of these tests leads: far less than a grace period.
const term = 7 * time.Second

// terms calls lead with the start and the end of each term, until lead returns true or the terms
// add up to 5 minutes. The terms are a day apart, and long after any deadline. terms returns the
// sum of their lengths.
func terms(lead func(from, to time.Time) (done bool)) (sum time.Duration) {
	for from := time.Now().AddDate(1, 0, 0); sum < 5*time.Minute; from = from.AddDate(0, 0, 1) {
		if sum += term; lead(from, from.Add(term)) {
			break
		}
	}
	return sum
}

func TestRootRotationEndsInSpiteOfElections(t *testing.T) {
	c := newCluster(t)
	m := c.first.m // It has no session, so it never renews its leaf.
	if _, err := c.asRoot().RotateCA(t.Context(), &api.RotateCARequest{Place: api.RootPlace_ROOT_PLACE_STATE}); err != nil {
		t.Fatal(err)
	}
	got := terms(func(from, to time.Time) bool {
		if err := m.endRotation(t.Context(), &overtime{from}, to); err != nil {
			t.Log(err)
		}
		return !m.store.View().Cluster().GetRootRotation().UnderWay()
	})
	// On a stalled machine the node may count as down, and then it gets no grace period.
	if got < rotationGrace && m.leader.Liveness(c.first.id) != api.Liveness_LIVENESS_DOWN || got > 2*rotationGrace {
		t.Errorf("the rotation ends after leaders have waited for %s, want about %s", got, rotationGrace)
	}
}

func TestWorkloadRotationStepsInSpiteOfElections(t *testing.T) {
	c := newCluster(t)
	m := c.first.m
	for range 2 { // The first call creates the CA. The overlap keeps the real leader waiting.
		next := api.Clone(m.store.View().Cluster())
		if err := identity.Rotate(next, &api.IdentityRotation{OverlapNs: int64(time.Hour)}, m.store.View().Index(), time.Now()); err != nil {
			t.Fatal(err)
		}
		c.propose(store.Put(next, next.Meta.Version))
	}
	sequence := m.store.View().Cluster().WorkloadCa.Sequence
	got := terms(func(from, to time.Time) bool {
		// A new leader has no confirmations yet.
		if err := m.takeStep(t.Context(), &confirmations{}, &overtime{from}, from, to); err != nil {
			t.Log(err)
		}
		return m.store.View().Cluster().WorkloadCa.Sequence > sequence
	})
	if left := m.store.View().Cluster().WorkloadCa.GetRotation().GetOvertimeNs(); got < time.Minute || got > 2*time.Minute || left != 0 {
		t.Errorf("the step comes after %s and leaves an overtime of %d ns, want about a minute and none", got, left)
	}
}
