// Package peers connects managers to each other.
//
// Peers finds another manager's address, verifies its identity, and keeps one gRPC connection to
// it. Peers also dials the connections for logs and for raft. Server is the other end, which
// answers the calls of other managers.
//
// The packages manager and door decide who may connect to this manager. Package store/rafttransport
// carries raft's own calls. Server only passes each call on to a function in its configuration.
//
// Invariants: a manager is identified by its key, never by its address. Only nodes that are
// recorded as managers are called, and the connections to a node are closed when a commit ends that
// role. A manager speaks only for itself, and its reports are recorded with its ID.
package peers

import (
	"cmp"
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"warden"
	"warden/api"
	"warden/door"
	"warden/store"
)

// Peers keeps one connection to the peer door of each other manager. When a node stops being a
// manager, Peers closes the outgoing connection, and the doors close the incoming ones.
type Peers struct {
	self    Self
	store   *store.Store
	origins *Origins

	mu     sync.Mutex // guards all below; not held across I/O
	to     map[string]*grpc.ClientConn
	lanes  map[string][]*lane // the connections for logs, by manager
	led    string             // ID of the last known leader
	tenure context.Context    // ends shortly after another manager becomes the leader
	over   func()
}

// New returns the Peers for the managers in s. o supplies further addresses for managers that have
// moved.
func New(self Self, s *store.Store, o *Origins) *Peers {
	p := &Peers{self: self, store: s, origins: o, to: map[string]*grpc.ClientConn{}, lanes: map[string][]*lane{}}
	p.tenure, p.over = context.WithCancel(context.Background())
	return p
}

// Client returns a client for the manager id. It returns CodeUnavailable if that node is not a
// manager.
func (p *Peers) Client(id string) (api.PeerClient, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.May(id); err != nil {
		return nil, err
	}
	if c, ok := p.to[id]; ok {
		return api.NewPeerClient(c), nil
	}
	c, err := p.connect(id)
	if err != nil {
		return nil, err
	}
	p.to[id] = c
	return api.NewPeerClient(c), nil
}

// connect returns a new connection to the manager id, which dials at its first call.
func (p *Peers) connect(id string) (*grpc.ClientConn, error) {
	c, err := grpc.NewClient("passthrough:///"+id,
		grpc.WithTransportCredentials(door.Credentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			i, err := p.find(id)
			if err == nil {
				err = p.May(id)
			}
			if err != nil {
				return nil, err
			}
			want := Expect(p.Trust(), i, false)
			want.AnyTime = true
			return p.reach(ctx, i, warden.DoorPeer, want)
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: warden.HandshakeTimeout,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(warden.MessageMax), grpc.MaxCallSendMsgSize(warden.MessageMax)),
	)
	return c, warden.Recode(warden.CodeInternal, "connecting to manager "+id, err)
}

// May returns an error if the node was removed or is recorded as a worker. It allows a node without
// a record, because the replica may still be empty.
func (p *Peers) May(id string) error {
	v := p.store.View()
	if n := v.Node(id); v.Tombstone(id) == nil && (n == nil || n.EffectiveRole() == api.Role_ROLE_MANAGER) {
		return nil
	}
	return warden.Errorf(warden.CodeUnavailable, "connecting to manager "+id, "the node is not a manager")
}

// Rejudge closes the connections to nodes that have stopped being managers, which ends the pending
// calls on them.
func (p *Peers) Rejudge() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, c := range p.to {
		if p.May(id) != nil {
			delete(p.to, id)
			go c.Close() // Close may block for a few seconds if the peer does not read.
		}
	}
	for id, lanes := range p.lanes {
		if p.May(id) != nil {
			delete(p.lanes, id)
			go closeLanes(lanes)
		}
	}
}

