package liveness

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A node that keeps reconnecting to different managers with new descriptions causes only a few log
// entries. Its newest description is stored when the allowance permits, and an unchanged one costs
// nothing.
func TestDescriptionsCostTheLogLittle(t *testing.T) {
	worker := &api.Node{Id: warden.NewID(), Hostname: "worker", Role: api.Role_ROLE_WORKER, DesiredRole: api.Role_ROLE_WORKER, Zone: warden.DefaultZone}
	s := storetest.New(t, store.Wrap(&api.Cluster{Id: warden.NewID(), ApplyVersion: warden.ApplyVersion}), store.Wrap(worker))
	held := 0
	l := NewLeader(LeaderConfig{
		NodeID: "m0", Store: s, Clocks: newClocks("m0"), Origins: func(map[string]string) {}, Reported: func() {}, Logger: slog.New(slog.DiscardHandler),
		Refused: func(err error) {
			if warden.CodeOf(err) == warden.CodeLimited {
				held++
			}
		},
	})
	says := func(session int, label string) *api.ReportRequest {
		now := time.Now().UnixNano()
		return &api.ReportRequest{ApplyVersion: warden.ApplyVersion, TimeNs: now, LockState: "unlocked", Claims: []*api.SessionClaim{{NodeId: worker.Id, SessionId: fmt.Sprint(session), SeenNs: now, Ip: "127.0.0.1",
			Description: &api.NodeDescription{Hostname: "worker", EngineLabels: map[string]string{"l": label}}}}}
	}
	report := func(from string, req *api.ReportRequest) {
		t.Helper()
		if _, err := l.Report(t.Context(), from, req); err != nil {
			t.Fatal(err)
		}
	}
	stored := func() string { return s.View().Node(worker.Id).GetDescription().GetEngineLabels()["l"] }

	for range 2 * describeBurst { // what is not proposed costs nothing
		if _, err := l.Report(t.Context(), "m1", says(0, strings.Repeat("x", warden.CommandBytes))); warden.CodeOf(err) != warden.CodeTooLarge {
			t.Fatalf("more than a command has room for = %v", err)
		}
	}
	const sessions = 100
	before := s.CommitIndex()
	for i := range sessions {
		for range 2 { // it is reported until the record shows it
			report([]string{"m1", "m2"}[i/10%2], says(i, fmt.Sprint("is ", i)))
		}
		if want := fmt.Sprint("is ", min(i, describeBurst-1)); stored() != want {
			t.Fatalf("after session %d the record says %q, want %q", i, stored(), want)
		}
	}
	// an entry, a nudge of the followers, and what else the cluster does
	if n := s.CommitIndex() - before; n > 3*describeBurst {
		t.Errorf("%d sessions made %d entries in the log", sessions, n)
	}
	if held != sessions-describeBurst {
		t.Errorf("%d sessions count as held back, want %d", held, sessions-describeBurst)
	}

	l.described.Refund(worker.Id) // as if the time were over
	report("m1", says(0, "is 0")) // a session that lost its claim says so no more
	report("m2", says(sessions-1, "is last"))
	if stored() != "is last" {
		t.Errorf("the record says %q, want the newest", stored())
	}
	before = s.CommitIndex()
	for range sessions {
		report("m2", says(sessions-1, "is last"))
	}
	if n := s.CommitIndex() - before; n > describeBurst {
		t.Errorf("%d reports of what is stored made %d entries in the log", sessions, n)
	}
}
