package identity_test

import (
	"bytes"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/identity"
)

const day = 24 * time.Hour

// A rotation is due with an overlap after a manager's removal or half of the CA's lifetime. It has
// no overlap if the CA is not valid, or if a manager or a worker with SVIDs was stolen.
func TestDue(t *testing.T) {
	w, later := newWorld().cluster.WorkloadCa, &api.Meta{Index: 11}
	const none = -1
	for name, c := range map[string]struct {
		removed *api.Tombstone
		age     time.Duration
		overlap time.Duration
	}{
		"a worker":                         {&api.Tombstone{Meta: later, HadIdentity: true}, 0, none},
		"a stolen worker without SVIDs":    {&api.Tombstone{Meta: later, Compromised: true}, 0, none},
		"a stolen worker":                  {&api.Tombstone{Meta: later, Compromised: true, HadIdentity: true}, 0, 0},
		"a manager":                        {&api.Tombstone{Meta: later, WasManager: true}, 0, day},
		"a stolen manager":                 {&api.Tombstone{Meta: later, WasManager: true, Compromised: true}, 0, 0},
		"a manager from before the CA":     {&api.Tombstone{Meta: &api.Meta{Index: 10}, WasManager: true}, 0, none},
		"a CA before half of its lifetime": {nil, 910 * day, none},
		"a CA after half of its lifetime":  {nil, 915 * day, 30 * day},
		"an expired CA":                    {nil, 2000 * day, 0},
		"a CA from the future":             {nil, -time.Hour, 0},
	} {
		r := identity.Due(w, []*api.Tombstone{c.removed}, time.Now().Add(c.age))
		if (r == nil) != (c.overlap == none) || r != nil && (r.OverlapNs != int64(c.overlap) || r.Compromised != c.removed.GetCompromised()) {
			t.Errorf("Due(%s) = %v, want the overlap %s", name, r, c.overlap)
		}
	}
}

// A rotation takes its next step when its waiting time has passed and the nodes have settled. It
// waits only a bounded time for late nodes, but does not give up on them just after an outage.
func TestMayStep(t *testing.T) {
	const long = time.Hour
	for name, c := range map[string]struct {
		switched, compromised bool
		after, settled, led   time.Duration
		want                  bool
	}{
		"within the overlap":     {false, false, day - 1, long, long, false},
		"after the overlap":      {false, false, day, long, long, true},
		"programs are reloading": {false, false, day, time.Second, long, false},
		"a node is late":         {false, false, 3*day - 1, 0, long, false},
		"late for a lifetime":    {false, false, 3 * day, 0, long, true},
		"just after an outage":   {false, false, 9 * day, 0, time.Second, false},
		"the old CA lingers":     {true, false, 9 * time.Minute, long, long, false},
		"the old CA leaves":      {true, false, 10 * time.Minute, long, long, true},
		"urgent":                 {false, true, 3 * time.Second, 2 * time.Second, long, true},
		"urgent and late":        {true, true, 59 * time.Second, 0, long, false},
		"urgent and too late":    {true, true, time.Minute, 0, long, true},
	} {
		cluster, now := newWorld().cluster, time.Now()
		must(0, identity.Rotate(cluster, &api.IdentityRotation{OverlapNs: int64(day), Compromised: c.compromised}, 11, now))
		if c.switched {
			identity.Step(cluster.WorkloadCa, now)
		}
		if got := identity.MayStep(cluster, c.settled, c.led, now.Add(c.after)); got != c.want {
			t.Errorf("MayStep(%s) = %t", name, got)
		}
	}
}

// A rotation that interrupts another keeps the announced CA, unless a removed manager knew that CA.
// An urgent rotation stays urgent, and the bundle stays bounded.
func TestRotationsThatMeet(t *testing.T) {
	c, now := newWorld().cluster, time.Now()
	w, slow := c.WorkloadCa, &api.IdentityRotation{OverlapNs: int64(day)}
	must(0, identity.Rotate(c, slow, 11, now))
	announced := w.NextCert
	must(0, identity.Rotate(c, &api.IdentityRotation{OverlapNs: 5}, 12, now))
	if !bytes.Equal(w.NextCert, announced) || w.Rotation.OverlapNs != 5 {
		t.Errorf("a second rotation gives %v, want the announced CA with the new overlap", w.Rotation)
	}

	must(identity.IssueExternal(c, &api.IssueIdentityRequest{Name: "erp", Csr: must(ca.NewCSR(must(ca.NewKey())))}, 12, now))
	removed := []*api.Tombstone{{Meta: &api.Meta{Index: 12}, WasManager: true}}
	must(0, identity.Start(c, identity.Due(w, removed, now), removed, 13, now))
	if bytes.Equal(w.NextCert, announced) || w.Rotation.OverlapNs != int64(day) || identity.Due(w, removed, now) != nil {
		t.Errorf("the removal of a manager gives %v, want one rotation to a CA that the manager does not know", w.Rotation)
	}
	if len(w.OldCerts) != 1 || !bytes.Equal(w.OldCerts[0], announced) {
		t.Error("the CA of an outside host's certificate has left without an overlap")
	}

	announced = w.NextCert
	for i := range 2 {
		removed = append(removed, &api.Tombstone{Meta: &api.Meta{Index: uint64(14 + i)}, Compromised: true, HadIdentity: true})
		must(0, identity.Start(c, identity.Due(w, removed, now), removed, uint64(14+i), now.Add(time.Duration(i))))
		if !bytes.Equal(w.NextCert, announced) || !w.Rotation.Compromised || w.Rotation.StepNs != now.UnixNano() {
			t.Errorf("the theft of worker %d gives %v, want the announced CA, urgent since the first theft", i, w.Rotation)
		}
	}

	must(0, identity.Rotate(c, &api.IdentityRotation{Compromised: true}, 15, now))
	for range 2 * warden.IdentityBundleMax {
		must(0, identity.Rotate(c, slow, 15, now))
		if n := len(w.Bundle()); !w.Rotation.Compromised || w.Rotation.OverlapNs != 0 || n > warden.IdentityBundleMax {
			t.Fatalf("an interrupted urgent rotation is %v with %d CAs, want it urgent and bounded", w.Rotation, n)
		}
		identity.Step(w, now)
	}
	if identity.Step(w, now); len(w.Bundle()) != 1 || w.Rotation != nil {
		t.Errorf("the last step leaves %d CAs and %v", len(w.Bundle()), w.Rotation)
	}
}

