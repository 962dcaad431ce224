package state_test

import (
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A node is told to expect a volume only after a task has run with that volume. The node can report
// only an expected volume as missing. The store also refuses to place a task of a held service,
// which a scheduler with a stale view may try.
func TestMissingVolumes(t *testing.T) {
	w := newWorld(t)
	db := storetest.Mount(storetest.Service("db", "default"), "data")
	w.ok(store.Put(db, 0))
	place := func(want ...string) *api.Task {
		t.Helper()
		task := storetest.Placed(storetest.Task(db, 1), w.worker.Id)
		w.ok(store.Put(task, 0))
		if got := w.s.View().Task(task.Id).ExpectedVolumes; !slices.Equal(got, want) {
			t.Fatalf("the task expects the volumes %v, want %v", got, want)
		}
		return task
	}
	missing := func(task *api.Task, name string) []*api.LostVolume {
		op := storetest.Report(task, api.TaskState_TASK_ACCEPTED)
		op.GetReportTask().Status.MissingVolume = name
		w.ok(op)
		return w.s.View().Service(db.Id).LostVolumes
	}
	if lost := missing(place(), "data"); len(lost) > 0 {
		t.Errorf("a volume that no task has run with is lost: %v", lost)
	}
	w.ok(storetest.Report(place(), api.TaskState_TASK_RUNNING))
	task := place("data")
	if lost := missing(task, "other"); len(lost) > 0 {
		t.Errorf("a volume that the task does not mount is lost: %v", lost)
	}
	if lost := missing(task, "data"); len(lost) != 1 || !lost[0].Empty || len(w.s.View().Task(task.Id).ExpectedVolumes) > 0 {
		t.Errorf("after the report, the losses are %v and the task is %v; want one loss and no expected volume", lost, w.s.View().Task(task.Id))
	}

	held := storetest.Mount(storetest.Service("held", "default"), "new")
	held.VolumesHeld = true
	w.ok(store.Put(held, 0))
	if r := w.apply(store.Put(storetest.Placed(storetest.Task(held, 1), w.worker.Id), 0)); !strings.Contains(r.Text, "waits for an operator") {
		t.Errorf("placing a task of a held service = %v, want a refusal", r)
	}
}
