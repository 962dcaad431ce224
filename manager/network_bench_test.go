package manager

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/store"
)

// word counts the nodes of a fleet that know that a task takes no connections.
type word struct {
	task string

	mu    sync.Mutex // guards the fields below
	nodes int
	last  time.Time // when the newest of them learned it
}

func (w *word) add(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodes, w.last = w.nodes+n, time.Now()
}

// await returns when the last of the nodes has learned it.
func (w *word) await(nodes int) (time.Time, error) {
	var last time.Time
	err := grows(nodes, func() int {
		w.mu.Lock()
		defer w.mu.Unlock()
		last = w.last
		return w.nodes
	})
	return last, err
}

// grows waits until count returns want. It fails where that has not changed for a minute: on a busy
// machine all takes its time.
func grows(want int, count func() int) error {
	for was, since := -1, time.Now(); ; time.Sleep(5 * time.Millisecond) {
		n := count()
		if n == want {
			return nil
		}
		if n != was {
			was, since = n, time.Now()
		}
		if time.Since(since) > time.Minute {
			return fmt.Errorf("%d of %d, and no change for a minute", n, want)
		}
	}
}

// benchNetwork connects tasks in word alone. Each is ready at once.
type benchNetwork struct {
	f     *fleet
	key   []byte
	ready chan string
	word  *word // that the node was asked for last; used by the one Feed that runs
	knows bool  // … and whether it knows
}

func newBenchNetwork(f *fleet) *benchNetwork {
	n := &benchNetwork{f: f, key: make([]byte, 32), ready: make(chan string, 100)}
	rand.Read(n.key)
	return n
}

// learn notes whether the node still takes the task for one that takes connections. After a break
// the node gets the whole network anew, which does not name a task that has ended meanwhile.
func (n *benchNetwork) learn(set *api.NetworkSet) {
	w := n.f.word.Load()
	if w == nil {
		return
	}
	if n.word != w {
		n.word, n.knows = w, false
	}
	knows := n.knows
	for _, s := range set.Scopes {
		if !warden.ValidID(s.Id) {
			continue
		}
		knows = knows || s.Whole || slices.Contains(s.RemoveTasks, w.task)
		for _, t := range s.PutTasks {
			if t.TaskId == w.task {
				knows = !t.Ready
			}
		}
	}
	if knows != n.knows {
		n.knows = knows
		w.add(map[bool]int{true: 1, false: -1}[knows])
	}
}

func (n *benchNetwork) Feed(manager grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
	if err := manager.Send(&api.NetworkAck{}); err != nil {
		return err
	}
	for {
		set, err := manager.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		n.learn(set)
		if err := manager.Send(&api.NetworkAck{Index: set.Index}); err != nil {
			return err
		}
	}
}

func (n *benchNetwork) Attach(_ context.Context, t *api.Task, _ string) error {
	n.ready <- t.Id
	return nil
}

func (n *benchNetwork) Detach(context.Context, string) error { return nil }

func (n *benchNetwork) Drain(context.Context, string) error { return nil }

func (n *benchNetwork) Watch(ctx context.Context, f func(*api.PlaneStatus)) {
	s := &api.PlaneStatus{Version: "1", Report: &api.NetworkReport{Keys: []*api.TunnelKey{{PublicKey: n.key, Port: 51820}}}}
	for {
		f(s)
		select {
		case id := <-n.ready:
			s = &api.PlaneStatus{Version: "1", Tasks: []*api.TaskReady{{TaskId: id, Ready: true}}}
		case <-ctx.Done():
			return
		}
	}
}

func (n *benchNetwork) Check(context.Context, *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	return &api.CheckNetworkReply{}, nil
}

// calm runs everything, and does nothing.
type calm struct{ idle }

func (calm) Ability(kind string) (executor.Ability, bool) {
	return executor.Ability{Kind: kind, Executor: "calm"}, kind == warden.KindHost
}

func (calm) Start(ctx context.Context, s executor.Spec) (executor.Task, error) {
	if s.Connect != nil {
		if err := s.Connect(ctx, "/none"); err != nil {
			return nil, err
		}
	}
	return &calmTask{id: s.TaskID, ended: make(chan struct{})}, nil
}

type calmTask struct {
	id    string
	once  sync.Once
	ended chan struct{}
}

