package control_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

func TestHabitsNeedTheirRules(t *testing.T) {
	var thousand []*api.PortConfig
	for i := range uint32(1000) {
		thousand = append(thousand, storetest.Port(10000+i, 10000+i))
	}
	w, old := newWorld(t, linked("w1", 2)), newWorldOf(t, warden.HabitsVersion-1)
	refused := func(what string, err error) {
		t.Helper()
		wantError(t, what+" beside older managers", err, warden.CodeUnsupported, "older managers")
	}
	for what, r := range map[string]*api.CreateServiceRequest{
		"a thousand ports": connected(nil, thousand...),
		"spread=node.id":   spec(func(s *api.ServiceSpec) { s.Name, s.Placement = "spread", &api.Placement{Spreads: []string{"node.id"}} }),
	} {
		_, err := call(t.Context(), old.Server, "CreateService", r)
		refused(what, err)
		do[*api.ChangeReply](t, w.Server, "CreateService", r)
	}
	r := &api.CreateNetworkRequest{Name: "front", Attachable: true}
	_, err := call(t.Context(), old.Server, "CreateNetwork", r)
	refused("an attachable network", err)
	do[*api.ChangeReply](t, w.Server, "CreateNetwork", r)
	if n := w.store.View().NetworkByName("front"); !n.GetAttachable() {
		t.Errorf("CreateNetwork(attachable) stored %v", n)
	}
}
