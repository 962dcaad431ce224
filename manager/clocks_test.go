package manager

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/clusterkeys"
	"warden/store"
)

// skew puts a manager's clock out.
func (h *host) skew(d time.Duration) { h.ahead.Store(int64(d)) }

// A leader whose clock differs from the others' commits nothing and hands over. Changes succeed
// again once its clock is right. Two managers must agree, and a single manager trusts its own
// clock.
func TestClocksOfManagers(t *testing.T) {
	c := newCluster(t)
	n := 0
	zone := func(h *host) (*api.Result, error) {
		n++
		return h.m.store.Propose(t.Context(), store.Command(&api.Actor{Kind: "system", Name: "test"}, store.Put(&api.Zone{Id: warden.NewID(), Name: fmt.Sprintf("zone-%d", n)}, 0)))
	}
	change := func(what string, hosts ...*host) {
		t.Helper()
		var last error
		defer func() {
			if t.Failed() {
				t.Logf("%s: last refused: %v", what, last)
			}
		}()
		await(t, what, func() bool {
			_, last = zone(c.leader(hosts...))
			return last == nil
		})
		// clocks are out by an hour or more
		if off := time.Since(time.Unix(0, c.leader(hosts...).m.store.View().Time())); off.Abs() > time.Minute {
			t.Fatalf("%s: the time of the change is %s off", what, off)
		}
	}

	c.first.skew(-warden.SkewMax / 2)
	if _, err := zone(c.first); err != nil {
		t.Errorf("a change by one manager alone: %v", err)
	}
	c.first.skew(0)
	b := c.join(api.Role_ROLE_MANAGER, "b")
	change("two managers", c.first, b)
	leader, other := c.roles(c.first, b)
	other.skew(-time.Hour)
	await(t, "a change is refused where one of two differs", func() bool {
		c.leads(leader, other)
		_, err := zone(leader)
		return warden.CodeOf(err) == warden.CodeClock
	})
	var sessions map[string]time.Duration // that the other reports; a new term forgets them
	says := func(what string, at *host, id, want string) {
		t.Helper()
		var got string
		defer func() {
			if t.Failed() {
				t.Logf("%s: it is said of %s: %q, want %q", what, id, got, want)
			}
		}()
		await(t, what, func() bool {
			c.leads(at, other)
			for node, skew := range sessions {
				leader.m.leader.Take(other.id, &api.ReportRequest{Claims: []*api.SessionClaim{{NodeId: node, SessionId: node, SkewNs: int64(skew)}}}, time.Now())
			}
			got = at.m.members.NodeStates([]string{id})[0].Message
			return strings.Contains(got, want) && (want != "" || got == "")
		})
	}
	name := c.record(leader).Hostname
	says("one of two differs", leader, leader.id, "changes are refused: ")
	says("one of two differs", leader, other.id, "its clock is 1h0m0s behind that of manager "+name)
	// both have theirs with the one that is behind
	sessions = map[string]time.Duration{"right": time.Hour, "wrong": time.Minute}
	says("by a manager that is out", leader, "right", "")
	says("by a manager that is out", leader, "wrong", "its clock is 59m0s behind that of manager "+name)
	other.skew(0)
	change("two managers agree again", c.first, b)
	says("two managers agree again", leader, leader.id, "")

	d := c.join(api.Role_ROLE_MANAGER, "d")
	for _, by := range []time.Duration{3 * time.Hour, -3 * time.Hour} {
		leader := c.leader(c.first, b, d)
		leader.skew(by)
		if _, err := zone(leader); err == nil {
			t.Errorf("a change by a leader that is %s off was made", by)
		}
		rest := []*host{c.first, b, d}
		rest = slices.DeleteFunc(rest, func(h *host) bool { return h == leader })
		change(fmt.Sprintf("another leads where the leader is %s off", by), rest...)
		leader.skew(0)
		change("the leader is right again", c.first, b, d)
	}
}

// A leader with a wrong clock tries the next voter if the first one reports its time but cannot
// take over.
func TestLeadershipGoesToOneThatCanLead(t *testing.T) {
	c := newCluster(t)
	hosts := []*host{c.first, c.join(api.Role_ROLE_MANAGER, "b"), c.join(api.Role_ROLE_MANAGER, "d")}
	leader := c.leader(hosts...)
	rest := slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return h == leader })
	mute, next := rest[0], rest[1] // in the order of raft's configuration
	mute.stop()
	leader.skew(time.Hour)
	await(t, "another leads", func() bool {
		leader.m.clocks.Hear(mute.id, time.Now().UnixNano(), leader.m.clocks.Read())
		return next.m.store.IsLeader()
	})
}

// A new manager with a wrong clock gets no vote, and the reason is reported. It gets its vote once
// the clock is right.
func TestVoteWaitsForTheClock(t *testing.T) {
	c := newCluster(t)
	c.first.skew(time.Minute) // who is alone goes by its own clock
	b := c.admit(api.Role_ROLE_MANAGER, "b")
	state := func() *api.NodeState { return c.first.m.members.NodeStates([]string{b.id})[0] }
	await(t, "it is said why a manager has no vote", func() bool {
		s := state()
		return s.Raft == "nonvoter" && s.Message == "its clock is 1m0s behind that of manager first; it gets no vote until they agree"
	})
	c.mint(api.Role_ROLE_WORKER, nil) // changes go on
	if s := state(); s.Raft != "nonvoter" {
		t.Errorf("a manager whose clock is out is a %s", s.Raft)
	}
	c.first.skew(0)
	await(t, "it gets its vote", func() bool { return state().Raft == "voter" })
}

// A manager keeps its lease and its sessions even if a node's description cannot be stored.
func TestReportsWhileChangesAreRefused(t *testing.T) {
	c := newCluster(t)
	b := c.join(api.Role_ROLE_MANAGER, "b")
	leader, other := c.roles(c.first, b)
	report := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), warden.LeasePush)
		defer cancel()
		_, err := leader.m.leader.Report(ctx, other.id, &api.ReportRequest{LockState: clusterkeys.LockUnlocked, ApplyVersion: warden.ApplyVersion, Claims: []*api.SessionClaim{
			{NodeId: other.id, SessionId: "s", Ip: "192.0.2.1", Description: &api.NodeDescription{Hostname: "renamed"}},
		}})
		return cmp.Or(err, ctx.Err()) // an answer after LeasePush is one that nobody waits for
	}
	other.skew(time.Hour)
	await(t, "changes are refused", func() bool {
		c.leads(leader, other)
		_, err := leader.m.clocks.CommandTime(t.Context(), leader.m.store)
		return warden.CodeOf(err) == warden.CodeClock
	})
	await(t, "a report is answered while changes are refused", func() bool {
		c.leads(leader, other)
		return report() == nil
	})
	other.skew(0)
	await(t, "the description is stored", func() bool {
		c.leads(leader, other)
		return report() == nil && leader.m.store.View().Node(other.id).GetDescription().GetHostname() == "renamed"
	})
}
