// Package rafttransport carries raft's calls between managers, over connections that the caller has
// authenticated.
//
// The package does not listen and knows nothing of TLS. The caller provides a function that dials a
// node by ID, and passes in each accepted connection with the node ID that TLS proved. Package door
// decides whether a node may take part, and closes its connections if not.
//
// Invariants:
//   - A server's raft address is its node ID. An outbound call goes to the node whose ID it names.
//   - An inbound call reaches raft only if the ID and address in its header, and the deprecated
//     sender field, all name the peer of the connection. This holds for every kind of call, both on
//     the consumer channel and on the heartbeat fast path. Any other call gets an error, and its
//     connection is closed.
//   - Input that would make raft panic is refused in the same way: a configuration that does not
//     decode, a nil entry, or an obsolete entry type. So is a call that is larger than any that
//     Warden sends.
//
// The transport also carries one call of its own, on separate connections, which asks a manager for
// its time (see clock.go). That call belongs here because raft's door is the only one that admits
// managers whose leaves have all expired, and they must agree on the time before their leaves can
// be renewed.
//
// An authenticated manager may send any valid raft message, because raft trusts its members. It
// cannot send one in another manager's name. Lengths within a call are bounded by the bytes that
// raft's decoder can read from the connection, which callBytesMax limits.
//
// The wire format, connection pooling and pipelining are reused from net_transport.go in
// hashicorp/raft v1.8.
package rafttransport

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"warden"
)

const (
	// Timeout bounds each dial and each call. For a snapshot, raft extends it in proportion to the
	// size.
	Timeout = 5 * time.Second
	// connsPerPeer is the number of idle connections that are kept to each peer: one each for
	// replication, heartbeats and votes.
	connsPerPeer = 3
	// callBytesMax limits the size of a call, not counting the content of a snapshot. It exceeds
	// the largest append, which package store limits to 128 entries of warden.CommandBytes each.
	// raft's decoder has no limit of its own.
	callBytesMax = 160 * warden.CommandBytes
)

// Transport is a raft.Transport, raft.WithPreVote and raft.WithClose. All methods are safe for
// concurrent use.
type Transport struct {
	// Refused, if not nil, is called once for each connection that is closed because of what the
	// peer sent. Set it before the first call of Serve.
	Refused func(nodeID string, err error)
	// Beside reports whether a heartbeat with the given term may take the fast path, which runs
	// concurrently with raft's main loop. raft v1.8 would send every heartbeat that way, but the
	// fast path can change the term while the loop is using it. A leader that is about to append an
	// entry would then give the entry its successor's term. Beside should therefore return true
	// only if this node is a follower in that term. Other heartbeats queue for the main loop.
	//
	// If Beside is nil, all heartbeats take the fast path. Set it before the first call of Serve.
	Beside func(term uint64) bool
	// Now returns the time that this node reports to other managers. It defaults to time.Now. Set
	// it before the first request for the time arrives.
	Now func() time.Time
	// DialClock dials the connections for Clock. It defaults to the dial function passed to New.
	// Set it before the first call of Clock.
	DialClock func(ctx context.Context, nodeID string) (net.Conn, error)

	localID  string
	callMax  int64 // callBytesMax, except in tests
	logger   *slog.Logger
	out      *raft.NetworkTransport // makes outbound calls, and accepts no connections
	fresh    *raft.NetworkTransport // like out, but uses a new connection for each call
	stream   *dialer                // the dialer of out
	again    *dialer                // the dialer of fresh
	consumer chan raft.RPC
	closed   chan struct{}

	mu        sync.Mutex     // guards the fields below; held only briefly
	heartbeat func(raft.RPC) // nil until raft sets it
	isClosed  bool
	serving   sync.WaitGroup // counts calls of Serve; Add is called under mu, before Close
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// New returns a transport for the node localID. dial must return a connection whose peer is
// authenticated as nodeID, and must respect its context. Close ends the goroutines that New starts.
func New(localID string, dial func(ctx context.Context, nodeID string) (net.Conn, error), logger *slog.Logger) *Transport {
	t := &Transport{
		Now: time.Now, DialClock: dial,
		localID:  localID,
		callMax:  callBytesMax,
		logger:   logger,
		stream:   newDialer(localID, dial),
		again:    newDialer(localID, dial),
		consumer: make(chan raft.RPC),
		closed:   make(chan struct{}),
	}
	t.out, t.fresh = network(t.stream, connsPerPeer, logger), network(t.again, 0, logger)
	return t
}

// network returns a raft transport over s that keeps up to idle unused connections to each peer.
func network(s raft.StreamLayer, idle int, logger *slog.Logger) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: s, MaxPool: idle, Timeout: Timeout, Logger: HCLog(logger), MsgpackUseNewTimeFormat: true,
	})
}