// A stolen manager knew the key of the announced CA. A stolen worker did not, and neither did a
// manager whose removal a rotation has answered already.
func TestWhichTheftReplacesTheNextCA(t *testing.T) {
	earlier := &api.Tombstone{Meta: &api.Meta{Index: 10}, WasManager: true}
	for _, manager := range []bool{false, true} {
		c, now := newWorld().cluster, time.Now()
		w := c.WorkloadCa
		must(0, identity.Rotate(c, &api.IdentityRotation{OverlapNs: int64(day)}, 11, now))
		announced := w.NextCert
		removed := []*api.Tombstone{earlier, {Meta: &api.Meta{Index: 12}, Compromised: true, HadIdentity: true, WasManager: manager}}
		must(0, identity.Start(c, identity.Due(w, removed, now), removed, 12, now))
		if replaced := !bytes.Equal(w.NextCert, announced); replaced != manager || !w.Rotation.Compromised {
			t.Errorf("Start(a stolen node, manager: %t) replaces the next CA: %t, and gives %v, want %[1]t and urgency", manager, replaced, w.Rotation)
		}
	}
}

// An operator who reports a compromise gets a new CA, whichever step a rotation has reached.
func TestACompromiseAlwaysAnnouncesACA(t *testing.T) {
	for steps := range 2 {
		c, now := newWorld().cluster, time.Now()
		w := c.WorkloadCa
		must(0, identity.Rotate(c, &api.IdentityRotation{OverlapNs: int64(day), Slowed: true}, 11, now))
		announced := w.NextCert
		must(identity.IssueExternal(c, &api.IssueIdentityRequest{Name: "erp", Csr: must(ca.NewCSR(must(ca.NewKey())))}, 11, now))
		for range steps {
			identity.Step(w, now)
		}
		must(0, identity.Rotate(c, &api.IdentityRotation{Compromised: true}, 12, now))
		if len(w.NextCert) == 0 || bytes.Equal(w.NextCert, announced) || !w.Rotation.Compromised || w.Rotation.Slowed {
			t.Errorf("Rotate(a compromise after %d steps) gives %v, want an urgent rotation to another CA", steps, w.Rotation)
		}
		if len(w.OldCerts) != steps {
			t.Errorf("Rotate(a compromise after %d steps) keeps %d old CAs, want %[1]d: none stays for an outside host", steps, len(w.OldCerts))
		}
	}
}

func TestARotationStaysSlowedWhenAManagerLeaves(t *testing.T) {
	for _, slowed := range []bool{false, true} {
		c, now := newWorld().cluster, time.Now()
		w := c.WorkloadCa
		must(0, identity.Rotate(c, &api.IdentityRotation{OverlapNs: int64(day), Slowed: slowed}, 11, now))
		removed := []*api.Tombstone{{Meta: &api.Meta{Index: 12}, WasManager: true}}
		must(0, identity.Start(c, identity.Due(w, removed, now), removed, 12, now))
		if w.Rotation.Slowed != slowed {
			t.Errorf("Start(during a rotation that is slowed: %t) gives %v, want the same", slowed, w.Rotation)
		}
	}
}

func TestTheRangeOfAnOverlap(t *testing.T) {
	const most = warden.IdentityOverlapMax
	for overlap, want := range map[time.Duration]warden.Code{-1: warden.CodeInvalid, 0: "", most: "", most + 1: warden.CodeInvalid} {
		err := identity.Rotate(newWorld().cluster, &api.IdentityRotation{OverlapNs: int64(overlap)}, 11, time.Now())
		if warden.CodeOf(err) != want {
			t.Errorf("Rotate(an overlap of %s) = %v, want [%s]", overlap, err, want)
		}
	}
}

func TestAShortOverlapHurriesTheLastStep(t *testing.T) {
	c, now := newWorld().cluster, time.Now()
	must(0, identity.Rotate(c, &api.IdentityRotation{OverlapNs: int64(day)}, 11, now))
	identity.Step(c.WorkloadCa, now)
	must(0, identity.Rotate(c, &api.IdentityRotation{}, 12, now))
	if len(c.WorkloadCa.NextCert) > 0 || !identity.MayStep(c, time.Minute, time.Minute, now) {
		t.Error("an overlap of 0 made another CA, or the old CA may not leave yet")
	}
}
