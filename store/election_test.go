package store_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/store"
	"warden/store/storetest"
)

func TestSoleManagerLeadsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.kill(c.ids[0])
		s := c.start(c.ids[0])
		if synctest.Wait(); !s.IsLeader() {
			t.Error("a sole manager waits for a timer before it leads")
		}
	})
}

// failOver cuts the leader off and returns how long the others take to elect another one.
func (c *cluster) failOver(id string) time.Duration {
	old := c.up[id]
	c.disconnect(id)
	delete(c.up, id)
	began := time.Now()
	c.leader()
	c.up[id] = old
	return time.Since(began)
}

// TestElectionFollowsSilence checks that there is no election while the leader sends heartbeats,
// and that most elections follow right after the heartbeat timeout. Some take longer, because
// raft's own timers can still split a vote.
func TestElectionFollowsSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		var took []time.Duration
		for range 21 {
			// Advance the fake clock until the leader has reached the manager that came back.
			time.Sleep(15 * time.Second)
			leader := c.leader()
			id, term := c.idOf(leader), leader.Term()
			if time.Sleep(5 * time.Second); leader.Term() != term {
				t.Fatal("there was an election beside a leader")
			}
			took = append(took, c.failOver(id))
			c.connect(id)
		}
		if slices.Sort(took); took[len(took)/2] > 600*time.Millisecond {
			t.Errorf("elections took %v, want most within 600ms", took)
		}
	})
}

// TestBurstHasNoBarriers checks that consecutive writes cost one log entry each, and that followers
// learn of the last commit without waiting for a heartbeat.
func TestBurstHasNoBarriers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes = 50
		c := newCluster(t, 3, nil)
		leader := c.leader()
		before := leader.CommitIndex()
		for range writes {
			storetest.Propose(t, leader, store.Put(storetest.Zone("z"+warden.NewID()), 0))
			time.Sleep(time.Millisecond) // on synctest's fake clock
		}
		time.Sleep(10 * time.Millisecond)
		if n := leader.CommitIndex() - before; n > writes+2 {
			t.Errorf("%d writes took %d entries", writes, n)
		}
		for _, s := range c.up {
			if got, want := s.View().Index(), leader.View().Index(); got != want {
				t.Errorf("a follower has applied index %d of %d", got, want)
			}
		}
	})
}

// TestElectionAmidWrites loses the leader when only one follower has its last entry. That follower
// must soon lead, even though it is the first candidate and its first pre-vote is refused.
func TestElectionAmidWrites(t *testing.T) {
	var took []time.Duration
	for range 21 {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			leader := c.leader()
			id := c.idOf(leader)
			behind := slices.Max(slices.DeleteFunc(slices.Clone(c.ids), func(other string) bool { return other == id }))
			storetest.Propose(t, leader, store.Put(storetest.Zone("all"), 0))
			synctest.Wait()
			c.networks[id].Disconnect(raft.ServerAddress(behind))
			storetest.Propose(t, leader, store.Put(storetest.Zone("one"), 0))
			took = append(took, c.failOver(id))
		})
	}
	if slices.Sort(took); took[len(took)/2] > 700*time.Millisecond {
		t.Errorf("elections took %v, want most within 700ms", took)
	}
}
