package state_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

const (
	updating  = api.UpdateState_UPDATE_UPDATING
	suspended = api.UpdateState_UPDATE_PAUSED
	completed = api.UpdateState_UPDATE_COMPLETED
)

// TestUpdateStatus checks that only the rules set the update status and the previous spec of a
// service, whatever a proposer writes into those fields.
func TestUpdateStatus(t *testing.T) {
	w := newWorld(t)
	service := func() *api.Service { return w.s.View().Service(w.web.Id) }
	want := func(state api.UpdateState, previous uint64) {
		t.Helper()
		s := service()
		if s.UpdateStatus.GetState() != state || s.GetPrevious().GetSpecVersion() != previous {
			t.Fatalf("%v, previous %v; want %v, version %d", s.UpdateStatus, s.Previous, state, previous)
		}
	}
	change := func(f func(s *api.Service)) { t.Helper(); w.ok(put(service(), f)) }
	image := func(s *api.Service) { s.Spec.Task.Image += "x" }
	want(updating, 0)
	change(image)
	want(updating, 0) // the first spec was never seen to work
	w.ok(storetest.Advance(w.web, completed))
	want(updating, 0) // the report was about an earlier update
	version := service().Meta.Version
	w.ok(storetest.Advance(service(), completed))
	want(completed, 0)
	if got := service(); got.Meta.Version != version || got.UpdateStatus.EndedNs != w.now || !got.UpdateStatus.Steady {
		t.Errorf("completed: %v", got)
	}
	change(func(s *api.Service) { s.Spec.Replicas, s.UpdateStatus, s.Previous = 7, nil, nil })
	want(completed, 0)
	change(image)
	want(updating, 2)
	w.ok(storetest.Advance(service(), suspended))
	want(suspended, 2)
	w.ok(storetest.Advance(service(), completed)) // ignored, because the update is already paused
	change(func(s *api.Service) { s.Spec.Replicas, s.Previous = 8, nil })
	want(suspended, 2)
	change(func(s *api.Service) { s.UpdateStatus = nil }) // resumes the update
	want(updating, 2)
	w.ok(storetest.Advance(service(), suspended))
	change(image)
	want(updating, 2)
	w.ok(storetest.Advance(service(), completed))
	change(image)
	want(updating, 4)
}

// TestRotationIsAnUpdate checks that a new version of a secret starts an update of the services
// that follow the secret. The previous spec records the secret versions that they used, but does
// not prevent the removal of those versions.
func TestRotationIsAnUpdate(t *testing.T) {
	w := newWorld(t)
	user := storetest.Service("user", "default", storetest.Reference(w.open), follows(w.open))
	user.Spec.Task.Secrets[1].Target = "other"
	w.ok(store.Put(user, 0))
	for _, s := range []*api.Service{user, w.web} {
		w.ok(storetest.Advance(w.s.View().Service(s.Id), completed))
	}
	w.rotate(w.open, storetest.SecretVersion(w.open, 3))
	s := w.s.View().Service(user.Id)
	if s.UpdateStatus.State != updating || s.Meta.Version != 1 || !slices.Equal(s.Previous.GetSecretVersions(), []uint64{1, 2}) || s.Previous.SpecVersion != 1 {
		t.Errorf("the service that uses the current version: %v, previous %v", s.UpdateStatus, s.Previous)
	}
	if s := w.s.View().Service(w.web.Id); s.UpdateStatus.State != completed || s.Previous != nil {
		t.Errorf("what pins a version: %v, previous %v", s.UpdateStatus, s.Previous)
	}
	w.ok(store.Delete(w.s.View().SecretVersion(w.open.Id, 2)))
}

// TestRunningSince checks that a task keeps the time at which it began to run, even if it began
// under rules that did not record this time.
func TestRunningSince(t *testing.T) {
	w := newWorldOf(t, 1)
	w.ok(storetest.Report(w.running, api.TaskState_TASK_RUNNING))
	since := w.now
	task := func() *api.Task { return w.s.View().Task(w.running.Id) }
	if task().RunningNs != 0 {
		t.Fatalf("under version 1: %v", task())
	}
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = 2 }))
	w.ok(put(task(), func(t *api.Task) { t.DesiredState, t.RunningNs = api.TaskState_TASK_SHUTDOWN, 7 }))
	w.ok(storetest.Report(w.running, api.TaskState_TASK_SHUTDOWN))
	if task().RunningNs != since {
		t.Errorf("running since %d, want %d", task().RunningNs, since)
	}
	next := storetest.Placed(w.webTask, w.worker.Id)
	w.ok(store.Put(next, 1))
	w.ok(storetest.Report(next, api.TaskState_TASK_RUNNING))
	if got := w.s.View().Task(next.Id).RunningNs; got != w.now {
		t.Errorf("running since %d, want %d", got, w.now)
	}
}

// TestUpdatesOfVersion1 checks that under apply version 1, commands have the same results and
// effects as on managers of the first release.
func TestUpdatesOfVersion1(t *testing.T) {
	w := newWorldOf(t, 1)
	before := w.s.View().Service(w.web.Id)
	if r := w.apply(storetest.Advance(before, completed)); r.Code != string(warden.CodeInvalid) || r.Text != "applying a command: an operation has an unknown kind" {
		t.Errorf("an operation of version 2 = %v", r)
	}
	w.ok(put(before, func(s *api.Service) { s.Spec.Task.Image = "other" }))
	w.rotate(w.open, storetest.SecretVersion(w.open, 3))
	if s := w.s.View().Service(w.web.Id); s.UpdateStatus != nil || s.Previous != nil {
		t.Errorf("%v has fields of version 2", s)
	}
	hour := func(s *api.Service) { s.Spec.Task.RestartDelayNs = int64(time.Hour) }
	if r := w.apply(put(w.s.View().Service(w.web.Id), hour)); r.Code != string(warden.CodeInvalid) {
		t.Errorf("a delay of an hour = %v", r)
	}
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = 2 }))
	old := w.s.View().Service(w.web.Id)
	w.ok(put(old, hour))
	// A service without an update status is assumed to work.
	if s := w.s.View().Service(w.web.Id); !proto.Equal(s.Previous.GetSpec(), old.Spec) {
		t.Errorf("previous = %v, want %v", s.Previous, old.Spec)
	}
}
