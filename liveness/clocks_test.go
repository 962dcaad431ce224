package liveness

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
)

func newClocks(self string) *Clocks {
	return NewClocks(self, OwnClock(), slog.New(slog.DiscardHandler))
}

// The leader's clock is accepted if a majority of the voters agrees with it. Otherwise the error
// says whether the voters disagree or too few were heard.
func TestAgreement(t *testing.T) {
	const ahead, behind, near = 3 * time.Hour, -3 * time.Hour, 9 * time.Second
	now := Reading{Wall: 1e18, Mono: time.Hour}
	type others map[string]time.Duration
	for _, c := range []struct {
		what      string
		voters    string
		others    others        // how far their clocks are ahead
		ago       time.Duration // when they were heard
		set       time.Duration // this clock, since then
		code      warden.Code
		successor string
	}{
		{what: "alone", voters: "a"},
		{what: "alone, with another that has no vote", voters: "a", others: others{"b": ahead}},
		{what: "nobody heard", voters: "abc", code: warden.CodeUnavailable},
		{what: "two need both", voters: "ab", code: warden.CodeUnavailable},
		{what: "two need both to agree", voters: "ab", others: others{"b": ahead}, code: warden.CodeClock},
		{what: "two agree", voters: "ab", others: others{"b": -near}},
		{what: "who has no vote does not count", voters: "abc", others: others{"d": 0, "e": 0}, code: warden.CodeUnavailable},
		{what: "one of two", voters: "abc", others: others{"b": near}},
		{what: "one of two, the other is out", voters: "abc", others: others{"b": 0, "c": ahead}},
		{what: "one is out, the other silent", voters: "abc", others: others{"c": ahead}, code: warden.CodeUnavailable},
		{what: "both ahead", voters: "abc", others: others{"b": ahead, "c": ahead + near}, code: warden.CodeClock, successor: "b"},
		{what: "both behind", voters: "abc", others: others{"b": behind - near, "c": behind}, code: warden.CodeClock, successor: "b"},
		{what: "no two agree", voters: "abc", others: others{"b": ahead, "c": behind}, code: warden.CodeClock},
		{what: "two of four", voters: "abcd", others: others{"b": 0, "c": ahead, "d": ahead}, code: warden.CodeClock},
		{what: "three of five", voters: "abcde", others: others{"b": ahead, "c": ahead, "d": near, "e": -near}},
		{what: "three of five against one that is out too", voters: "abcde", others: others{"b": behind, "c": ahead, "d": ahead, "e": ahead}, code: warden.CodeClock, successor: "c"},
		{what: "two of five, none is a majority", voters: "abcde", others: others{"b": 0, "c": ahead, "d": ahead}, code: warden.CodeUnavailable},
		{what: "heard a while ago", voters: "abc", others: others{"b": 0}, ago: warden.LeaseHold - 1},
		{what: "heard too long ago", voters: "abc", others: others{"b": 0, "c": 0}, ago: warden.LeaseHold, code: warden.CodeUnavailable},
		{what: "none to hand over to lives", voters: "abc", others: others{"b": ahead, "c": ahead}, ago: warden.LeasePush, code: warden.CodeClock},
		{what: "set since, a bit", voters: "abc", others: others{"b": 0}, set: near},
		{what: "set since, and with that out", voters: "abc", others: others{"b": -near, "c": -near}, set: near, code: warden.CodeClock, successor: "b"},
		{what: "set since", voters: "abc", others: others{"b": 0, "c": 0}, set: ahead, code: warden.CodeUnavailable},
		{what: "set back since", voters: "abc", others: others{"b": ahead, "c": ahead}, set: behind, code: warden.CodeUnavailable},
	} {
		all := map[string]heard{}
		for id, by := range c.others {
			at := Reading{Wall: now.Wall - int64(c.ago+c.set), Mono: now.Mono - c.ago}
			all[id] = heard{wall: at.Wall + int64(by), at: at}
		}
		successor, err := agreement("a", strings.Split(c.voters, ""), all, now)
		if warden.CodeOf(err) != c.code || successor != c.successor {
			t.Errorf("%s: successor %q, %v, want %q and %q", c.what, successor, err, c.successor, c.code)
		}
		if c.code == warden.CodeClock && (!strings.Contains(err.Error(), "2001-09-09T01:46:40Z") || strings.Count(err.Error(), "Z") < 2) {
			t.Errorf("%s: %v, which does not name both times", c.what, err)
		}
	}
}

// Another manager's reported time advances with this manager's clock.
func TestClocksRunOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClocks("a")
		c.Hear("b", time.Now().UnixNano(), c.Read())
		time.Sleep(warden.LeaseHold - time.Nanosecond)
		if now, _, _, err := c.agreed([]string{"a", "b"}); err != nil || !now.Equal(time.Now()) {
			t.Errorf("agreed = %s, %v", now, err)
		}
		_, _, changed, _ := c.agreed([]string{"a", "b"})
		time.Sleep(time.Nanosecond)
		if _, _, _, err := c.agreed([]string{"a", "b"}); warden.CodeOf(err) != warden.CodeUnavailable || c.Near("b") {
			t.Errorf("after LeaseHold: %v", err)
		}
		c.Hear("b", time.Now().UnixNano(), c.Read())
		<-changed
		if !c.Near("b") || c.Near("c") {
			t.Error("b is near, c was never heard")
		}
	})
}

// A manager whose clock is far off rejects its peers' certificates, and so cannot report its time.
// The leader derives that time from the manager's session with another manager, and does not blame
// the workers that are connected to the wrong clock.
func TestSkewThroughSessions(t *testing.T) {
	clocks := newClocks("leader")
	m := NewLeader(LeaderConfig{NodeID: "leader", Clocks: clocks})
	session := func(manager, node string, skew time.Duration) {
		m.Take(manager, &api.ReportRequest{Claims: []*api.SessionClaim{{NodeId: node, SessionId: node, SkewNs: int64(skew)}}}, time.Now())
	}
	wants := func(node string, skew time.Duration, of string) {
		t.Helper()
		if got, by := m.ahead(node); (got-skew).Abs() > time.Second || by != of {
			t.Errorf("%s is %s ahead of %s, want %s of %s", node, got, by, skew, of)
		}
	}
	session("behind", "worker", 3*time.Hour)
	wants("worker", 3*time.Hour, "behind") // nothing is known of the manager
	session("good", "behind", -3*time.Hour)
	wants("worker", 0, "good")
	wants("behind", -3*time.Hour, "good")
	clocks.Hear("good", clocks.Read().Wall+int64(time.Minute), clocks.Read())
	wants("worker", time.Minute, "leader")
	wants("behind", time.Minute-3*time.Hour, "leader")
	session("behind", "good", 3*time.Hour) // managers with each other's sessions
	wants("worker", time.Minute, "leader")
	wants("nobody", 0, "nobody")
}