// Close ends all inbound and outbound calls and connections, and waits until every Serve has
// returned. raft calls Close when it shuts down.
func (t *Transport) Close() error {
	t.mu.Lock()
	if !t.isClosed {
		t.isClosed = true
		close(t.closed)
	}
	t.mu.Unlock()
	err := errors.Join(t.out.Close(), t.fresh.Close())
	t.out.CloseStreams()
	t.stream.closeAll()
	t.again.closeAll()
	t.serving.Wait()
	return err
}

// HangUp closes the outbound connections to each node for which gone returns true, and aborts the
// calls on them. raft would otherwise keep idle connections to a removed server. gone is called
// under a lock and must not call the transport.
func (t *Transport) HangUp(gone func(nodeID string) bool) {
	t.stream.hangUp(gone)
	t.again.hangUp(gone)
}

// Consumer returns the channel of inbound calls that have passed validation.
func (t *Transport) Consumer() <-chan raft.RPC { return t.consumer }

// LocalAddr returns the node's ID.
func (t *Transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.localID) }

// EncodePeer returns the address, which is the node ID. DecodePeer is its inverse.
func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer is the inverse of EncodePeer.
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler sets the function that receives validated heartbeats directly, bypassing the
// consumer channel. raft calls it once at startup.
func (t *Transport) SetHeartbeatHandler(f func(raft.RPC)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.heartbeat = f
}

// target refuses a server whose address differs from its ID, because another node would answer the
// call.
func target(id raft.ServerID, addr raft.ServerAddress) error {
	if string(id) != string(addr) {
		return warden.Errorf(warden.CodeInvalid, "calling manager "+string(id), "its raft address %.64q is not its ID", addr)
	}
	return nil
}

// AppendEntriesPipeline opens a connection on which calls need not wait for each other.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	if err := target(id, addr); err != nil {
		return nil, err
	}
	p, err := t.out.AppendEntriesPipeline(id, addr)
	if err != nil {
		return nil, err
	}
	return pipeline{p}, nil
}

// pipeline closes itself if a call blocks for longer than Timeout. raft v1.8 stops consuming
// responses after one has a newer term, and the next call would then block forever, even during
// shutdown.
type pipeline struct{ raft.AppendPipeline }

func (p pipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	t := time.AfterFunc(Timeout, func() { p.Close() })
	defer t.Stop()
	return p.AppendPipeline.AppendEntries(req, resp)
}

// AppendEntries calls the server.
func (t *Transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := target(id, addr); err != nil {
		return err
	}
	return t.out.AppendEntries(id, addr, req, resp)
}

// twice makes a call, and retries it once on a new connection if the connection was broken. The
// pooled connections to a restarted server are dead, and raft does not retry a failed vote request
// or leadership transfer. The server may receive the call twice.
func (t *Transport) twice(call func(*raft.NetworkTransport) error) error {
	err := call(t.out)
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return call(t.fresh)
	}
	return err
}

// RequestVote calls the server.
func (t *Transport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := target(id, addr); err != nil {
		return err
	}
	return t.twice(func(n *raft.NetworkTransport) error { return n.RequestVote(id, addr, req, resp) })
}

// RequestPreVote calls the server. The presence of this method enables pre-votes in raft.
func (t *Transport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := target(id, addr); err != nil {
		return err
	}
	return t.twice(func(n *raft.NetworkTransport) error { return n.RequestPreVote(id, addr, req, resp) })
}

// TimeoutNow calls the server.
func (t *Transport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	if err := target(id, addr); err != nil {
		return err
	}
	return t.twice(func(n *raft.NetworkTransport) error { return n.TimeoutNow(id, addr, req, resp) })
}

// InstallSnapshot calls the server and streams data after the request.
func (t *Transport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := target(id, addr); err != nil {
		return err
	}
	return t.out.InstallSnapshot(id, addr, req, resp, data)
}
