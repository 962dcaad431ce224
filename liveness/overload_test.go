package liveness

import (
	"fmt"
	"testing"
	"time"

	"warden/api"
)

// TestOverloadExcusesSilence has one node answer for the last time at second 20, while others
// answer only every 9 s. The managers report in time.
func TestOverloadExcusesSilence(t *testing.T) {
	for _, c := range []struct {
		name              string
		slow, from, until int
		down              int
	}{
		{"a few nodes are slow", lateNodes - 1, 18, 1000, 32},
		{"many are slow for a while", lateNodes, 18, 90, 107},
		{"many stay slow", lateNodes, 18, 1000, 320},
		{"many become slow after the verdict", lateNodes, 36, 1000, 32},
	} {
		t.Run(c.name, func(t *testing.T) {
			start, table := time.Now(), newTable()
			second := func(n int) time.Time { return start.Add(time.Duration(n) * time.Second) }
			table.self = "self"
			table.Begin(start, "self")
			for n := 1; n < 400; n++ {
				req := &api.ReportRequest{TimeNs: second(n).UnixNano()}
				req.Claims = append(req.Claims, &api.SessionClaim{NodeId: "n", SessionId: "s", SeenNs: second(min(n, 20)).UnixNano()})
				seen := n
				if n > c.from && n < c.until {
					seen -= n % 9
				}
				for i := range c.slow {
					req.Claims = append(req.Claims, &api.SessionClaim{NodeId: fmt.Sprint(i), SessionId: fmt.Sprint(i), SeenNs: second(seen).UnixNano()})
				}
				table.Take("self", req, second(n))
				if got := table.at("n", second(n)); (got == api.Liveness_LIVENESS_DOWN) != (n >= c.down) {
					t.Fatalf("at(%d s) = %v, want down from %d s on", n, got, c.down)
				}
				if n == 32 && (table.excuse() != "") != (n < c.down) {
					t.Errorf("excuse() at %d s = %q, want a text only if the node is excused", n, table.excuse())
				}
			}
		})
	}
}

// TestSlowReturnIsAwaited lets nodes return to a new leader at ten a second.
func TestSlowReturnIsAwaited(t *testing.T) {
	start, table := time.Now(), newTable()
	table.self = "self"
	table.Begin(start, "self")
	for n := 1; n < 100; n++ {
		now := start.Add(time.Duration(n) * time.Second)
		req := &api.ReportRequest{TimeNs: now.UnixNano()}
		for i := range 10 * n {
			req.Claims = append(req.Claims, &api.SessionClaim{NodeId: fmt.Sprint(i), SessionId: fmt.Sprint(i), SeenNs: now.UnixNano()})
		}
		table.Take("self", req, now)
		if got := table.at("last", now); got != api.Liveness_LIVENESS_UNKNOWN {
			t.Fatalf("at(%d s) = %v, want unknown while others keep returning", n, got)
		}
	}
}
