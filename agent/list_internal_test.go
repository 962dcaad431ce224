package agent

import (
	"testing"

	"warden"
	"warden/api"
)

// A list of managers from a session that has just been replaced does not overwrite the list from
// the newer session.
func TestLastListIsOfTheNewestSession(t *testing.T) {
	var index uint64
	a := New(Config{NodeID: warden.NewID(), Zone: func() string { return warden.DefaultZone }, SetManagers: func(l *api.ManagerList) { index = l.GetIndex() }})
	old, next := newSession(a, "old"), newSession(a, "next")
	a.enter(old)
	a.enter(next)
	if err := a.take(next, &api.AssignmentSet{Complete: true, Sequence: 1, Zone: warden.DefaultZone, Managers: &api.ManagerList{Index: 1}}); err != nil {
		t.Fatal(err)
	}
	a.keep(old, &api.AssignmentSet{Managers: &api.ManagerList{Index: 2}})
	if index != 1 {
		t.Errorf("the list is that of index %d, from a session that has ended", index)
	}
}
