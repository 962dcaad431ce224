package dispatcher

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // makes the codec "proto" known
	"google.golang.org/grpc/mem"

	"warden"
	"warden/api"
	"warden/network/feed"
)

// Backoff for reopening a node's network stream after a failure.
const (
	networkBackoffMin = 500 * time.Millisecond
	networkBackoffMax = 30 * time.Second
)

// subscriber is the part of *feed.Subscriber that a feeder uses.
type subscriber interface {
	FarBehind() bool
	Removals() *feed.Set
	Next() *feed.Set
	Close()
}

// feeder sends the network state to one node. One goroutine receives the acknowledgements, and
// sends the next set after each. If there was nothing to send, the next change of the feed starts
// another goroutine to send that change.
type feeder struct {
	s          *session
	subscriber subscriber

	// Only the goroutine that runs next uses these fields.
	turn   *setsTurn // nil if the feeder needs none
	isLast bool      // the set that was sent last has completed an update

	mu     sync.Mutex // guards the fields below; never held across I/O
	stream grpc.BidiStreamingClient[api.NetworkSet, api.NetworkAck]
	busy   bool        // a set is on its way to the node
	again  bool        // the feed has changed while busy was set
	sent   *feed.Set   // the set that is not acknowledged yet
	late   *time.Timer // ends the stream if the acknowledgement does not come

}

// setsTurn is a turn that a feeder has, or waits for.
type setsTurn struct {
	began atomic.Pointer[time.Time] // nil during the wait
	end   context.CancelFunc
}

// feed sends the network state to the node until the session ends.
func (s *session) feed(ctx context.Context) error {
	s.awaitRoutes(ctx)
	s.keepStreaming(ctx, s.feedOnce, "the node takes no sets of the network at present")
	return nil
}

// keepStreaming calls serve until ctx ends, or until the node's version turns out to lack the
// stream. Any other error is logged with the message, and does not affect the session or its tasks.
func (s *session) keepStreaming(ctx context.Context, serve func(context.Context) error, message string) {
	for backoff := networkBackoffMin; ctx.Err() == nil; backoff = min(2*backoff, networkBackoffMax) {
		start := time.Now()
		err := serve(ctx)
		if warden.CodeOf(err) == warden.CodeUnsupported || ctx.Err() != nil {
			return
		}
		if time.Since(start) > networkBackoffMax {
			backoff = networkBackoffMin
		}
		s.d.cfg.Logger.Info(message, "node_id", s.peer.NodeID, "error", err)
		warden.Sleep(ctx, backoff)
	}
}

// feedOnce serves one stream, until it ends.
func (s *session) feedOnce(ctx context.Context) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	stream, err := s.client.Network(ctx, recvMax(haveMessageMax), grpc.ForceCodecV2(setCodec{encoding.GetCodecV2("proto")}))
	if err != nil {
		return api.FromError(err)
	}
	first, err := stream.Recv()
	if err != nil {
		return streamEnd(ctx, err)
	}
	f := &feeder{s: s, stream: stream, busy: true, late: time.AfterFunc(ackTimeout, func() {
		end(warden.Errorf(warden.CodeTimeout, "", "it did not acknowledge a set in %s", ackTimeout))
	})}
	f.late.Stop()
	defer f.late.Stop()
	// f starts as busy, so that wake does not use f.subscriber before it is set.
	f.subscriber = s.d.feed.Follow(s.peer.NodeID, s.peer.Zone, first, f.wake)
	defer f.subscriber.Close()
	f.next()
	for {
		ack, err := stream.Recv()
		if err != nil {
			return streamEnd(ctx, err)
		}
		f.late.Stop()
		f.mu.Lock()
		sent := f.sent
		f.sent = nil
		f.mu.Unlock()
		if sent == nil || ack.GetIndex() != sent.Index {
			return warden.Errorf(warden.CodeInvalid, "", "it acknowledged a set that it was not sent")
		}
		s.d.counts.fed(sent)
		f.next()
	}
}

// streamEnd returns why a stream has ended.
func streamEnd(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return cutShort(err)
}

// wake sends the next set. If a set is in flight, the next one is sent after its acknowledgement.
func (f *feeder) wake() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.busy {
		f.again = true
		return
	}
	f.busy = true
	f.s.mu.Lock()
	defer f.s.mu.Unlock()
	f.s.spawn(func(context.Context) error {
		f.next()
		return nil
	})
}

