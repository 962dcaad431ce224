package liveness

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestLeasesCountFromTheRenewalOrTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable()
		want := func(when, node string, want time.Duration) {
			t.Helper()
			if got, _ := table.Leases(node); got != want {
				t.Errorf("%s, the leases of %s are unrenewed for %s, want %s", when, node, got, want)
			}
		}
		table.Begin(time.Now())
		time.Sleep(time.Minute)
		table.noteRenewals([]string{"w1"})
		time.Sleep(time.Second)
		table.Take("m", &api.ReportRequest{TimeNs: 1, Claims: []*api.SessionClaim{{NodeId: "w2", SessionId: "s", SeenNs: 1}}}, time.Now())
		want("after a renewal", "w1", time.Second)
		want("after a heartbeat", "w2", time.Minute+time.Second)

		table.Begin(time.Now())
		want("in a new term", "w1", 0)
		want("in a new term", "w2", 0)
	})
}

// A manager that is cut off from the leader still exchanges heartbeats with its nodes.
func TestManagerRenewsOnlyWhatTheLeaderHasNoted(t *testing.T) {
	var noted []string
	cut, renewals := errors.New("no leader answers"), 0
	r := NewReporter(ReporterConfig{
		Store: storetest.New(t), Sessions: manySessions(0), Lease: new(Lease), Alarms: new(Alarms), CaughtUp: func() {}, Logger: slog.New(slog.DiscardHandler),
		Lock: func() *api.ManagerLock { return &api.ManagerLock{} }, Origins: func() map[string]string { return nil },
		Leases: func() ([]string, func()) { return []string{"w1"}, func() { renewals++ } },
		Send: func(_ context.Context, req *api.ReportRequest) (*api.ReportReply, error) {
			noted = req.RenewLeases
			return &api.ReportReply{}, cut
		},
	})
	if err := r.sync(t.Context(), false); !errors.Is(err, cut) || renewals != 0 {
		t.Errorf("without a leader, sync() = %v after %d renewals, want none", err, renewals)
	}
	cut = nil
	if err := r.sync(t.Context(), false); err != nil || renewals != 1 || !slices.Equal(noted, []string{"w1"}) {
		t.Errorf("sync() = %v after %d renewals, and the leader has noted %v, want one renewal for w1", err, renewals, noted)
	}
}

func TestLeaderTakesRenewalsAndTheEndOfStrays(t *testing.T) {
	worker := func(strays api.Strays) *api.Node {
		id := warden.NewID()
		return &api.Node{Id: id, Hostname: id, Role: api.Role_ROLE_WORKER, DesiredRole: api.Role_ROLE_WORKER, Zone: warden.DefaultZone, Strays: strays}
	}
	doubted, moved := worker(api.Strays_STRAYS_ON_NODE), worker(api.Strays_STRAYS_ON_FORMER_HOST)
	s := storetest.New(t, store.Wrap(&api.Cluster{Id: warden.NewID(), ApplyVersion: warden.ApplyVersion}), store.Wrap(doubted), store.Wrap(moved))
	l := NewLeader(LeaderConfig{NodeID: "m0", Store: s, Clocks: newClocks("m0"),
		Origins: func(map[string]string) {}, Reported: func() {}, Logger: slog.New(slog.DiscardHandler)})
	l.Begin(time.Now().Add(-time.Hour))
	now := time.Now().UnixNano()
	req := &api.ReportRequest{ApplyVersion: warden.ApplyVersion, TimeNs: now, RenewLeases: []string{doubted.Id}}
	for _, n := range []*api.Node{doubted, moved} {
		req.Claims = append(req.Claims, &api.SessionClaim{NodeId: n.Id, SessionId: n.Id, SeenNs: now, NoStrays: true})
	}
	if _, err := l.Report(t.Context(), "m1", req); err != nil {
		t.Fatal(err)
	}
	if unrenewed, _ := l.Leases(doubted.Id); unrenewed >= time.Hour {
		t.Errorf("the leader has not noted the renewal")
	}
	if got := s.View().Node(doubted.Id).GetStrays(); got != api.Strays_STRAYS_NONE {
		t.Errorf("after its report, a node has %s", got)
	}
	if got := s.View().Node(moved.Id).GetStrays(); got != api.Strays_STRAYS_ON_FORMER_HOST {
		t.Errorf("a node's report has changed the doubt about its former host to %s", got)
	}
}
