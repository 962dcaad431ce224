package state_test

import (
	"bytes"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

// TestVolumes checks that a volume is recorded when its first task is placed. The volume survives
// that task and still belongs to the task's slot. It is removed only if an operator asks for that
// and no task uses it.
func TestVolumes(t *testing.T) {
	w := newWorld(t)
	db := storetest.Mount(storetest.Service("db", "default"), "data", "wal-{{.Task.Slot}}", "")
	db.Spec.Task.Mounts[0].Labels = map[string]string{"backup": "daily"}
	w.ok(store.Put(db, 0))
	run := func(s *api.Service, slot uint64) *api.Task {
		t.Helper()
		task := storetest.Task(s, slot)
		w.ok(store.Put(storetest.Placed(task, w.worker.Id), 0))
		return w.s.View().Task(task.Id)
	}
	end := func(task *api.Task) {
		w.ok(put(task, func(t *api.Task) {
			t.DesiredState, t.Status = api.TaskState_TASK_SHUTDOWN, &api.TaskStatus{State: api.TaskState_TASK_SHUTDOWN}
		}))
	}
	owner := func(want string, slot uint64) {
		t.Helper()
		if v := w.s.View().Volume(w.worker.Id, "data"); v.GetServiceName() != want || v.GetSlot() != slot {
			t.Errorf("data belongs to %s.%d, want %s.%d", v.GetServiceName(), v.GetSlot(), want, slot)
		}
	}
	first := run(db, 1)
	if v := w.s.View(); len(v.Volumes()) != 2 || v.Volume(w.worker.Id, "wal-1") == nil || v.Volume(w.worker.Id, "data").GetLabels()["backup"] != "daily" {
		t.Fatalf("a task with two volumes made %v", v.Volumes())
	}
	other := storetest.Mount(storetest.Service("other", "default"), "data")
	w.ok(store.Put(other, 0))
	second := run(other, 1)
	owner("db", 1) // the first task still uses the volume
	data := func() *api.Volume { return w.s.View().Volume(w.worker.Id, "data") }
	wrong := func(code warden.Code, part string, o ...*api.Operation) {
		t.Helper()
		if r := w.apply(o...); r.Code != string(code) || !strings.Contains(r.Text, part) {
			t.Errorf("apply = %s [%s], want %s and %q", r.Text, r.Code, code, part)
		}
	}
	goes := func(v *api.Volume) { v.Removing = true }
	wrong(warden.CodeInUse, "in use by 2 objects: ", put(data(), goes))
	end(first)
	end(second)
	third := run(other, 1)
	owner("db", 1) // db is only scaled down and may come back
	end(third)
	w.ok(remove(w.s.View().Service(db.Id)))
	fourth := run(other, 1)
	owner("other", 1)
	end(fourth)

	again, err := state.Read(bytes.NewReader(w.snapshot()))
	if err != nil || len(again.View().VolumesByNode(w.worker.Id)) != 2 {
		t.Errorf("a snapshot gives back %v, %v", again.View().Volumes(), err)
	}
	wrong(warden.CodeInvalid, "marked", remove(data()))
	wrong(warden.CodeInvalid, "cannot change", put(data(), func(v *api.Volume) { v.Labels = nil }))
	w.ok(put(data(), goes))
	wrong(warden.CodeNoFit, "is being removed", store.Put(storetest.Placed(storetest.Task(other, 1), w.worker.Id), 0))
	w.ok(remove(data()))
	run(other, 1) // creates a new volume

	made := func(change func(*api.Volume)) *api.Operation {
		v := &api.Volume{Id: state.VolumeID(w.pci.Id, "early"), NodeId: w.pci.Id, Name: "early"}
		change(v)
		return store.Put(v, 0)
	}
	w.ok(made(func(*api.Volume) {}))
	wrong(warden.CodeExists, "exists", made(func(*api.Volume) {}))
	wrong(warden.CodeInvalid, "ID", made(func(v *api.Volume) { v.Id = w0 }))
	wrong(warden.CodeNotFound, "no node", made(func(v *api.Volume) { v.NodeId, v.Id = w0, state.VolumeID(w0, "early") }))
	wrong(warden.CodeInvalid, "not the name", made(func(v *api.Volume) { v.Name, v.Id = "a/b", state.VolumeID(w.pci.Id, "a/b") }))
	wrong(warden.CodeInvalid, "cannot belong to a task", made(func(v *api.Volume) { v.Name, v.Id, v.ServiceName = "late", state.VolumeID(w.pci.Id, "late"), "db" }))

	w.moved(w.worker.Id, "pci")
	spy := storetest.Mount(storetest.Service("spy", "pci"), "data")
	w.ok(store.Put(spy, 0))
	wrong(warden.CodeWrongZone, "has data of zone default", store.Put(storetest.Placed(storetest.Task(spy, 1), w.worker.Id), 0))

	w.ok(store.Put(&api.Tombstone{Id: w.pci.Id, Role: w.pci.Role, Zone: w.pci.Zone}, 0), remove(w.s.View().Node(w.pci.Id)))
	if left := w.s.View().VolumesByNode(w.pci.Id); len(left) != 0 {
		t.Errorf("a removed node has %v", left)
	}
	w = newWorldOf(t, 3)
	wrong(warden.CodeInvalid, "", store.Put(&api.Volume{Id: state.VolumeID(w.worker.Id, "data"), NodeId: w.worker.Id, Name: "data"}, 0))
}
