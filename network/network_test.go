package network_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/network"
)

func take(t *testing.T, s *network.State, set *api.NetworkSet) network.Delta {
	t.Helper()
	d, err := s.Take(set)
	if err != nil {
		t.Fatalf("Take(%v) = %v", set, err)
	}
	return d
}

func tasks(ids ...string) (all []*api.TaskEndpoint) {
	for _, id := range ids {
		all = append(all, &api.TaskEndpoint{TaskId: id, Address: "10.192.0.2"})
	}
	return all
}

// TestState applies a series of sets to a State. A scope must count as complete only after its last
// part has arrived, and must never report a newer index than it has.
func TestState(t *testing.T) {
	var s network.State
	id := warden.NewID()
	task := &api.Task{Meta: &api.Meta{Index: 7}, Spec: &api.TaskSpec{Network: &api.TaskNetwork{Networks: []*api.NetworkAttachment{{NetworkId: id}}}}}
	has := func(index uint64, knows bool, want ...string) {
		t.Helper()
		if got := slices.Sorted(maps.Keys(s.Scopes[id].Tasks)); !slices.Equal(got, want) || s.Have()[id] != index || s.Knows(task) != knows {
			t.Errorf("the state has the tasks %q up to %d, Knows = %t; want %q up to %d, %t", got, s.Have()[id], s.Knows(task), want, index, knows)
		}
	}
	take(t, &s, &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: id, Whole: true, Network: &api.Network{Id: id}, PutTasks: tasks("a")}}})
	has(0, false, "a")
	take(t, &s, &api.NetworkSet{Index: 7, Scopes: []*api.NetworkScope{{Id: id, Index: 7, PutTasks: tasks("b")}}})
	has(7, true, "a", "b")
	take(t, &s, &api.NetworkSet{Index: 9})
	has(9, true, "a", "b") // the index advances although nothing changed
	take(t, &s, &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: id, RemoveTasks: []string{"a", "none"}}}})
	has(9, true, "b") // the index stays, because more sets follow
	d := take(t, &s, &api.NetworkSet{Index: 6, Scopes: []*api.NetworkScope{{Id: id, Index: 6, Whole: true, PutTasks: tasks("c")}}})
	has(6, false, "c") // the set came from a manager that lags behind
	if len(d.Tasks) != 2 || s.Scopes[id].Network == nil {
		t.Errorf("a whole scope changed %v, and its network is %v; want what went and what came", d.Tasks, s.Scopes[id].Network)
	}
	take(t, &s, &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: id, Dropped: true}}})
	if len(s.Scopes) != 0 {
		t.Errorf("a dropped scope is still there: %v", s.Scopes)
	}
}

// TestHostileSets checks that a State stays within its limits whatever a manager sends, and that a
// rejected set changes nothing.
func TestHostileSets(t *testing.T) {
	var s network.State
	if _, err := s.Take(&api.NetworkSet{Scopes: []*api.NetworkScope{{Id: "other"}}}); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Take of an unknown scope = %v", err)
	}
	fill := func(set func(i int) *api.NetworkSet) (taken int) {
		for i := range 20_000 {
			if _, err := s.Take(set(i)); err != nil {
				if warden.CodeOf(err) != warden.CodeTooLarge {
					t.Fatalf("Take = %v", err)
				}
				return taken
			}
			taken++
		}
		t.Fatal("the copy grows without end")
		return 0
	}
	if n := fill(func(int) *api.NetworkSet {
		return &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: warden.NewID(), Whole: true}}}
	}); n < warden.NetworksMax {
		t.Errorf("the copy takes %d networks, want %d", n, warden.NetworksMax)
	}
	s = network.State{}
	id, long := warden.NewID(), strings.Repeat("x", 1<<20)
	n := fill(func(i int) *api.NetworkSet {
		return &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: id, PutServices: []*api.ServiceEndpoint{{ServiceId: fmt.Sprint(i), Name: long}}}}}
	})
	if got := len(s.Scopes[id].Services); n > 64 || got != n {
		t.Errorf("the copy took %d MiB, and has %d services", n, got)
	}
	// A full state still accepts a whole scope that replaces the large one.
	take(t, &s, &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: id, Whole: true, PutTasks: tasks("a")}}})
	if len(s.Scopes[id].Services) != 0 {
		t.Error("a whole scope left what was there")
	}
}

func TestABatchIsBounded(t *testing.T) {
	for want, set := range map[int]*api.NetworkSet{warden.NetworksMax + 4 + 1024: {}, 127: {Settings: &api.NetworkSettings{Zone: strings.Repeat("z", 1<<20)}}} {
		var b network.Batch
		for i := range want {
			if sets, err := b.Add(set); sets != nil || err != nil {
				t.Fatalf("Add(set %d) = %d sets, %v; want it kept", i, len(sets), err)
			}
		}
		if _, err := b.Add(set); warden.CodeOf(err) != warden.CodeTooLarge {
			t.Errorf("Add(set %d) = %v, want code %s", want, err, warden.CodeTooLarge)
		}
	}
}

func TestAScopeThatIsDroppedTwiceFreesItsRoomOnce(t *testing.T) {
	var s network.State
	first, set := warden.NewID(), &api.NetworkSet{}
	if _, err := s.Take(&api.NetworkSet{Scopes: []*api.NetworkScope{{Id: first, Whole: true}}}); err != nil {
		t.Fatal(err)
	}
	for range 2 * warden.NetworksMax {
		set.Scopes = append(set.Scopes, &api.NetworkScope{Id: first, Dropped: true}, &api.NetworkScope{Id: warden.NewID(), Whole: true})
	}
	if _, err := s.Take(set); warden.CodeOf(err) != warden.CodeTooLarge {
		t.Errorf("Take(too many scopes) = %v, want code %s", err, warden.CodeTooLarge)
	}
}
