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

// A command can give a volume only to a slot that mounts it in the node's zone, and only if the
// node claims the volume or its record can still get an owner.
func TestTheOwnerOfAConfirmedVolume(t *testing.T) {
	w := newWorld(t)
	w.ok(store.Put(storetest.Zone("far"), 0))
	for _, s := range []*api.Service{storetest.Service("db", "default"), storetest.Service("far", "far")} {
		w.ok(store.Put(storetest.Mount(storetest.Mount(s, "data"), "unclaimed"), 0))
	}
	d := api.Clone(w.worker.Description)
	d.Volumes = []*api.ClaimedVolume{{Name: "data"}}
	w.ok(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: w.worker.Id, Description: d}}})
	for _, c := range []struct {
		volume, service string
		slot            uint64
		ok              bool
	}{
		{"unclaimed", "db", 1, false},
		{"data", "far", 1, false},
		{"data", "web", 1, false},
		{"data", "none", 1, false},
		{"data", "", 1, false},
		{"data", "db", 0, false},
		{"data", "db", 1, true},
		{"data", "db", 2, true}, // no task has had the volume yet
		{"data", "far", 1, false},
	} {
		v := &api.Volume{Id: store.VolumeID(w.worker.Id, c.volume), NodeId: w.worker.Id, Name: c.volume}
		if old := w.s.View().Volume(w.worker.Id, c.volume); old != nil {
			v = api.Clone(old)
		}
		v.ServiceName, v.Slot = c.service, c.slot
		if r := w.apply(store.Put(v, v.GetMeta().GetVersion())); (r.Text == "") != c.ok {
			t.Errorf("giving volume %s to %s.%d = %v, want success: %v", c.volume, c.service, c.slot, r, c.ok)
		}
	}
}

// In a zone that waits, a node's report of a missing volume does not let the node create it anew.
func TestAMissingVolumeInAZoneThatWaits(t *testing.T) {
	w := newWorld(t)
	z := api.Clone(w.s.View().Zone("default"))
	z.WaitForLostVolumes = true
	w.ok(store.Put(z, z.Meta.Version))
	db := storetest.Mount(storetest.Service("db", "default"), "data")
	w.ok(store.Put(db, 0))
	first, next := storetest.Placed(storetest.Task(db, 1), w.worker.Id), storetest.Placed(storetest.Task(db, 1), w.worker.Id)
	w.ok(store.Put(first, 0))
	w.ok(storetest.Report(first, api.TaskState_TASK_RUNNING))
	w.ok(store.Put(next, 0))
	report := storetest.Report(next, api.TaskState_TASK_ACCEPTED)
	report.GetReportTask().Status.MissingVolume = "data"
	w.ok(report)
	lost, expected := w.s.View().Service(db.Id).LostVolumes, w.s.View().Task(next.Id).ExpectedVolumes
	if len(lost) != 1 || lost[0].ReplacedOn != "" || len(expected) != 1 {
		t.Errorf("the losses are %v and the task expects %v; want an open loss, and the volume still expected", lost, expected)
	}
}
