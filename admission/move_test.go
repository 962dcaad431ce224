package admission_test

import (
	"context"
	"log/slog"
	"testing"

	"warden"
	"warden/admission"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// A node's confirmation of a move counts only for the version of its record that it has confirmed.
func TestMoveCountsForOneRecord(t *testing.T) {
	node := &api.Node{Id: warden.NewID(), Hostname: "n", Role: api.Role_ROLE_WORKER, DesiredRole: api.Role_ROLE_WORKER, Zone: "default", LeafZone: "default", NextZone: "pci",
		KeyHash: storetest.Hash(), Availability: api.Availability_AVAILABILITY_ACTIVE}
	s := storetest.New(t, store.Wrap(node), store.Wrap(storetest.Zone("default")), store.Wrap(storetest.Zone("pci")),
		store.Wrap(&api.Cluster{Id: warden.NewID(), ApplyVersion: warden.ApplyVersion}))
	r := admission.New(admission.Config{NodeID: warden.NewID(), Store: s, Propose: s.Propose, CatchUp: func(context.Context) error { return nil }, Logger: slog.New(slog.DiscardHandler)})
	asked := s.View().Node(node.Id)
	back := api.Clone(asked)
	back.NextZone = "default"
	storetest.Propose(t, s, store.Put(back, asked.Meta.Version))
	again := api.Clone(s.View().Node(node.Id))
	again.NextZone = "pci"
	storetest.Propose(t, s, store.Put(again, again.Meta.Version))
	if err := r.Move(t.Context(), asked); warden.CodeOf(err) != warden.CodeConflict || s.View().Node(node.Id).Zone != "default" {
		t.Errorf("Move with an old record = %v, and the node is in zone %s, want %s and default", err, s.View().Node(node.Id).Zone, warden.CodeConflict)
	}
	if err := r.Move(t.Context(), s.View().Node(node.Id)); err != nil || s.View().Node(node.Id).Zone != "pci" {
		t.Errorf("Move = %v, and the node is in zone %s, want pci", err, s.View().Node(node.Id).Zone)
	}
}
