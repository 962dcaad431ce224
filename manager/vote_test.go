package manager

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/api"
)

// stallLeaders makes each leader stall until the test ends, just before it would start to maintain
// raft's membership. Such a leader still serves calls.
func (c *cluster) stallLeaders(hosts ...*host) {
	var stalled atomic.Bool
	stall := func(message string) {
		if message == "became leader" {
			stalled.Store(true)
			<-c.t.Context().Done()
		}
	}
	c.logged.Store(&stall)
	await(c.t, "a new leader stalls", func() bool {
		if !stalled.Load() {
			c.leader(hosts...).m.members.StepDown(c.t.Context())
		}
		return stalled.Load()
	})
}

// A leader may stall or die after it has committed a demotion, and before it has removed the node
// from raft. The demoted node stops its manager regardless. The other manager must still lead.
func TestDemotionThatIsCutShort(t *testing.T) {
	c := newCluster(t)
	second := c.join(api.Role_ROLE_MANAGER, "second")

	c.stallLeaders(c.first, second)
	operator := c.first.m.control.As(&api.Actor{Kind: "uid", Name: "0", Via: c.first.id})
	if err := attempt(t, "the manager is demoted", func() error {
		c.leads(c.first, second)
		_, err := operator.UpdateNode(t.Context(), &api.UpdateNodeRequest{Reference: second.id, Role: api.Role_ROLE_WORKER})
		return api.FromError(err)
	}); err != nil {
		t.Fatal(err)
	}
	// The stall may keep Stop from returning, but the doors close at once.
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	second.m.Stop(ended)
	second.m.transport.Close()
	await(t, "the remaining manager makes a change", func() bool {
		_, err := operator.CreateZone(t.Context(), &api.CreateZoneRequest{Name: "z" + warden.NewID()})
		return err == nil
	})
}

// Of three managers, the first to go keeps its vote: the majority is two either way, and the vote
// may be needed if another manager has a wrong clock or a full disk. The second to go loses its
// vote, even if the first is still a member of raft.
func TestVotesOfThreeManagers(t *testing.T) {
	c := newCluster(t)
	second, third := c.join(api.Role_ROLE_MANAGER, "second"), c.join(api.Role_ROLE_MANAGER, "third")
	c.stallLeaders(c.first, second, third)
	c.withholdVote(t.Context(), third, second)
	if !c.votes(third) {
		t.Error("one of three managers has lost its vote")
	}
	c.evict(third)
	c.withholdVote(t.Context(), second, third)
	if c.votes(second) || c.votes(third) {
		t.Errorf("the second manager votes: %t, the third: %t; want neither", c.votes(second), c.votes(third))
	}
}

// A withheld vote stays away while the call that withheld it runs, and returns if that call ends
// without removing the manager.
func TestWithheldVoteReturns(t *testing.T) {
	c := newCluster(t)
	second := c.join(api.Role_ROLE_MANAGER, "second")
	call, end := context.WithCancel(t.Context())
	defer end()
	c.withholdVote(call, second)
	for range 2 { // The leader checks the membership after each report.
		since := time.Now()
		await(t, "the manager reports", func() bool { r, ok := c.first.m.leader.Reported(second.id); return ok && r.At.After(since) })
	}
	if c.votes(second) {
		t.Fatal("the manager got its vote back during the call")
	}
	end()
	await(t, "the manager has its vote back", func() bool { return c.votes(second) })
}

// A leader with a wrong clock cannot get a majority by removing the vote of the other manager.
func TestWrongClockTakesNoVote(t *testing.T) {
	c := newCluster(t)
	second := c.join(api.Role_ROLE_MANAGER, "second")
	c.first.skew(time.Hour)
	m := c.first.m
	await(t, "the leader notices that the clocks differ", func() bool {
		c.leads(c.first, second)
		_, err := m.clocks.CommandTime(t.Context(), m.store)
		return warden.CodeOf(err) == warden.CodeClock
	})
	err := attempt(t, "the leader answers", func() error {
		c.leads(c.first, second)
		return m.members.WithholdVote(t.Context(), second.id)
	})
	if warden.CodeOf(err) != warden.CodeClock || !c.votes(second) {
		t.Errorf("WithholdVote() = %v, and the manager votes: %t; want [clock] and true", err, c.votes(second))
	}
}

// A manager that has lost the leadership gets no reports. It must not conclude that the other
// managers are down, because the caller does not retry [no-quorum] on the next leader.
func TestFormerLeaderDoesNotJudgeTheQuorum(t *testing.T) {
	c := newCluster(t)
	second, third := c.join(api.Role_ROLE_MANAGER, "second"), c.join(api.Role_ROLE_MANAGER, "third")
	var err error
	await(t, "the first manager follows throughout a check", func() bool {
		c.leads(second, c.first, third)
		err = c.first.m.members.CanRemoveManager(third.id)
		return err != nil
	})
	if warden.CodeOf(err) != warden.CodeNotLeader {
		t.Errorf("CanRemoveManager() on a follower = %v, want [not-leader]", err)
	}
}