// next sends the next set, if there is one. A manager that is behind the leader first catches up.
func (f *feeder) next() {
	for {
		// Wait for the lease first. While the manager catches up, the set can become large.
		if f.s.hold(f.stream.Context()); f.stream.Context().Err() != nil {
			return
		}
		set := f.choose()
		f.mu.Lock()
		if set != nil {
			f.sent, f.again = set, false
			f.mu.Unlock()
			f.late.Reset(ackTimeout)
			_ = f.stream.SendMsg(set) // If this fails, Recv reports the cause.
			return
		}
		if !f.again {
			f.busy = false
			f.mu.Unlock()
			return
		}
		f.again = false
		f.mu.Unlock()
	}
}

// choose returns the set to send now, or nil.
//
// A large update waits for a turn, which lasts until its last acknowledgement. If a manager sent
// large updates to all its nodes at once, heartbeats would wait behind them. The update is built
// after the wait, so that it has the latest changes. The removal of a peer needs no turn.
func (f *feeder) choose() *feed.Set {
	if f.isLast {
		f.leaveTurn()
	}
	if f.subscriber.FarBehind() {
		if set := f.subscriber.Removals(); set != nil || !f.hasTurn() {
			return set
		}
	}
	set := f.subscriber.Next()
	if f.isLast = set != nil && set.Index != 0; set == nil {
		f.leaveTurn()
	}
	return set
}

// hasTurn reports whether the feeder has a turn. If it has none, it queues for one, and is woken
// when the turn begins.
func (f *feeder) hasTurn() bool {
	if f.turn != nil {
		if began := f.turn.began.Load(); began == nil || time.Since(*began) < setTurn {
			return began != nil
		}
		f.leaveTurn()
	}
	ctx, end := context.WithCancel(f.stream.Context())
	turn := &setsTurn{end: end}
	f.turn = turn
	go func() { // ends with the stream at the latest
		if f.s.d.turnsOf(f.s.peer.Zone).networkSets.await(ctx); ctx.Err() == nil {
			turn.began.Store(new(time.Now()))
			f.wake()
		}
	}()
	return false
}

func (f *feeder) leaveTurn() {
	if f.turn != nil {
		f.turn.end()
	}
	f.turn, f.isLast = nil, false
}

// setCodec sends a feed.Set, which is encoded already, without encoding it again.
type setCodec struct{ encoding.CodecV2 }

// Marshal implements encoding.CodecV2.
func (c setCodec) Marshal(v any) (mem.BufferSlice, error) {
	set, ok := v.(*feed.Set)
	if !ok {
		return c.CodecV2.Marshal(v)
	}
	out := make(mem.BufferSlice, 0, len(set.Parts))
	for _, p := range set.Parts {
		out = append(out, mem.SliceBuffer(p))
	}
	return out, nil
}

// checkTime is how long a node may take to check its network.
const checkTime = 15 * time.Second

// CheckNetwork asks the node to check its network. It returns CodeUnavailable if the node has no
// session with this manager, CodeUnsupported if the node's version has no networks, or an error of
// the node.
func (d *Dispatcher) CheckNetwork(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	reply, err := askNode(ctx, d, nodeID, func(ctx context.Context, s *session) (*api.CheckNetworkReply, error) {
		return s.client.CheckNetwork(ctx, req, recvMax(checkMessageMax))
	})
	if err != nil {
		return nil, warden.Wrap("checking the network of node "+nodeID, err)
	}
	return &api.CheckNetworkReply{Findings: cutFindings(reply.GetFindings()), Notes: cutFindings(reply.GetNotes())}, nil
}

// Limits on the findings of a node's network check.
const (
	findingsMax    = 100
	findingTextMax = 1 << 10
)

// cutFindings returns the first findingsMax findings, with each field truncated to its limit.
func cutFindings(all []*api.NetworkFinding) (out []*api.NetworkFinding) {
	for _, f := range all[:min(len(all), findingsMax)] {
		out = append(out, &api.NetworkFinding{Class: warden.Cut(f.GetClass(), warden.NameMax), Text: warden.Cut(f.GetText(), findingTextMax),
			Hint: warden.Cut(f.GetHint(), findingTextMax), PeerId: warden.Cut(f.GetPeerId(), warden.IDLength)})
	}
	return out
}
