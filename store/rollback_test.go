package store_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func rollBack(s *api.Service) *api.Operation {
	return &api.Operation{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: s.GetId(), Expect: s.GetMeta().GetVersion(), Message: "it failed"}}}
}

// A rollback brings back what worked, as a new version of the service with as many tasks as before. What failed is nothing to go back to, what worked is.
func TestRollBack(t *testing.T) {
	w := newWorld(t)
	service := func() *api.Service { return w.s.View().Service(w.web.Id) }
	refused := func(want string) {
		t.Helper()
		if r := w.apply(rollBack(service())); r.Code != string(warden.CodeNotFound) || !strings.Contains(r.Text, want) {
			t.Fatalf("rolling back = %v, want %s", r, want)
		}
	}
	refused("no earlier version of it is known that worked")
	w.ok(storetest.Advance(service(), completed))
	first := service()
	w.ok(put(first, func(s *api.Service) { s.Spec.Task.Image, s.Spec.Replicas = "bad", 9 }))
	w.ok(rollBack(service()))
	want := api.Clone(first.Spec)
	want.Replicas = 9
	if s := service(); !proto.Equal(s.Spec, want) || s.SpecVersion != 3 || s.Meta.Version != 3 || s.UpdateStatus.State != api.UpdateState_UPDATE_ROLLING_BACK || s.UpdateStatus.Message != "it failed" || s.Previous != nil {
		t.Fatalf("rolled back to %v", s)
	}
	refused("no earlier version")
	w.ok(storetest.Advance(service(), completed)) // not an end of a rollback
	w.ok(storetest.Advance(service(), api.UpdateState_UPDATE_ROLLED_BACK))
	if st := service().UpdateStatus; st.State != api.UpdateState_UPDATE_ROLLED_BACK || st.EndedNs != w.now || st.Message != "it failed" {
		t.Fatalf("status = %v", st)
	}
	w.ok(put(service(), func(s *api.Service) { s.Spec.Task.Image = "good" }))
	w.ok(storetest.Advance(service(), completed))
	w.ok(rollBack(service()))
	w.ok(storetest.Advance(service(), api.UpdateState_UPDATE_ROLLED_BACK))
	w.ok(rollBack(service()))
	if s := service(); s.Spec.Task.Image != "good" {
		t.Errorf("two rollbacks of what worked lead to %v", s.Spec)
	}
	if r := w.apply(rollBack(first)); r.Code != string(warden.CodeNotFound) && r.Code != string(warden.CodeConflict) {
		t.Errorf("rolling back a version that is gone = %v", r)
	}
}

// A secret that was rotated since stays at the version that worked. Where that is gone, the rollback says so.
func TestRollBackOfARotation(t *testing.T) {
	w := newWorld(t)
	s := storetest.Service("follower", "default", follows(w.open))
	w.ok(store.Put(s, 0))
	service := func() *api.Service { return w.s.View().Service(s.Id) }
	w.ok(storetest.Advance(service(), completed))
	w.rotate(w.open, storetest.SecretVersion(w.open, 3))
	w.ok(rollBack(service()))
	if r := service().Spec.Task.Secrets[0]; r.Version != 2 {
		t.Fatalf("the service has %v, want version 2", r)
	}
	w.ok(storetest.Advance(service(), api.UpdateState_UPDATE_ROLLED_BACK))
	w.ok(put(service(), func(s *api.Service) { s.Spec.Task.Secrets = nil }))
	w.ok(store.Delete(w.s.View().SecretVersion(w.open.Id, 2)))
	if r := w.apply(rollBack(service())); r.Code != string(warden.CodeNotFound) || !strings.Contains(r.Text, `version 2 of "open", which was removed`) {
		t.Errorf("rolling back to a secret that is gone = %v", r)
	}
}
