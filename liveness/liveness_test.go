package liveness

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/store"
)

// says is a report of one session, last answered ago.
func says(session string, ago time.Duration) *api.ReportRequest {
	now := time.Now()
	return &api.ReportRequest{TimeNs: now.UnixNano(), LockState: "unlocked",
		Claims: []*api.SessionClaim{{NodeId: "n", SessionId: session, SeenNs: now.Add(-ago).UnixNano()}}}
}

// The newest session of a node wins; the older one is told to close, and never comes back.
func TestNewestSessionWins(t *testing.T) {
	l := newTable()
	now := time.Now()
	l.Begin(now)
	take := func(from, session string, closes ...string) {
		t.Helper()
		if got := l.Take(from, says(session, 0), now); !slices.Equal(got, closes) {
			t.Errorf("%s says %s: close %v, want %v", from, session, got, closes)
		}
	}
	take("a", "s1")
	take("a", "s1")
	take("b", "s2")
	take("a", "s1", "s1")
	take("a", "s1", "s1")
	if c, ok := l.Claim("n"); !ok || c.Manager != "b" || c.session != "s2" {
		t.Errorf("claim = %+v", c)
	}
	take("a", "s3")
	if c, _ := l.Claim("n"); c.Manager != "a" || c.session != "s3" {
		t.Errorf("claim = %+v", c)
	}
	take("b", "s2", "s2")
	l.Begin(now)
	if _, ok := l.Claim("n"); ok {
		t.Error("a claim outlived the term")
	}
}

// A node that opens one session after the other makes the leader hold few of them.
func TestSessionsThatLostAreForgotten(t *testing.T) {
	l := newTable()
	now := time.Now()
	l.Begin(now)
	for i := range 10_000 { // 50 a second, as fast as a manager reports
		now = now.Add(reportGap)
		l.Take("a", says(fmt.Sprint(i), 0), now)
	}
	if most := int((lostKept+warden.ReportPeriod)/reportGap) + 1; len(l.lost) > most {
		t.Errorf("%d sessions that lost their claim are known, want at most %d", len(l.lost), most)
	}
	// a report that was overtaken
	if closes := l.Take("b", says("9998", 0), now); !slices.Equal(closes, []string{"9998"}) {
		t.Errorf("a session that has just lost its claim: close %v", closes)
	}
}

func TestNodeIsDownWithoutASession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTable()
		start := time.Now()
		l.Begin(start)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { // like Leader.Run, without the brake
			for warden.Sleep(ctx, warden.ReportPeriod) {
				l.mu.Lock()
				l.noticeAll(time.Now())
				l.mu.Unlock()
			}
		}()
		go func() {
			for ; ctx.Err() == nil; warden.Sleep(ctx, warden.ReportPeriod) {
				l.Take("a", &api.ReportRequest{}, time.Now())
			}
		}()
		state := func(node string, want api.Liveness) {
			t.Helper()
			l.mu.Lock()
			defer l.mu.Unlock()
			if got := l.at(node, time.Now()); got != want {
				t.Errorf("after %s: %v, want %v", time.Since(start), got, want)
			}
		}
		state("n", api.Liveness_LIVENESS_UNKNOWN)
		state("other", api.Liveness_LIVENESS_UNKNOWN)
		l.Take("a", says("s", time.Second), time.Now()) // last answered a second ago
		<-l.Changed()
		state("n", api.Liveness_LIVENESS_READY)
		time.Sleep(warden.NodeDownAfter - time.Second - time.Nanosecond)
		state("n", api.Liveness_LIVENESS_READY)
		state("other", api.Liveness_LIVENESS_UNKNOWN) // the grace of a new leader
		time.Sleep(time.Nanosecond)
		state("n", api.Liveness_LIVENESS_UNKNOWN) // the leader is too new to say more
		time.Sleep(time.Second)
		state("n", api.Liveness_LIVENESS_DOWN)
		state("other", api.Liveness_LIVENESS_DOWN)
		<-l.Changed()
		l.Take("a", says("s", 0), time.Now())
		state("n", api.Liveness_LIVENESS_READY)
		time.Sleep(2 * warden.NodeDownAfter)
		state("n", api.Liveness_LIVENESS_DOWN)
	})
}

// A node that says goodbye gets nothing new from its first word on, and is down with its last,
// however new the leader or the node is.
func TestNodeThatLeavesIsDownAtOnce(t *testing.T) {
	l, now := newTable(), time.Now()
	l.Begin(now)
	joined := &api.Node{Id: "n", Meta: &api.Meta{CreatedNs: now.UnixNano()}}
	for _, c := range []struct {
		what          string
		leaving, left bool
		want          api.Liveness
	}{{"a heartbeat", false, false, api.Liveness_LIVENESS_READY}, {"its first word", true, false, api.Liveness_LIVENESS_UNKNOWN}, {"its last word", true, true, api.Liveness_LIVENESS_DOWN}} {
		r := says("s", 0)
		r.Claims[0].Leaving = c.leaving
		if c.left {
			r.Claims[0].SeenNs = 0
		}
		l.Take("a", r, now)
		if got := l.of("n", joined, now); got != c.want {
			t.Errorf("after %s: %v, want %v", c.what, got, c.want)
		}
		<-l.Changed()
	}
}

// If a report dates a node's last answer in the future, the node counts as seen now.
func TestClaimFromTheFuture(t *testing.T) {
	l := newTable()
	now := time.Now()
	l.Begin(now.Add(-time.Hour))
	l.Take("a", says("s", -time.Hour), now)
	if c, _ := l.Claim("n"); c.Seen.After(now) {
		t.Errorf("seen %s ahead", c.Seen.Sub(now))
	}
}

