package liveness

import (
	"strings"
	"testing"
	"time"

	"warden/api"
)

// A node's silence counts only while a manager listens. Times are seconds since the leader began.
func TestSilence(t *testing.T) {
	const never = 1000
	for _, c := range []struct {
		name        string
		node, at    string // the node, and the manager that has its session; "": none
		silent      string // managers
		from, until int    // they report at both, and not in between
		every       int    // or only so often
		down        int
	}{
		{name: "a node fails", node: "n", at: "other", down: 32},
		{name: "a node fails while another manager is lost", node: "n", at: "self", silent: "other", from: 20, until: never, down: 32},
		{name: "its manager hangs", node: "n", at: "other", silent: "other", from: 20, until: never, down: 52},
		{name: "its manager hangs and returns in time", node: "n", at: "other", silent: "other", from: 20, until: 35, down: 52},
		{name: "its manager hangs and returns late", node: "n", at: "other", silent: "other", from: 20, until: 100, down: 52},
		{name: "its manager hangs after the node has failed", node: "n", at: "other", silent: "other", from: 31, until: 40, down: 32},
		{name: "the leader stalls", node: "n", at: "self", silent: "self", from: 20, until: 300, down: 311},
		{name: "the leader's own node is slow", node: "self", at: "self", down: 140},
		{name: "the leader's own node starts slowly", node: "self", down: 120},
		{name: "a new leader misses a node", node: "n", down: 12},
		{name: "a new leader stalls", node: "n", silent: "self", from: 1, until: 61, down: 71},
		{name: "a new leader misses a node and the old leader", node: "n", silent: "other", until: never, down: 32},
		{name: "a new leader misses the old leader's own node", node: "other", silent: "other", until: never, down: 12},
		{name: "a new leader misses the old leader and a follower's node", node: "third", silent: "other", until: never, down: 32},
		{name: "a new leader has slow followers", node: "n", silent: "other third", every: 4, down: 32},
		{name: "its manager is slow", node: "n", at: "other", silent: "other", every: 10, down: 52},
		{name: "all managers stall", node: "n", at: "other", silent: "self other third", from: 20, until: 80, down: 111},
		{name: "a manager fails with its own session", node: "other", at: "other", silent: "other", from: 20, until: never, down: 32},
	} {
		t.Run(c.name, func(t *testing.T) {
			start := time.Now()
			second := func(n int) time.Time { return start.Add(time.Duration(n) * time.Second) }
			table := newTable()
			table.self = "self"
			table.Begin(start, "self", "other", "third")
			for n := 1; n < 400; n++ {
				check := func() {
					if got := table.at(c.node, second(n)); (got == api.Liveness_LIVENESS_DOWN) != (n >= c.down) {
						t.Fatalf("at(%s, %d s) = %v, want down from %d s on", c.node, n, got, c.down)
					}
				}
				check()
				for _, manager := range []string{"self", "other", "third"} {
					if strings.Contains(c.silent, manager) && (n > c.from && n < c.until || c.every > 0 && n%c.every != 0) {
						continue
					}
					req := &api.ReportRequest{TimeNs: second(n).UnixNano()}
					if manager == c.at { // the node answers for 20 s
						req.Claims = []*api.SessionClaim{{NodeId: c.node, SessionId: "s", SeenNs: second(min(n, 20)).UnixNano()}}
					}
					table.Take(manager, req, second(n))
				}
				check()
			}
		})
	}
}

// TestOldLeaderReturns covers a leader that hangs, wakes up under a new leader, and reports a
// session whose node last answered before the hang. The node must keep the time that it had before
// that report, whether or not it has already opened a session with the new leader.
func TestOldLeaderReturns(t *testing.T) {
	for hasMoved, down := range map[bool]int{false: 32, true: 25} {
		start := time.Now()
		second := func(n int) time.Time { return start.Add(time.Duration(n) * time.Second) }
		table := newTable()
		table.self = "self"
		table.Begin(start, "self", "other")
		for n := 1; n < 40; n++ {
			own := &api.ReportRequest{TimeNs: second(n).UnixNano()}
			if hasMoved && n == 13 {
				own.Claims = []*api.SessionClaim{{NodeId: "n", SessionId: "new", SeenNs: own.TimeNs}}
			}
			table.Take("self", own, second(n))
			if n >= 13 {
				old := []*api.SessionClaim{{NodeId: "n", SessionId: "old", SeenNs: second(-1).UnixNano()}}
				table.Take("other", &api.ReportRequest{TimeNs: own.TimeNs, Claims: old}, second(n))
			}
			if got := table.at("n", second(n)); (got == api.Liveness_LIVENESS_DOWN) != (n >= down) {
				t.Errorf("moved %t: at(%d s) = %v, want down from %d s on", hasMoved, n, got, down)
				break
			}
		}
	}
}