func (t *calmTask) ID() string    { return t.id }
func (t *calmTask) Netns() string { return "/none" }
func (t *calmTask) Refresh(context.Context, []executor.SecretFile, []executor.SecretFile) error {
	return nil
}
func (t *calmTask) Health(context.Context, func(executor.Health)) error { return nil }
func (t *calmTask) Wait(ctx context.Context) (executor.Exit, error) {
	return executor.Exit{}, executor.Await(ctx, t.ended)
}
func (t *calmTask) Stop(context.Context, time.Duration) error {
	t.once.Do(func() { close(t.ended) })
	return nil
}
func (t *calmTask) Remove(ctx context.Context) error { return t.Stop(ctx, 0) }
func (t *calmTask) Logs(context.Context, executor.LogOptions, func(executor.Line) error) error {
	return nil
}

// BenchmarkNetwork has 1,000 nodes with a task each in one network, and measures from the proposal
// that a task is to stop until the last of them has been told: First after a quiet time, Following
// where two changes went out just before, so that this one waits for its batch.
//
// Each node has a service of its own, so that it keeps a task: a node without one is told nothing
// of the network.
//
// The simulated nodes share the cores with the manager, and take some 40 % of the processor time of
// a change (nodes-cpu-ms/change).
//
// Limit: 0.05 ms of the manager's CPU for each node. In Following, changes go out every 200 ms.
func BenchmarkNetwork(b *testing.B) {
	const nodes = 1000
	c, fleet := newCluster(b, func(c *api.Cluster) { c.ApplyVersion = warden.ApplyVersion }), newClients(b)
	defer c.first.stop()
	defer fleet.end()
	fleet.do(order{Do: "sessions", Address: c.first.address, Token: c.benchToken(), Clients: 100, Number: nodes, Networks: true})
	var ids []string
	await := func(what string, count func() int) {
		b.Helper()
		if err := grows(nodes, count); err != nil {
			b.Fatalf("%s: %v", what, err)
		}
	}
	await("nodes with a place in the network", func() int {
		ids = nil
		for _, node := range c.first.m.store.View().Nodes() {
			if node.Connects() {
				ids = append(ids, node.Id)
			}
		}
		return len(ids)
	})
	network := &api.Network{Id: warden.NewID(), Name: "web", Zones: []string{warden.DefaultZone}}
	c.propose(store.Put(network, 0))
	var ops []*api.Operation
	for i, id := range ids {
		ops = append(ops, store.Put(&api.Service{Id: warden.NewID(), Spec: &api.ServiceSpec{Name: fmt.Sprint("web", i), Replicas: 1, Task: &api.TaskSpec{
			Image: warden.KindHost, Command: []string{"true"}, Zone: warden.DefaultZone, Constraints: []string{"node.id==" + id}, Resources: &api.Resources{}, Restart: api.RestartCondition_RESTART_ANY,
			Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkId: network.Id, NetworkName: "web"}}},
		}}}, 0))
	}
	for batch := range slices.Chunk(ops, 200) {
		c.propose(batch...)
	}
	ready := func() (all []*api.Task) {
		for _, t := range c.first.m.store.View().Tasks() {
			if t.GetStatus().GetReady() && t.DesiredState == api.TaskState_TASK_RUNNING {
				all = append(all, t)
			}
		}
		return all
	}
	stop := func(t *api.Task) {
		next := api.Clone(t)
		next.DesiredState = api.TaskState_TASK_SHUTDOWN
		c.propose(store.Put(next, next.Meta.Version))
	}
	for _, way := range []struct {
		name   string
		before int // changes that go out just before
	}{{"First", 0}, {"Following", 2}} {
		b.Run(way.name, func(b *testing.B) {
			var sum, longest time.Duration
			var used, theirs float64
			for b.Loop() {
				b.StopTimer()
				var all []*api.Task
				await("tasks that are ready", func() int { all = ready(); return len(all) })
				time.Sleep(2 * batchQuiet)
				last := all[way.before]
				fleet.do(order{Do: "watch", Token: last.Id})
				for _, t := range all[:way.before] {
					stop(t)
				}
				b.StartTimer()
				before, start := cpu(), time.Now()
				stop(last)
				r := fleet.do(order{Do: "told", Number: nodes})
				took := time.Unix(0, r.At).Sub(start)
				sum, longest, used, theirs = sum+took, max(longest, took), used+cpu()-before, theirs+r.CPU
			}
			b.ReportMetric(float64(sum.Milliseconds())/float64(b.N), "ms-until-all-know")
			b.ReportMetric(float64(longest.Milliseconds()), "ms-at-most")
			b.ReportMetric(used*1e3/float64(b.N), "manager-cpu-ms/change")
			b.ReportMetric(theirs*1e3/float64(b.N), "nodes-cpu-ms/change")
		})
	}
}

// batchQuiet is longer than the feed gathers changes.
const batchQuiet = 200 * time.Millisecond
