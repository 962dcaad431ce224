package store

import (
	"testing"

	"github.com/hashicorp/raft"

	"warden"
)

// told is a transport that answers every call with a fixed term.
type told struct {
	Transport
	term uint64
}

func (t *told) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	resp.Term, resp.Success = t.term, t.term <= req.Term
	return nil
}

// TestWitness checks that witness records which server followed in which term and since which call.
// It must also record a newer term before raft has noticed that term.
func TestWitness(t *testing.T) {
	network := &told{term: 7}
	w := newWitness(network)
	call := func(term uint64) {
		w.AppendEntries("b", "b", &raft.AppendEntriesRequest{Term: term}, new(raft.AppendEntriesResponse))
	}
	call(7)
	since, woken := w.now(), w.woken()
	if !w.followed("b", 7, 0) || w.followed("b", 7, since) || w.followed("b", 8, 0) || w.followed("c", 7, 0) {
		t.Error("who followed in term 7, since the start, is not as it was")
	}
	call(7)
	if !w.followed("b", 7, since) {
		t.Error("an answer to a newer call counts for nothing")
	}
	select {
	case <-woken:
	default:
		t.Error("an answer of a follower wakes nobody")
	}
	network.term, since, woken = 9, w.now(), w.woken()
	call(7)
	if w.followed("b", 7, since) || w.term("b") != 9 || w.term("c") != 0 {
		t.Errorf("b is in term 9, the witness says %d", w.term("b"))
	}
	select {
	case <-woken:
	default:
		t.Error("an answer of a newer term wakes nobody")
	}
}

// TestNoSnapshotGoesToWhomTheConfigurationHasNot checks that witness refuses to send a snapshot
// while raft is starting, when no server is known to be a member.
func TestNoSnapshotGoesToWhomTheConfigurationHasNot(t *testing.T) {
	w := newWitness(&told{}) // told would panic if it were asked to send a snapshot
	if err := w.InstallSnapshot("b", "b", &raft.InstallSnapshotRequest{}, new(raft.InstallSnapshotResponse), nil); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("InstallSnapshot = %v, want [unavailable]", err)
	}
}
