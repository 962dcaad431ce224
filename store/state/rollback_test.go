package state_test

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

// TestRollBack checks that a rollback restores the last working spec as a new version of the
// service, and keeps the number of replicas. Only a spec that worked can be the target of a
// rollback.
func TestRollBack(t *testing.T) {
	w := newWorld(t)
	service := func() *api.Service { return w.s.View().Service(w.web.Id) }
	refused := func(want string) {
		t.Helper()
		if r := w.apply(rollBack(service())); r.Code != string(warden.CodeNotFound) || !strings.Contains(r.Text, want) {
			t.Fatalf("rolling back = %v, want %s", r, want)
		}
	}
	refused("no earlier version that is known to have worked")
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
	// ignored, because a rollback cannot end in this state
	w.ok(storetest.Advance(service(), completed))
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

// TestRollBackOfARotation checks that a rollback pins a rotated secret to the version that worked.
// If that version was removed, the rollback must fail and say why.
func TestRollBackOfARotation(t *testing.T) {
	w := newWorld(t)
	s := storetest.Service("user", "default", follows(w.open))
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
