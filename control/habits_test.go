package control_test

import (
	"testing"

	"warden/api"
	"warden/store/storetest"
)

func TestHabitsAreAccepted(t *testing.T) {
	var thousand []*api.PortConfig
	for i := range uint32(1000) {
		thousand = append(thousand, storetest.Port(10000+i, 10000+i))
	}
	w := newWorld(t, linked("w1", 2))
	for _, r := range []*api.CreateServiceRequest{
		connected(nil, thousand...),
		spec(func(s *api.ServiceSpec) { s.Name, s.Placement = "spread", &api.Placement{Spreads: []string{"node.id"}} }),
	} {
		do[*api.ChangeReply](t, w.Server, "CreateService", r)
	}
	r := &api.CreateNetworkRequest{Name: "front", Attachable: true}
	do[*api.ChangeReply](t, w.Server, "CreateNetwork", r)
	if n := w.store.View().NetworkByName("front"); !n.GetAttachable() {
		t.Errorf("CreateNetwork(attachable) stored %v", n)
	}
}
