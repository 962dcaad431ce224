package store_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/store"
	"warden/store/storetest"
)

// stopped is a transport that simulates SIGSTOP and SIGCONT of its manager. Calls that were already
// sent are answered, but the answers stay unread until the manager continues.
type stopped struct {
	*raft.InmemTransport

	mu sync.Mutex
	// If calls or answers is not nil, sending a call or reading an answer blocks until that channel
	// is closed.
	calls, answers chan struct{}
}

func (s *stopped) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	s.await(&s.calls)
	err := s.InmemTransport.AppendEntries(id, addr, req, resp)
	s.await(&s.answers)
	return err
}

func (s *stopped) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (s *stopped) await(what *chan struct{}) {
	s.mu.Lock()
	ch := *what
	s.mu.Unlock()
	if ch != nil {
		<-ch
	}
}

func (s *stopped) hold(what *chan struct{}) (release func()) {
	ch := make(chan struct{})
	set := func(to chan struct{}) {
		s.mu.Lock()
		defer s.mu.Unlock()
		*what = to
	}
	set(ch)
	return sync.OnceFunc(func() { set(nil); close(ch) })
}

// TestAnswersFromBeforeProveNothing pauses a leader while the other managers elect a new leader and
// commit a command. The old leader then reads answers that were sent before the election. These
// answers must not count as proof that its state is safe to read.
func TestAnswersFromBeforeProveNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tr *stopped
		// The first manager gets a long timeout so that its lease does not expire, because no timer
		// fires in a stopped process.
		heartbeat := 6 * time.Second
		c := newClusterOver(t, 3, func(cfg *store.Config) {
			cfg.Heartbeat, heartbeat = heartbeat, 500*time.Millisecond
		}, func(_ string, network *raft.InmemTransport) store.Transport {
			if tr != nil {
				return network
			}
			tr = &stopped{InmemTransport: network}
			return tr
		})
		old := c.up[c.ids[0]]
		c.must(old.VerifyLeader(t.Context()))

		hear := tr.hold(&tr.answers)
		time.Sleep(400 * time.Millisecond) // the leader sends both followers another heartbeat
		call := tr.hold(&tr.calls)
		defer func() { hear(); call() }()
		for _, id := range c.ids[1:] { // the followers cannot reach the leader either
			c.networks[id].Disconnect(raft.ServerAddress(c.ids[0]))
		}
		var next *store.Store
		for next == nil {
			time.Sleep(10 * time.Millisecond)
			for _, id := range c.ids[1:] {
				if s := c.up[id]; s.IsLeader() && s.VerifyLeader(t.Context()) == nil && s.Barrier(t.Context()) == nil {
					next = s
				}
			}
		}
		storetest.Propose(t, next, store.Put(storetest.Zone("new"), 0))
		if !old.IsLeader() {
			t.Fatal("the old leader is none by itself")
		}
		if old.View().Zone("new") != nil {
			t.Fatal("the old leader has what the new one committed")
		}

		proved := make(chan error, 1)
		go func() { proved <- old.VerifyLeader(t.Context()) }()
		synctest.Wait()
		hear()
		synctest.Wait()
		select {
		case err := <-proved:
			t.Fatalf("VerifyLeader took old answers for a proof: %v", err)
		default:
		}
		call()
		if err := <-proved; warden.CodeOf(err) != warden.CodeNotLeader {
			t.Errorf("VerifyLeader = %v, want [not-leader]", err)
		}
	})
}

// TestDraft checks that a leader gets a draft view without a round trip during a burst of writes,
// and that confirm fails unless a majority still follows that leader.
func TestDraft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(*store.Config) {})
		s := c.leader()
		storetest.Propose(t, s, store.Put(storetest.Zone("written"), 0))
		c.disconnect(s.Leader())
		v, confirm, err := s.Draft(t.Context())
		if err != nil || v.Zone("written") == nil {
			t.Fatalf("Draft() right after a write = %v, want a view with that write", err)
		}
		time.Sleep(10 * time.Millisecond)
		if _, _, err := s.Draft(t.Context()); warden.CodeOf(err) != warden.CodeNotLeader {
			t.Errorf("Draft() after the burst, cut off = %v, want [not-leader]", err)
		}
		if err := confirm(); warden.CodeOf(err) != warden.CodeNotLeader {
			t.Errorf("confirm(), cut off = %v, want [not-leader]", err)
		}
	})
}
