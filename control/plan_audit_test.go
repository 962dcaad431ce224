package control

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A real call tells that a hidden service has a name, and the audit log records the attempt. A plan
// must not be a way to learn that without a record.
func TestAPlanThatProbesIsAudited(t *testing.T) {
	alice := &api.Operator{Id: "alice", Name: "alice", Grants: []*api.Grant{{Role: "deployer", Zones: []string{"prod"}}},
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: time.Now().Add(time.Hour).UnixNano()}}}
	cluster := storetest.Cluster(warden.NewID())
	cluster.ApplyVersion = warden.ApplyVersion
	st := storetest.New(t, store.Wrap(cluster), store.Wrap(storetest.Zone("prod")), store.Wrap(storetest.Zone("pci")), store.Wrap(storetest.Service("far", "pci")), store.Wrap(alice))
	s := New(Config{Store: st, Logger: slog.New(slog.DiscardHandler)})
	r := &api.CheckPlanRequest{}
	for _, place := range [][2]string{{"far", "prod"}, {"near", "prod"}, {"abroad", "pci"}} {
		r.Steps = append(r.Steps, &api.PlanStep{Of: &api.PlanStep_CreateService{CreateService: &api.CreateServiceRequest{Spec: storetest.Service(place[0], place[1]).Spec}}})
	}
	if _, err := s.As(operatorNamed("alice")).CheckPlan(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	cmd, _ := s.notes.next(time.Now(), store.System("audit", ""))
	var notes []string
	for _, op := range cmd.GetOperations() {
		notes = append(notes, op.GetNote().Action+" "+op.GetNote().Objects[0].Name+" "+op.GetNote().Code)
	}
	if got, want := strings.Join(notes, ", "), "check plan far exists, check plan abroad denied"; got != want {
		t.Errorf("the notes are %q, want %q", got, want)
	}
}
