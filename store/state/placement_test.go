package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// TestReplicasMaxPerNode checks that no node gets more tasks of a service than the service's limit
// per node, even if one command places several.
func TestReplicasMaxPerNode(t *testing.T) {
	w := newWorld(t)
	web := storetest.Service("pair", "default")
	web.Spec.Placement = &api.Placement{ReplicasMaxPerNode: 2}
	w.ok(store.Put(web, 0))
	place := func(slot uint64) *api.Operation {
		return store.Put(storetest.Placed(storetest.Task(web, slot), w.worker.Id), 0)
	}
	refused := func(ops ...*api.Operation) {
		t.Helper()
		if r := w.apply(ops...); r.Code != string(warden.CodeNoFit) || !strings.Contains(r.Text, "has 2 tasks of service pair") {
			t.Errorf("apply = %s [%s]", r.Text, r.Code)
		}
	}
	refused(place(1), place(2), place(3))
	w.ok(place(1), place(2))
	refused(place(3))
	old := w.s.View().TasksByService(web.Id)[0]
	w.ok(put(old, func(t *api.Task) {
		t.DesiredState, t.Status = api.TaskState_TASK_SHUTDOWN, &api.TaskStatus{State: api.TaskState_TASK_SHUTDOWN}
	}), place(3))
	refused(place(4))
}

// TestAntiAffinities checks that two independent placements never put conflicting tasks on one
// node. It must not matter which of the two services has the anti-affinity, or whether it selects
// by name or by label.
func TestAntiAffinities(t *testing.T) {
	w := newWorld(t)
	service := func(name string, antiAffinities ...string) *api.Service {
		s := storetest.Service(name, "default")
		s.Spec.Labels, s.Spec.Task.Labels = map[string]string{"of": name}, map[string]string{"tier": name}
		if len(antiAffinities) > 0 {
			s.Spec.Placement = &api.Placement{AntiAffinities: antiAffinities}
		}
		w.ok(store.Put(s, 0))
		return s
	}
	place := func(s *api.Service, slot uint64) *api.Operation {
		return store.Put(storetest.Placed(storetest.Task(s, slot), w.worker.Id), 0)
	}
	refused := func(ops ...*api.Operation) {
		t.Helper()
		if r := w.apply(ops...); r.Code != string(warden.CodeNoFit) || !strings.Contains(r.Text, "anti-affinity keeps apart") {
			t.Errorf("apply = %s [%s], want %s", r.Text, r.Code, warden.CodeNoFit)
		}
	}
	held := func(s *api.Service) *api.Task {
		all := w.s.View().TasksByService(s.Id)
		return all[slices.IndexFunc(all, (*api.Task).Holds)]
	}
	db, cache, friend := service("db"), service("cache"), service("friend")
	w.ok(place(db, 1), place(cache, 1), place(friend, 1), place(friend, 2))
	for i, anti := range []string{"service==db", "service.labels.of==db", "container.labels.tier==db"} {
		shy := service(fmt.Sprint("shy", i), anti)
		refused(place(shy, 1))
		task := held(db)
		w.ok(put(task, func(t *api.Task) { t.DesiredState = api.TaskState_TASK_SHUTDOWN }))
		refused(place(shy, 1)) // the conflicting task is still running
		w.ok(storetest.Report(task, api.TaskState_TASK_SHUTDOWN), place(shy, 1))
		refused(place(db, 1))
		w.ok(storetest.Report(held(shy), api.TaskState_TASK_FAILED), place(db, 1))
	}
	alone := service("alone", "service==alone")
	refused(place(alone, 1), place(alone, 2))
	w.ok(place(alone, 1))
	w.ok(place(friend, 3))
}

// TestGenericResources checks that tasks never reserve more generic resources than their node has,
// and that an invalid report of resources is ignored.
func TestGenericResources(t *testing.T) {
	w := newWorld(t)
	describe := func(gpus int64) {
		d := api.Clone(w.s.View().Node(w.worker.Id).Description)
		d.GenericResources = map[string]int64{"gpu": gpus}
		w.ok(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: w.worker.Id, Description: d}}})
	}
	describe(3)
	ai := storetest.Service("ai", "default")
	ai.Spec.Task.Resources = &api.Resources{Generic: map[string]int64{"gpu": 2}}
	w.ok(store.Put(ai, 0))
	place := func(slot uint64) *api.Operation {
		return store.Put(storetest.Placed(storetest.Task(ai, slot), w.worker.Id), 0)
	}
	refused := func(part string, ops ...*api.Operation) {
		t.Helper()
		if r := w.apply(ops...); r.Code != string(warden.CodeNoFit) || !strings.Contains(r.Text, part) {
			t.Errorf("apply = %s [%s], want %q", r.Text, r.Code, part)
		}
	}
	refused("has 1 of 3 gpu free; the task reserves 2", place(1), place(2))
	w.ok(place(1))
	refused("has 1 of 3 gpu free", place(2))
	describe(-1)
	refused("has 0 of 0 gpu free", place(2))
	describe(4)
	w.ok(place(2))
}

// TestAffinities checks that a task is placed only on a node with the tasks that its affinities
// select. The rule is needed because the placement of those tasks may have been refused.
func TestAffinities(t *testing.T) {
	for _, affinity := range []string{"service==db", "service.labels.of==db", "container.labels.tier==db"} {
		w := newWorld(t)
		db, web := storetest.Service("db", "default"), storetest.Service("front", "default")
		db.Spec.Labels, db.Spec.Task.Labels = map[string]string{"of": "db"}, map[string]string{"tier": "db"}
		// The affinity of db matches db itself, so its task needs no other task.
		db.Spec.Placement = &api.Placement{Affinities: []string{affinity}}
		web.Spec.Placement = &api.Placement{Affinities: []string{affinity}}
		w.ok(store.Put(db, 0), store.Put(web, 0))
		place := func(s *api.Service, slot uint64) *api.Operation {
			return store.Put(storetest.Placed(storetest.Task(s, slot), w.worker.Id), 0)
		}
		refused := func(op *api.Operation) {
			t.Helper()
			if r := w.apply(op); r.Code != string(warden.CodeNoFit) || !strings.Contains(r.Text, "has no task that matches the affinity "+affinity) {
				t.Fatalf("%s: apply = %s [%s], want %s", affinity, r.Text, r.Code, warden.CodeNoFit)
			}
		}
		refused(place(web, 1))
		w.ok(place(db, 1), place(web, 1))
		w.ok(place(web, 2))
		w.ok(storetest.Report(w.s.View().TasksByService(db.Id)[0], api.TaskState_TASK_FAILED))
		refused(place(web, 3))
	}
}
