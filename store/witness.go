package store

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"warden"
)

// Transport carries raft's calls to the other managers. It must support pre-votes and be closable.
type Transport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// witness wraps raft's transport and adds three things that raft v1.8 lacks.
//
// First, it records which calls the other managers answered as followers of this manager, so that
// VerifyLeader has a sound proof. raft takes any answer that it reads after a request for
// verification as proof of leadership (replication.go, notifyAll). After a pause of the leader,
// this includes answers that were queued before the pause, although another manager may have led
// since. raft also counts answers from managers without a vote. witness ignores pipelined calls,
// because heartbeats are never pipelined.
//
// Second, it sends no entries to a server that is not in the configuration (see withhold).
//
// Third, it retries a refused pre-vote (see RequestPreVote).
type witness struct {
	Transport
	raft atomic.Pointer[raft.Raft] // nil while raft is starting

	mu    sync.Mutex // guards the fields below; never held during a call
	begun uint64     // number of AppendEntries calls started so far
	heard map[raft.ServerID]heard
	terms map[raft.ServerID]uint64 // the newest term that each server reported
	next  chan struct{}            // closed by wake
}

// heard identifies the newest call that a follower answered, by its term and its sequence number.
type heard struct{ term, call uint64 }

func newWitness(t Transport) *witness {
	return &witness{Transport: t, heard: map[raft.ServerID]heard{}, terms: map[raft.ServerID]uint64{}, next: make(chan struct{})}
}

// AppendEntries implements raft.Transport.
func (w *witness) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	w.mu.Lock()
	w.begun++
	call := heard{req.Term, w.begun}
	w.mu.Unlock()
	w.withhold(id, req)
	err := w.Transport.AppendEntries(id, addr, req, resp)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.terms[id] = max(w.terms[id], resp.Term)
	if h := w.heard[id]; resp.Success && (call.term > h.term || call.term == h.term && call.call > h.call) {
		w.heard[id] = call
	}
	w.wakeLocked()
	return nil
}

// AppendEntriesPipeline implements raft.Transport.
func (w *witness) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := w.Transport.AppendEntriesPipeline(id, addr)
	if err != nil {
		return nil, err
	}
	return pipeline{p, w, id}, nil
}

// pipeline wraps raft's pipeline to one server, so that withhold also covers pipelined calls.
type pipeline struct {
	raft.AppendPipeline
	w  *witness
	id raft.ServerID
}

// AppendEntries implements raft.AppendPipeline.
func (p pipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.w.withhold(p.id, req)
	return p.AppendPipeline.AppendEntries(req, resp)
}

// InstallSnapshot implements raft.Transport.
func (w *witness) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if !w.isMember(id) {
		return warden.Errorf(warden.CodeUnavailable, "sending a snapshot to manager "+string(id), "the manager was removed")
	}
	return w.Transport.InstallSnapshot(id, addr, req, resp, data)
}

// withhold strips the entries from a call to a server that is not in the configuration.
//
// When a server is removed, raft v1.8 tells the goroutine that replicates to it to stop. That
// goroutine may be blocked in a call for as long as the server delays its answer. Afterwards it may
// notice a new entry before it notices the stop signal (replication.go, replicate), and send
// everything that the log holds by then. An evicted manager would receive the new keys that way.
//
// The check is reliable because an entry that follows the removal is read from the log only after
// the configuration has changed. A call without entries is harmless, and the goroutine then ends.
func (w *witness) withhold(id raft.ServerID, req *raft.AppendEntriesRequest) {
	if len(req.Entries) > 0 && !w.isMember(id) {
		// raft reads this same request after the call, so it does not count the entries as sent.
		req.Entries, req.LeaderCommitIndex = nil, 0
	}
}

// isMember reports whether the server is in the newest configuration, committed or not.
func (w *witness) isMember(id raft.ServerID) bool {
	r := w.raft.Load()
	return r != nil && slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}

// term returns the newest term that the server reported. raft itself may learn of that term later,
// because its main loop can be waiting for the disk.
func (w *witness) term(id string) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.terms[raft.ServerID(id)]
}

// woken returns a channel that is closed by the next answer, or by wake.
func (w *witness) woken() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.next
}

func (w *witness) wake() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wakeLocked()
}

func (w *witness) wakeLocked() {
	close(w.next)
	w.next = make(chan struct{})
}

// now returns the sequence number of the last call that was started.
func (w *witness) now() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.begun
}

// followed reports whether the server, as a follower in the given term, has answered a call with a
// sequence number above since. since is a result of the method now.
func (w *witness) followed(id string, term, since uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.heard[raft.ServerID(id)]
	return h.term == term && h.call > since
}