// leader returns a client for the leader. It returns CodeNoLeader if there is none, and
// CodeNotLeader if raft names this manager as the leader.
func (p *Peers) leader() (api.PeerClient, error) {
	id := p.store.Leader()
	switch id {
	case "":
		return nil, warden.Hint(warden.Errorf(warden.CodeNoLeader, "asking the leader", "the managers have no leader"),
			"a majority of the managers must be up and unlocked: see `wardenctl status` on each, "+
				"and run `wardenctl swarm unlock` on those that are locked. "+
				"If all have new addresses, name one with `wardenctl swarm reconnect`. "+
				"If a majority is gone for good, stop this daemon and run `warden recover`, "+
				"which loses the changes that this manager lacks")
	case p.self.NodeID:
		return nil, warden.Errorf(warden.CodeNotLeader, "asking the leader", "this manager is becoming the leader")
	}
	return p.Client(id)
}

// Ask makes a call on the leader. If another manager becomes the leader, Ask cancels the call and
// returns CodeUnavailable, and the caller can retry. Otherwise a hung leader whose host still
// responds would block the call until the caller gives up. Ask also returns the errors of call and
// of p.leader.
func (p *Peers) Ask(ctx context.Context, call func(context.Context, api.PeerClient) error) error {
	p.mu.Lock()
	tenure := p.tenure // Read this before looking up the leader, to miss no change.
	p.mu.Unlock()
	client, err := p.leader()
	if err != nil {
		return err
	}
	cctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(tenure, cancel)()
	err = api.FromError(call(cctx, client))
	if err != nil && ctx.Err() == nil && cctx.Err() != nil {
		return warden.Errorf(warden.CodeUnavailable, "asking the leader", "another manager became the leader")
	}
	return err
}

// answerGrace is how long a deposed leader has to answer its pending calls. Unless it hangs, it
// answers at once that it has lost the leadership.
const answerGrace = 2 * time.Second

// Follow cancels the pending calls to the old leader after each change of leader. It returns when
// ctx ends.
func (p *Peers) Follow(ctx context.Context, changes <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-changes:
		}
		id := p.store.Leader()
		p.mu.Lock()
		if id != "" && id != p.led {
			p.led = id
			time.AfterFunc(answerGrace, p.over)
			p.tenure, p.over = context.WithCancel(context.Background())
		}
		p.mu.Unlock()
	}
}

// Close closes the connections and ends the calls.
func (p *Peers) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.over()
	for _, c := range p.to {
		c.Close()
	}
	for _, lanes := range p.lanes {
		closeLanes(lanes)
	}
}

// Propose commits a command, directly if this manager leads and otherwise through the leader. While
// there is no leader, or if the leader is deposed meanwhile, it retries until ctx ends. The request
// ID makes the retries idempotent.
func (p *Peers) Propose(ctx context.Context, cmd *api.Command) (*api.Result, error) {
	var unknown error // the error of an attempt that may have been committed
	for {
		res, err := p.proposeOnce(ctx, cmd)
		switch warden.CodeOf(err) {
		case warden.CodeTimeout:
			unknown = cmp.Or(unknown, err)
		case warden.CodeNotLeader, warden.CodeNoLeader, warden.CodeUnavailable:
		case warden.CodeClock, warden.CodeInternal:
			// This attempt was not applied, so it says nothing about the others.
			return res, cmp.Or(unknown, err)
		default:
			return res, err
		}
		if !warden.Sleep(ctx, 50*time.Millisecond) {
			return nil, cmp.Or(unknown, err)
		}
	}
}

func (p *Peers) proposeOnce(ctx context.Context, cmd *api.Command) (*api.Result, error) {
	if p.store.IsLeader() {
		return p.store.Propose(ctx, cmd)
	}
	var res *api.Result
	err := p.Ask(ctx, func(ctx context.Context, leader api.PeerClient) (err error) {
		res, err = leader.Propose(ctx, cmd)
		return err
	})
	return res, err
}

// Forward runs one call on the leader, for a caller that this manager has authenticated. It
// implements control.Config.Forward.
func (p *Peers) Forward(ctx context.Context, req *api.ForwardRequest) (*api.ForwardReply, error) {
	var reply *api.ForwardReply
	err := p.Ask(ctx, func(ctx context.Context, leader api.PeerClient) (err error) {
		reply, err = leader.Forward(ctx, req)
		return err
	})
	return reply, err
}
