package main

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"warden/api"
)

// wardenNetwork is the network process of a simulated node. Like a real one, it keeps the network
// state, greets each manager with checksums, and lets a task wait for the state. It sets nothing
// up, and each task is ready at once.
type wardenNetwork struct {
	ready chan string

	mu       sync.Mutex // guards the fields below
	manager  string     // the manager that the node has dialled last
	index    uint64
	scopes   map[string]*scopeCopy
	news     chan struct{}       // closed at the next update
	changed  time.Time           // when a scope last changed
	bytes    int                 // of all sets
	networks map[string][]string // by the ID of each attached task
	removal  awaitedRemoval
}

func newWardenNetwork() *wardenNetwork {
	return &wardenNetwork{ready: make(chan string, tasksPerNode), scopes: map[string]*scopeCopy{}, news: make(chan struct{}),
		networks: map[string][]string{}}
}

func (n *wardenNetwork) dialled(manager string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.manager = manager
}

func (n *wardenNetwork) greeting() (ack *api.NetworkAck, manager string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ack = &api.NetworkAck{Have: map[string]uint64{}}
	for id, c := range n.scopes {
		proto.Merge(ack, c.read().greeting)
		ack.Have[id] = n.index
	}
	return ack, n.manager
}

func (n *wardenNetwork) Feed(stream grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
	ack, manager := n.greeting()
	var batch []piece
	for {
		if err := stream.Send(ack); err != nil {
			return err
		}
		set := &skimmedSet{Message: new(emptypb.Empty).ProtoReflect()}
		if err := stream.RecvMsg(set); err != nil {
			return err
		}
		n.mu.Lock()
		n.bytes += set.size
		// A set that only removes peers counts at once.
		if len(set.pieces) == 1 && set.size < 1000 {
			n.removal.lookIn(set.pieces)
		}
		if batch = append(batch, set.pieces...); set.index != 0 {
			n.apply(batch, set.index, manager)
			batch = nil
		}
		n.mu.Unlock()
		ack = &api.NetworkAck{Index: set.index}
	}
}

// apply takes a complete update. The caller holds n.mu.
func (n *wardenNetwork) apply(batch []piece, index uint64, manager string) {
	n.removal.lookIn(batch)
	for _, p := range batch {
		if n.changed = time.Now(); p.dropped {
			delete(n.scopes, p.scope)
		} else {
			n.scopes[p.scope] = n.scopes[p.scope].with(p, manager)
		}
	}
	close(n.news)
	n.index, n.news = index, make(chan struct{})
}

// newsTime is how long a task waits for the network state, as in package plane.
const newsTime = 5 * time.Second

func (n *wardenNetwork) Attach(ctx context.Context, t *api.Task, _ string) error {
	n.mu.Lock()
	n.networks[t.Id] = t.GetSpec().NetworkIDs()
	n.mu.Unlock()
	wait, cancel := context.WithTimeout(ctx, newsTime)
	defer cancel()
	for wait.Err() == nil {
		n.mu.Lock()
		index, news := n.index, n.news
		n.mu.Unlock()
		if index >= t.GetMeta().GetIndex() {
			break
		}
		select {
		case <-news:
		case <-wait.Done():
		}
	}
	select {
	case n.ready <- t.Id:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (n *wardenNetwork) Watch(ctx context.Context, f func(*api.PlaneStatus)) {
	key := make([]byte, 32)
	rand.Read(key)
	f(&api.PlaneStatus{Version: "peers", Report: &api.NetworkReport{Keys: []*api.TunnelKey{{PublicKey: key, Port: 51820}}}})
	for {
		select {
		case id := <-n.ready:
			f(&api.PlaneStatus{Version: "peers", Tasks: []*api.TaskReady{{TaskId: id, Ready: true}}})
		case <-ctx.Done():
			return
		}
	}
}

func (n *wardenNetwork) Detach(_ context.Context, task string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.networks, task)
	return nil
}

func (*wardenNetwork) Drain(context.Context, string) error { return nil }
func (*wardenNetwork) Check(context.Context, *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	return &api.CheckNetworkReply{}, nil
}
