package state_test

import (
	"fmt"
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/store/state"
	"warden/store/storetest"
)

// TestOrder checks that the iterators yield records ordered by name or slot from any starting
// point, even from a record that was removed.
func TestOrder(t *testing.T) {
	web, other := storetest.Service("web", warden.DefaultZone), storetest.Service("other", warden.DefaultZone)
	var objects []*api.Object
	for _, name := range []string{"b", "", "a", "b", "a.b", "B"} {
		n := storetest.Node(name, storetest.Token(api.Role_ROLE_WORKER))
		objects = append(objects, state.Wrap(n))
	}
	for _, slot := range []uint64{300, 2, 1, 2, 70_000, 256} {
		objects = append(objects, state.Wrap(storetest.Task(web, slot)), state.Wrap(storetest.Task(other, slot)))
	}
	for _, name := range []string{"z", "a", "a-b", "m"} {
		objects = append(objects, state.Wrap(storetest.Secret(name)))
	}
	v := storetest.New(t, objects...).View()

	nodes := slices.Collect(v.ByName(api.Kind_KIND_NODE, nil))
	names := func(records []state.Record) (out []string) {
		for _, r := range records {
			switch r := r.(type) {
			case *api.Node:
				out = append(out, r.Hostname)
			case *api.Secret:
				out = append(out, r.Name)
			}
		}
		return out
	}
	if got := fmt.Sprintf("%q", names(nodes)); got != `["" "B" "a" "a.b" "b" "b"]` {
		t.Errorf("nodes by name = %s", got)
	}
	if len(nodes) == 6 && nodes[4].GetId() >= nodes[5].GetId() {
		t.Error("nodes of one name are not sorted by ID")
	}
	for i, n := range nodes {
		if got := slices.Collect(v.ByName(api.Kind_KIND_NODE, n)); !slices.Equal(got, nodes[i+1:]) {
			t.Errorf("behind node %d %q = %q", i, n.(*api.Node).Hostname, names(got))
		}
	}
	gone := &api.Secret{Id: warden.NewID(), Name: "a"}
	if got := names(slices.Collect(v.ByName(api.Kind_KIND_SECRET, gone))); !slices.Equal(got, []string{"a-b", "m", "z"}) {
		t.Errorf("secrets behind a = %q", got)
	}

	slots := func(from uint64) (out []uint64) {
		for x := range v.BySlot(web.Id, from) {
			if x.ServiceId != web.Id {
				t.Errorf("a task of service %s", x.ServiceName)
			}
			out = append(out, x.Slot)
		}
		return out
	}
	all := []uint64{1, 2, 2, 256, 300, 70_000}
	for from, want := range map[uint64][]uint64{0: all, 1: all, 2: all[1:], 3: all[3:], 256: all[3:], 257: all[4:], 70_001: nil} {
		if got := slots(from); !slices.Equal(got, want) {
			t.Errorf("slots from %d = %d, want %d", from, got, want)
		}
	}
	if got := len(v.TasksByService(web.Id)); got != len(all) {
		t.Errorf("%d tasks of the service, want %d", got, len(all))
	}
}

// TestPresentTasks checks that PresentTasks and PresentByService return all tasks that are not
// Past, ordered by service and slot, while TasksBySlot includes the Past tasks.
func TestPresentTasks(t *testing.T) {
	web, other := storetest.Service("web", warden.DefaultZone), storetest.Service("other", warden.DefaultZone)
	task := func(s *api.Service, slot uint64, desired, actual api.TaskState) *api.Object {
		x := storetest.Task(s, slot)
		x.DesiredState, x.Status.State = desired, actual
		return state.Wrap(x)
	}
	const run, stop = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	v := storetest.New(t, task(web, 2, run, api.TaskState_TASK_FAILED), task(web, 2, stop, stop), task(web, 1, stop, run), task(web, 1, run, run),
		task(other, 1, run, api.TaskState_TASK_PENDING), task(other, 1, stop, api.TaskState_TASK_ORPHANED)).View()
	show := func(tasks []*api.Task) (out string) {
		for _, x := range tasks {
			out += fmt.Sprintf("%d:%s ", x.Slot, x.Status.State.Word())
		}
		return out
	}
	present := v.PresentByService(web.Id)
	if got := show(present); got != "1:running 1:running 2:failed " {
		t.Errorf("PresentByService(web) = %s", got)
	}
	all := slices.Concat(present, v.PresentByService(other.Id))
	if other.Id < web.Id {
		all = slices.Concat(v.PresentByService(other.Id), present)
	}
	if got := v.PresentTasks(); len(got) != 4 || !slices.Equal(got, all) {
		t.Errorf("PresentTasks() = %s", show(got))
	}
	if got := v.TasksBySlot(web.Id, 2); len(got) != 2 {
		t.Errorf("TasksBySlot(web, 2) = %s", show(got))
	}
}

// A service that has moved has tasks in two zones.
func TestBySlotSkipsHiddenTasks(t *testing.T) {
	web := storetest.Service("web", "a")
	var objects []*api.Object
	for slot, zone := range []string{"a", "x", "a", "x"} {
		task := api.Clone(storetest.Task(web, uint64(slot+1)))
		task.Spec.Zone, task.Status.Error = zone, "sesame"
		objects = append(objects, state.Wrap(task))
	}
	v := storetest.New(t, objects...).View().Narrow(&api.Operator{Grants: []*api.Grant{{Role: "viewer", Zones: []string{"a"}}}})
	if got := slices.Collect(v.BySlot(web.Id, 2)); len(got) != 1 || got[0].Slot != 3 || got[0].Status.Error == "sesame" {
		t.Errorf("BySlot(web, 2) = %v, want the task of slot 3 without its error", got)
	}
}
