package control_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// A rollback that is called again with its request ID has its effect once. Without a version that
// worked it is refused.
func TestRollBackService(t *testing.T) {
	web := storetest.Service("web", "default")
	w := newWorld(t, web)
	_, err := call(t.Context(), w.Server, "RollBackService", &api.ReferenceRequest{Reference: "web"})
	wantError(t, "a first rollback", err, warden.CodeNotFound)
	storetest.Propose(t, w.store, storetest.Advance(w.store.View().Service(web.Id), api.UpdateState_UPDATE_COMPLETED))
	now := w.store.View().Service(web.Id)
	next := api.Clone(now.Spec)
	next.Task.Env = []string{"A=B"}
	do[*api.ChangeReply](t, w.Server, "UpdateService", &api.UpdateServiceRequest{Reference: "web", Version: now.Meta.Version, Spec: next})
	ctx := withRequest(t.Context(), "again")
	for range 2 {
		if _, err := call(ctx, w.Server, "RollBackService", &api.ReferenceRequest{Reference: "web"}); err != nil {
			t.Fatal(err)
		}
		if s := w.store.View().Service(web.Id); len(s.Spec.Task.Env) != 0 || s.Meta.Version != 3 {
			t.Fatalf("rolled back to %v", s)
		}
	}
}

// Only a service whose tasks may move is rebalanced, and only while none of them are replaced
// already.
func TestRebalanceService(t *testing.T) {
	w := newWorld(t)
	do[*api.ChangeReply](t, w.Server, "CreateService", spec(func(s *api.ServiceSpec) { s.Name = "web" }))
	now := func() *api.Service { return w.store.View().ServiceByName("web") }
	rebalance := func(name string) error {
		_, err := call(t.Context(), w.Server, "RebalanceService", &api.ReferenceRequest{Reference: name})
		return err
	}
	wantError(t, "during an update", rebalance("web"), warden.CodeInUse, "already being replaced")
	storetest.Propose(t, w.store, storetest.Advance(now(), api.UpdateState_UPDATE_PAUSED))
	wantError(t, "with a paused update", rebalance("web"), warden.CodeInUse, "its update is paused")
	do[*api.ChangeReply](t, w.Server, "UpdateService", &api.UpdateServiceRequest{Reference: "web", Version: now().Meta.Version, Spec: now().Spec})
	storetest.Propose(t, w.store, storetest.Advance(now(), api.UpdateState_UPDATE_COMPLETED))
	for range 2 { // the second time it begins anew
		if err := rebalance("web"); err != nil {
			t.Fatal(err)
		}
		if st := now().UpdateStatus; !st.Rebalances || st.State != api.UpdateState_UPDATE_UPDATING {
			t.Errorf("status = %v", st)
		}
	}
	do[*api.ChangeReply](t, w.Server, "CreateService", spec(func(s *api.ServiceSpec) { s.Name, s.Mode, s.Replicas = "agent", api.ServiceMode_SERVICE_MODE_GLOBAL, 0 }))
	wantError(t, "of a global service", rebalance("agent"), warden.CodeInvalid, "every eligible node")
	do[*api.ChangeReply](t, w.Server, "CreateService", spec(func(s *api.ServiceSpec) {
		s.Name, s.Task.Mounts = "db", []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/data"}}
	}))
	wantError(t, "of a service with volumes", rebalance("db"), warden.CodeInvalid, "its tasks use volumes")
}

// An update policy is refused if it contradicts itself.
func TestUpdatePolicies(t *testing.T) {
	first := &api.UpdatePolicy{Parallelism: 1, Order: api.UpdateOrder_UPDATE_ORDER_START_FIRST}
	for _, c := range []struct {
		change func(*api.ServiceSpec)
		code   warden.Code
		text   string
	}{
		{func(s *api.ServiceSpec) { s.Update, s.Rollback = first, first }, "", ""},
		{func(s *api.ServiceSpec) { s.Update = &api.UpdatePolicy{Parallelism: 2} }, "", ""},
		{func(s *api.ServiceSpec) {
			s.Update = first
			s.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/data"}}
		}, warden.CodeInvalid, "the old task must stop"},
		{func(s *api.ServiceSpec) { s.Mode, s.Replicas = api.ServiceMode_SERVICE_MODE_GLOBAL, 0 }, "", ""},
		{func(s *api.ServiceSpec) { s.Mode, s.Replicas = api.ServiceMode_SERVICE_MODE_GLOBAL, 2 }, warden.CodeInvalid, "no number of replicas"},
		{func(s *api.ServiceSpec) { s.MaxConcurrent = 2 }, warden.CodeInvalid, "only a replicated-job"},
		{func(s *api.ServiceSpec) { s.Mode, s.Task.Restart = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, 0 }, "", ""},
		{func(s *api.ServiceSpec) {
			s.Mode, s.Task.Restart = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, api.RestartCondition_RESTART_ANY
		}, warden.CodeInvalid, "the tasks of a job end"},
		{func(s *api.ServiceSpec) { s.Mode = 9 }, warden.CodeInvalid, "the mode is none of"},
		{func(s *api.ServiceSpec) { s.Update = &api.UpdatePolicy{MaxFailureRatio: 1.1} }, warden.CodeInvalid, "from 0 to 1"},
		{func(s *api.ServiceSpec) { s.Update = &api.UpdatePolicy{FailureAction: 9} }, warden.CodeInvalid, "failure action"},
		{func(s *api.ServiceSpec) {
			s.Rollback = &api.UpdatePolicy{FailureAction: api.FailureAction_FAILURE_ACTION_ROLLBACK}
		}, warden.CodeInvalid, "cannot be rolled back"},
	} {
		_, err := call(t.Context(), newWorld(t).Server, "CreateService", spec(c.change))
		if got := warden.CodeOf(err); got != c.code || err != nil && !strings.Contains(err.Error(), c.text) {
			t.Errorf("create = %v, want [%s] %s", err, c.code, c.text)
		}
	}
}

// The mode of a service decides whether it can be scaled, and never changes.
func TestModeStays(t *testing.T) {
	w := newWorld(t)
	do[*api.ChangeReply](t, w.Server, "CreateService", spec(func(s *api.ServiceSpec) { s.Name, s.Mode, s.Replicas = "agent", api.ServiceMode_SERVICE_MODE_GLOBAL, 0 }))
	_, err := call(t.Context(), w.Server, "ScaleService", &api.ScaleServiceRequest{Reference: "agent", Replicas: 3})
	wantError(t, "scaling a global service", err, warden.CodeInvalid, "one task on each node")
	now := w.store.View().ServiceByName("agent")
	next := api.Clone(now.Spec)
	next.Mode = api.ServiceMode_SERVICE_MODE_REPLICATED
	_, err = call(t.Context(), w.Server, "UpdateService", &api.UpdateServiceRequest{Reference: "agent", Version: now.Meta.Version, Spec: next})
	wantError(t, "changing the mode", err, warden.CodeInvalid, "mode of a service never changes")
}