func TestLease(t *testing.T) {
	var l Lease
	now := time.Now()
	if l.Age(now) < warden.LeaseHold {
		t.Error("a manager that heard nothing has a lease")
	}
	l.Renew(now)
	l.Renew(now.Add(-time.Minute)) // an answer that was overtaken
	if d := l.Age(now.Add(time.Second)); d != time.Second {
		t.Errorf("age = %s", d)
	}
}

// Sessions end when the lease does: not when a report that a dead leader leaves unanswered does.
func TestSessionsEndWithTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lease Lease
		var lost atomic.Pointer[time.Time]
		lease.Begin()
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		// there is no lease yet, and nothing to close
		wg.Go(func() { lease.Watch(ctx, func() { now := time.Now(); lost.Store(&now) }) })
		synctest.Wait()
		lost.Store(nil)
		for range 2 { // it is lost, and lost again
			time.Sleep(time.Minute)
			begun := time.Now()
			lease.Renew(begun)
			time.Sleep(warden.LeaseHold)
			synctest.Wait()
			if at := lost.Swap(nil); at != nil {
				t.Fatalf("closed %s after the last word", at.Sub(begun))
			}
			time.Sleep(10 * time.Millisecond)
			synctest.Wait()
			if lost.Swap(nil) == nil {
				t.Errorf("open %s after the last word", time.Since(begun))
			}
		}
	})
}

func TestReportedIsSignalledAndForgotten(t *testing.T) {
	l := newTable()
	l.Take("a", says("s", 0), time.Now())
	r, ok := l.Reported("a")
	if !ok || r.lock.GetLockState() != "unlocked" {
		t.Fatalf("reported = %+v, %t", r, ok)
	}
	l.Take("a", &api.ReportRequest{AppliedIndex: 7, Tasks: []*api.NodeTaskReport{{}}}, time.Now())
	<-r.Next
	if r, _ := l.Reported("a"); r.Applied != 7 || r.lock.GetLockState() != "unlocked" {
		t.Errorf("after a report of tasks: %+v", r)
	}
	l.Forget("a")
	if _, ok := l.Reported("a"); ok {
		t.Error("not forgotten")
	}
}

// However much nodes say of themselves, every command stays within its bound, and nothing is left
// out.
func TestBatchesFitACommand(t *testing.T) {
	long := strings.Repeat("x", 40<<10)
	var ops []*api.Operation
	for i := range 1200 {
		d := &api.NodeDescription{Hostname: "n"}
		if i%10 == 0 {
			d.EngineLabels = map[string]string{"l": long}
		}
		ops = append(ops, &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: "n", Description: d}}})
	}
	var got []*api.Operation
	for _, b := range store.Batches(ops) {
		got = append(got, b...)
		if n := proto.Size(&api.Command{Operations: b}); n > warden.CommandBytes || len(b) > 500 {
			t.Errorf("a command of %d operations and %d bytes", len(b), n)
		}
	}
	if !slices.Equal(got, ops) {
		t.Errorf("%d of %d operations in the batches", len(got), len(ops))
	}
}

// The leader shows the newest alarm that any manager has raised about a node, until the alarm
// expires.
func TestI4AlarmReachesTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var seen Alarms
		l := newTable()
		l.Begin(time.Now())
		report := func() {
			l.Take("m2", &api.ReportRequest{LockState: "unlocked", Alarms: seen.Recent(time.Now())}, time.Now())
		}
		seen.Raise(ca.Identity{NodeID: "n"}, netip.MustParseAddr("192.0.2.1"), time.Now())
		time.Sleep(time.Second)
		seen.Raise(ca.Identity{NodeID: "n"}, netip.MustParseAddr("192.0.2.2"), time.Now())
		report()
		if got := l.alarm("n"); !strings.Contains(got, "192.0.2.2") || l.alarm("other") != "" {
			t.Errorf("alarm = %q", got)
		}
		l.Take("m2", &api.ReportRequest{Tasks: []*api.NodeTaskReport{{}}}, time.Now())
		if l.alarm("n") == "" {
			t.Error("a report of tasks forgot the alarm")
		}
		time.Sleep(alarmKept + time.Second)
		report()
		if got := l.alarm("n"); got != "" {
			t.Errorf("alarm after %s = %q", alarmKept, got)
		}
		for i := range 2 * alarmsMax {
			seen.Raise(ca.Identity{NodeID: fmt.Sprint(i)}, netip.Addr{}, time.Now())
		}
		if n := len(seen.Recent(time.Now())); n != alarmsMax {
			t.Errorf("%d alarms are kept, want %d", n, alarmsMax)
		}
	})
}

// A node counts as waiting for approval also between its short sessions, until it has a full
// session or stays away.
func TestWaitsForApproval(t *testing.T) {
	l, now := newTable(), time.Now()
	l.Begin(now)
	l.Take("a", &api.ReportRequest{Waiting: map[string]string{"n": "192.0.2.7", "gone": "192.0.2.8"}}, now)
	now = now.Add(5 * time.Second)
	l.Take("a", &api.ReportRequest{}, now)
	if got := l.waitsAt("n", now); got != "192.0.2.7" || l.at("n", now) == api.Liveness_LIVENESS_READY {
		t.Errorf("between two sessions: waits at %q, %s", got, l.at("n", now))
	}
	l.Take("b", says("s1", 0), now)
	if got := l.waitsAt("n", now); got != "" {
		t.Errorf("with a session: waits at %q", got)
	}
	if got := l.waitsAt("gone", now.Add(warden.NodeDownAfter)); got != "" {
		t.Errorf("long after its last session: waits at %q", got)
	}
}
