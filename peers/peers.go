// Package peers is how managers reach one another.
//
// It finds where another manager is, proves who answers there, and keeps one connection for calls to each (Peers). Server is the other end:
// what a manager does for the others. It also dials for raft.
//
// It leaves to others who may connect to this manager (manager, door), raft's own calls (store/rafttransport), and what a call does: Server
// hands it on.
//
// What must always hold: a manager is identified by its key, never by its address. Only nodes that are recorded as managers are called; when a
// commit changes that, open connections to the node are closed. A manager speaks only for itself, and what it reports is recorded with its ID.
package peers

import (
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

// Peers keeps one connection to each other manager's peer door, for as long as its record is a manager's: the doors cut what
// comes in, this what goes out.
type Peers struct {
	self    Self
	store   *store.Store
	origins *Origins

	mu     sync.Mutex // guards all below; not held across I/O
	to     map[string]*grpc.ClientConn
	led    string          // the last leader that this manager heard of
	tenure context.Context // ends when it hears of another one
	over   func()
}

// New returns what reaches the other managers of the state, some of them by where their connections come from.
func New(self Self, s *store.Store, o *Origins) *Peers {
	p := &Peers{self: self, store: s, origins: o, to: map[string]*grpc.ClientConn{}}
	p.tenure, p.over = context.WithCancel(context.Background())
	return p
}

// Client returns a client for the manager. Errors: CodeUnavailable where the node is no manager any more.
func (p *Peers) Client(id string) (api.PeerClient, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.May(id); err != nil {
		return nil, err
	}
	if c, ok := p.to[id]; ok {
		return api.NewPeerClient(c), nil
	}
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
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "connecting to manager "+id, err)
	}
	p.to[id] = c
	return api.NewPeerClient(c), nil
}

// May refuses a node that the state says is no manager, or none any more. Where the replica is still empty it says nothing.
func (p *Peers) May(id string) error {
	v := p.store.View()
	if n := v.Node(id); v.Tombstone(id) == nil && (n == nil || n.EffectiveRole() == api.Role_ROLE_MANAGER) {
		return nil
	}
	return warden.Errorf(warden.CodeUnavailable, "connecting to manager "+id, "the node is not a manager")
}

// Rejudge closes the connections to nodes that are managers no more, and ends the calls that wait there.
func (p *Peers) Rejudge() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, c := range p.to {
		if p.May(id) != nil {
			delete(p.to, id)
			go c.Close() // it may wait a few seconds for a peer that does not read
		}
	}
}

// leader returns a client for the leader. Errors: CodeNoLeader, CodeNotLeader where this manager itself leads.
func (p *Peers) leader() (api.PeerClient, error) {
	id := p.store.Leader()
	switch id {
	case "":
		return nil, warden.Hint(warden.Errorf(warden.CodeNoLeader, "asking the leader", "the managers have no leader"),
			"a majority of the managers must be up and unlocked: see `wardenctl status` on each. If all have new addresses, name one with `wardenctl swarm reconnect`. If a majority is gone for good, stop this daemon and run `warden recover`")
	case p.self.NodeID:
		return nil, warden.Errorf(warden.CodeNotLeader, "asking the leader", "this manager is becoming the leader")
	}
	return p.Client(id)
}

// Ask makes a call on the leader. It ends when another manager leads: a leader that hangs, and whose host still answers, would keep it until
// the caller gives up. Errors: the call's; those of leader; CodeUnavailable where another manager leads, who can be asked again.
func (p *Peers) Ask(ctx context.Context, call func(context.Context, api.PeerClient) error) error {
	p.mu.Lock()
	tenure := p.tenure // before it looks who leads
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

// answerGrace is how long a leader that leads no more has to answer the calls that it was at: one that does not hang says so at once.
const answerGrace = 2 * time.Second

// Follow ends the calls on a leader when there is another one. It returns when ctx ends.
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
}

// Propose commits a command, here where this manager leads, else on the leader. It tries again while there is no leader,
// until ctx ends; the request ID makes that safe.
func (p *Peers) Propose(ctx context.Context, cmd *api.Command) (*api.Result, error) {
	for {
		res, err := p.proposeOnce(ctx, cmd)
		switch warden.CodeOf(err) {
		case warden.CodeNotLeader, warden.CodeNoLeader, warden.CodeUnavailable:
		default:
			return res, err
		}
		if !warden.Sleep(ctx, 50*time.Millisecond) {
			return nil, err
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

// Forward is control's Config.Forward: run one call on the leader, for a caller that this manager authenticated.
func (p *Peers) Forward(ctx context.Context, req *api.ForwardRequest) (*api.ForwardReply, error) {
	var reply *api.ForwardReply
	err := p.Ask(ctx, func(ctx context.Context, leader api.PeerClient) (err error) {
		reply, err = leader.Forward(ctx, req)
		return err
	})
	return reply, err
}
