package membership

import (
	"log/slog"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/liveness"
	"warden/store"
	"warden/store/storetest"
)

// upgradedReports has a fresh report of today's version from one manager, and none from any other.
type upgradedReports struct {
	Reports
	id string
}

func (r upgradedReports) Reported(id string) (liveness.Report, bool) {
	return liveness.Report{At: time.Now(), ApplyVersion: warden.ApplyVersion}, id == r.id
}

// The demoted manager may be old, so it must leave raft before the raise. The end of its demotion
// is a change, so the raise must come before that.
func TestTheRaiseComesInTheMiddleOfADemotion(t *testing.T) {
	const manager, worker, old = api.Role_ROLE_MANAGER, api.Role_ROLE_WORKER, warden.OldestVersion - 1
	cluster := storetest.Cluster(warden.NewID())
	token := storetest.Token(manager)
	self, demoted := storetest.Node("m1", token), storetest.Node("m2", token)
	cluster.ApplyVersion, demoted.DesiredRole, demoted.WasManager = old, worker, true
	s := storetest.Configured(t, store.Config{ClusterID: cluster.Id, NodeID: self.Id, PausesBelowOldest: true},
		store.Wrap(cluster), store.Wrap(storetest.Zone(warden.DefaultZone)), store.Wrap(self), store.Wrap(demoted))
	if err := s.AddNonvoter(t.Context(), demoted.Id); err != nil {
		t.Fatal(err)
	}
	var versionAtRemoval uint32
	m := New(Config{NodeID: self.Id, Store: s, Reports: upgradedReports{id: self.Id}, Logger: slog.New(slog.DiscardHandler),
		Removed: func() { versionAtRemoval = s.View().ApplyVersion() }})
	if err := m.follow(t.Context()); err != nil {
		t.Fatal(err)
	}
	if versionAtRemoval != old {
		t.Errorf("the demoted manager left raft at apply version %d, want %d", versionAtRemoval, old)
	}
	if v := s.View(); v.ApplyVersion() != warden.ApplyVersion || v.Node(demoted.Id).Role != worker {
		t.Errorf("the cluster has apply version %d and the node %v, want today's version and a worker", v.ApplyVersion(), v.Node(demoted.Id))
	}
}
