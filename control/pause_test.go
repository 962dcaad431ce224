package control_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/store/storetest"
)

// Only an update of the service resumes a paused rollout. An update that changes nothing is enough.
func TestPausedUpdate(t *testing.T) {
	w := newWorld(t)
	do[*api.ChangeReply](t, w.Server, "CreateService", task(func(*api.TaskSpec) {}))
	service := func() *api.Service { return w.store.View().ServiceByName("new") }
	advance := func(to api.UpdateState) { storetest.Propose(t, w.store, storetest.Advance(service(), to)) }
	update := func() *api.ChangeReply {
		return do[*api.ChangeReply](t, w.Server, "UpdateService", &api.UpdateServiceRequest{Reference: "new", Version: service().Meta.Version, Spec: service().Spec})
	}
	unwell := func() string {
		return strings.Join(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Unwell, "\n")
	}
	advance(api.UpdateState_UPDATE_COMPLETED)
	if r := update(); r.Version != 1 || strings.Contains(unwell(), "paused") {
		t.Errorf("an update that changes nothing = %v, unwell: %s", r, unwell())
	}
	spec := api.Clone(service().Spec)
	spec.Task.Env = []string{"A=B"}
	do[*api.ChangeReply](t, w.Server, "UpdateService", &api.UpdateServiceRequest{Reference: "new", Version: 1, Spec: spec})
	next, stop, _ := watch(t, w)
	defer stop()
	advance(api.UpdateState_UPDATE_PAUSED)
	if e := next(); e.Detail != "replicas: 1, update: paused: because" || e.Index != w.store.View().Index() {
		t.Errorf("event = %v", e)
	}
	do[*api.ChangeReply](t, w.Server, "ScaleService", &api.ScaleServiceRequest{Reference: "new", Replicas: 5})
	if s := service(); s.UpdateStatus.State != api.UpdateState_UPDATE_PAUSED || len(s.Previous.Spec.Task.Env) != 0 {
		t.Errorf("after scaling: %v, previous %v", s.UpdateStatus, s.Previous)
	}
	if got := unwell(); !strings.Contains(got, "the update of new is paused: because") ||
		!strings.Contains(got, "service logs new`") || !strings.Contains(got, "service rollback new`") {
		t.Errorf("unwell: %s", got)
	}
	list := func(refs ...string) *api.Service {
		return do[*api.ListReply](t, w.Server, "List", &api.ListRequest{Kind: api.Kind_KIND_SERVICE, References: refs}).Objects[0].GetService()
	}
	if one, all := list("new"), list(); !proto.Equal(one, service()) || all.Previous != nil || all.UpdateStatus.State != api.UpdateState_UPDATE_PAUSED {
		t.Errorf("listed alone: %v, with all: %v", one, all)
	}
	if r := update(); r.Version != 4 || service().UpdateStatus.State != api.UpdateState_UPDATE_UPDATING {
		t.Errorf("going on = %v, %v", r, service().UpdateStatus)
	}
}

func TestLongRestartDelay(t *testing.T) {
	hour := task(func(s *api.TaskSpec) { s.RestartDelayNs = int64(time.Hour) })
	do[*api.ChangeReply](t, newWorld(t).Server, "CreateService", hour)
}
