package liveness

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// A new leader takes no node for down while 200 nodes return each second. A node that only opens
// further sessions gains the missing nodes no time.
func TestNewLeaderWaitsForACrowd(t *testing.T) {
	now, table := time.Now(), newTable()
	table.Begin(now)
	claim := func(node, session int) {
		now = now.Add(5 * time.Millisecond)
		table.Take("m", &api.ReportRequest{TimeNs: 1, Claims: []*api.SessionClaim{{NodeId: fmt.Sprint(node), SessionId: fmt.Sprint(session), SeenNs: 1}}}, now)
	}
	for i := range warden.NodesMax {
		if claim(i, i); table.at("missing", now) == api.Liveness_LIVENESS_DOWN {
			t.Fatalf("a node is down after %d others have returned", i)
		}
	}
	// This node last answered 12.5 s ago.
	if got := table.at(fmt.Sprint(warden.NodesMax-2500), now); got != api.Liveness_LIVENESS_DOWN {
		t.Errorf("a node that returned and then failed is %v after the usual time, want down", got)
	}
	for i, end := warden.NodesMax, now.Add(warden.NodeDownAfter+movePatience+time.Second); now.Before(end); i++ {
		claim(0, i)
	}
	if got := table.at("missing", now); got != api.Liveness_LIVENESS_DOWN {
		t.Errorf("at(missing) = %v long after the last return, want down", got)
	}
}

type manySessions int

func (n manySessions) Claims() []*api.SessionClaim { return make([]*api.SessionClaim, n) }
func (manySessions) Waiting() map[string]string    { return nil }
func (manySessions) Close(string, string)          {}

// runReporter runs the reporter of 3,000 sessions, and counts the reports that list them.
func runReporter(t *testing.T) (*Reporter, *atomic.Int64) {
	lists := new(atomic.Int64)
	r := NewReporter(ReporterConfig{
		Store: storetest.New(t), Sessions: manySessions(3000), Lease: new(Lease), Alarms: new(Alarms), CaughtUp: func() {}, Logger: slog.New(slog.DiscardHandler),
		Lock: func() *api.ManagerLock { return &api.ManagerLock{} }, Origins: func() map[string]string { return nil },
		Send: func(_ context.Context, req *api.ReportRequest) (*api.ReportReply, error) {
			lists.Add(int64(min(1, len(req.Claims))))
			return &api.ReportReply{}, nil
		},
	})
	go r.Run(t.Context())
	return r, lists
}

// The leader hears of new sessions when their burst ends, but only of one burst in each period.
func TestNewSessionsAreReportedEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, lists := runReporter(t)
		for _, step := range []struct {
			what string
			wait time.Duration
			want int64
		}{
			{"during a burst", settleTime / 2, 0},
			{"later in the burst", settleTime / 2, 0},
			{"after the burst", settleTime, 1},
			{"after a second burst", settleTime, 1},
			{"after the periodic report", warden.ReportPeriod / 2, 2},
			{"after a burst in the next period", settleTime, 3},
		} {
			r.Opened()
			time.Sleep(step.wait)
			if synctest.Wait(); lists.Load() != step.want {
				t.Fatalf("%s, %d reports have listed the sessions, want %d", step.what, lists.Load(), step.want)
			}
		}
	})
}

// However often a manager catches up, it lists thousands of sessions once in each period, and
// whenever a node leaves.
func TestFewReportsListTheSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, lists := runReporter(t)
		for range 35 {
			r.Ask()
			time.Sleep(warden.ReportPeriod / 10)
			if err := r.CatchUp(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if got := lists.Load(); got != 4 {
			t.Errorf("%d reports in 3.5 periods list the sessions, want 4", got)
		}
		if err := r.Sessions(t.Context()); err != nil || lists.Load() != 5 {
			t.Errorf("Sessions() = %v after %d lists, want a fifth", err, lists.Load())
		}
	})
}

// A manager wakes from a hang. Its first report lists no sessions, and its next one a session from
// before the hang. That node must not count as down before it has had time to reconnect.
func TestSessionsAfterAReportWithoutThem(t *testing.T) {
	start, table := time.Now(), newTable()
	table.Begin(start, "m")
	now := start.Add(20 * time.Second)
	table.Take("m", &api.ReportRequest{}, now)
	table.Take("m", &api.ReportRequest{TimeNs: now.UnixNano(), Claims: []*api.SessionClaim{{NodeId: "n", SessionId: "s", SeenNs: start.UnixNano()}}}, now)
	if got := table.at("n", now); got != api.Liveness_LIVENESS_UNKNOWN {
		t.Errorf("at(n) = %v, want unknown", got)
	}
}
