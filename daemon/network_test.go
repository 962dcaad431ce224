package daemon

import (
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

// wires is what connects a node's tasks, in word alone. It notes what the daemon does with it.
type wires struct {
	mu    sync.Mutex // guards calls
	calls []string
}

func (w *wires) did(what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls = append(w.calls, what)
}

func (w *wires) all() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.calls, " ")
}

func (w *wires) start(ctx context.Context) (Network, error) {
	w.did("start")
	context.AfterFunc(ctx, func() { w.did("end") })
	return w, nil
}

func (w *wires) Feed(s grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
	<-s.Context().Done()
	return nil
}
func (w *wires) Attach(context.Context, *api.Task, string) error { return nil }
func (w *wires) Detach(context.Context, string) error            { return nil }
func (w *wires) Drain(context.Context, string) error             { return nil }
func (w *wires) Watch(ctx context.Context, f func(*api.PlaneStatus)) {
	key := make([]byte, 32)
	rand.Read(key)
	f(&api.PlaneStatus{Version: "1", Report: &api.NetworkReport{Keys: []*api.TunnelKey{{PublicKey: key, Port: 51820}}}})
	<-ctx.Done()
}
func (w *wires) Check(context.Context, *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	return &api.CheckNetworkReply{}, nil
}
func (w *wires) Remove(context.Context) error {
	w.did("remove")
	return nil
}

// The network is there for as long as the node belongs to a cluster, outlives the daemon, and goes
// with the membership.
func TestNetworkLivesWithTheMembership(t *testing.T) {
	first, worker := newPlace(t), newPlace(t)
	var own, its wires
	first.cfg.Network, worker.cfg.Network = own.start, its.start
	first.start()
	if got := own.all(); got != "" {
		t.Errorf("a node of no cluster did %q", got)
	}
	must[*api.InitReply](t)(first.local.Init(t.Context(), &api.InitRequest{Advertise: first.cfg.Listen}))
	worker.start()
	joined := worker.join(first, api.Role_ROLE_WORKER)
	await(t, "the worker has a place in the network", func() bool {
		n, _ := first.node(joined.NodeId)
		return n.GetNetwork().GetAddress() != ""
	})
	worker.stop()
	await(t, "the client to end", func() bool { return its.all() == "start end" })
	worker.start()
	if got := its.all(); got != "start end start" {
		t.Errorf("the restart did %q", got)
	}
	must[*api.RemoveNodeReply](t)(first.ctl.RemoveNode(t.Context(), &api.RemoveNodeRequest{Reference: joined.NodeId, Force: true}))
	await(t, "the evicted node's network goes", func() bool { return strings.HasPrefix(its.all(), "start end start remove") })

	must[*api.LeaveReply](t)(first.local.Leave(t.Context(), &api.LeaveRequest{Force: true}))
	await(t, "the network goes with the leave", func() bool { return own.all() == "start remove end" })
}

// A locked manager's tasks go on, and so does what connects them.
func TestNetworkOfALockedManager(t *testing.T) {
	p := newPlace(t)
	var w wires
	p.cfg.Network = w.start
	p.start()
	_, to := p.newKey()
	must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Advertise: p.cfg.Listen, Autolock: true, UnlockRecipient: to}))
	p.stop()
	await(t, "the client to end", func() bool { return w.all() == "start end" })
	p.start()
	if state := p.info().State; state != StateLocked {
		t.Fatalf("the daemon is %s, want it locked", state)
	}
	await(t, "the locked daemon keeps the network", func() bool { return w.all() == "start end start" })
	if _, err := p.local.Leave(t.Context(), &api.LeaveRequest{Force: true}); err != nil {
		t.Fatalf("Leave = %v [%s]", err, warden.CodeOf(api.FromError(err)))
	}
	await(t, "the network goes with the leave", func() bool { return w.all() == "start end start remove end" })
}

// stopping is a network whose removal meets the end of the daemon. Like the real network, it can
// then be removed only if its client still runs.
type stopping struct {
	wires
	client context.Context
	at     *place
	ended  chan error
}

func (s *stopping) start(ctx context.Context) (Network, error) {
	s.client = ctx
	return s, nil
}

func (s *stopping) Remove(ctx context.Context) error {
	go func() { s.ended <- s.at.stop() }()
	for {
		if _, err := s.at.local.Info(ctx, &api.InfoRequest{}); err != nil {
			break
		}
	}
	if err := s.client.Err(); err != nil {
		return err
	}
	return s.wires.Remove(ctx)
}

func TestNetworkGoesWhileTheDaemonStops(t *testing.T) {
	first, worker := newPlace(t), newPlace(t)
	own, its := &stopping{at: first, ended: make(chan error)}, &stopping{at: worker, ended: make(chan error)}
	first.cfg.Network, worker.cfg.Network = own.start, its.start
	first.start()
	must[*api.InitReply](t)(first.local.Init(t.Context(), &api.InitRequest{Advertise: first.cfg.Listen}))
	worker.start()
	joined := worker.join(first, api.Role_ROLE_WORKER)
	must[*api.RemoveNodeReply](t)(first.ctl.RemoveNode(t.Context(), &api.RemoveNodeRequest{Reference: joined.NodeId, Force: true}))
	if err := <-its.ended; err != nil || its.all() != "remove" || exists(worker.path(keyFile)) {
		t.Errorf("the evicted daemon ended with %v after %q, want no network and no key", err, its.all())
	}
	// The daemon ends before it answers.
	first.local.Leave(t.Context(), &api.LeaveRequest{Force: true})
	if err := <-own.ended; err != nil || own.all() != "remove" || exists(first.path(keyFile)) {
		t.Errorf("the leaving daemon ended with %v after %q, want no network and no key", err, own.all())
	}
}

// The agent reports an eviction in a new goroutine, which needs the network's client. A daemon that
// stops before the goroutine has run must keep that client until the goroutine is done.
func TestShutDownWaitsForAnEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w wires
		d, late := &Daemon{env: env{node: new(nodeState)}, network: networkClient{running: &w, stop: func() { w.did("end") }}}, make(chan struct{})
		d.evicting.Go(func() {
			<-late
			d.op.Lock()
			defer d.op.Unlock()
			d.network.end(true)
		})
		go d.shutDown()
		synctest.Wait()
		close(late)
		synctest.Wait()
		if got, want := w.all(), "remove end"; got != want {
			t.Errorf("the network saw %q, want %q", got, want)
		}
	})
}
