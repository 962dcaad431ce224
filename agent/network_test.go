package agent_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/network"
	"warden/store"
)

// fakeNetwork simulates the network process of a host. It outlives the agents that use it.
type fakeNetwork struct {
	mu       sync.Mutex // guards the fields below
	changed  chan struct{}
	state    network.State
	attached map[string]string // network namespaces by task ID
	calls    []string
	ready    map[string]bool
	ports    *api.TaskReady // what the network says about the ports of each task
	version  string
	busy     time.Duration // how long a stopping task keeps receiving new connections
	drains   int           // number of calls of Drain
}

var _ agent.Network = (*fakeNetwork)(nil)

func newFakeNetwork() *fakeNetwork {
	return &fakeNetwork{changed: make(chan struct{}), attached: map[string]string{}, ready: map[string]bool{}, version: "1"}
}

func (n *fakeNetwork) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	close(n.changed)
	n.changed = make(chan struct{})
}

func (n *fakeNetwork) Feed(manager grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
	n.mu.Lock()
	have := n.state.Have()
	n.mu.Unlock()
	if err := manager.Send(&api.NetworkAck{Have: have}); err != nil {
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
		n.change(func() { _, err = n.state.Take(set) })
		if err != nil {
			return err
		}
		if err := manager.Send(&api.NetworkAck{Index: set.GetIndex()}); err != nil {
			return err
		}
	}
}

func (n *fakeNetwork) Attach(ctx context.Context, task *api.Task, netns string) error {
	for {
		n.mu.Lock()
		knows, changed := n.state.Knows(task), n.changed
		n.mu.Unlock()
		if knows {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	n.change(func() { n.attached[task.GetId()] = netns; n.calls = append(n.calls, "attach") })
	return nil
}

func (n *fakeNetwork) Detach(_ context.Context, id string) error {
	n.change(func() { delete(n.attached, id); delete(n.ready, id); n.calls = append(n.calls, "detach") })
	return nil
}

func (n *fakeNetwork) Drain(ctx context.Context, _ string) error {
	n.mu.Lock()
	busy := n.busy
	n.drains++
	n.mu.Unlock()
	select {
	case <-time.After(busy):
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (n *fakeNetwork) Watch(ctx context.Context, f func(*api.PlaneStatus)) {
	for last := n.version; ctx.Err() == nil; {
		n.mu.Lock()
		if n.version != last {
			f(&api.PlaneStatus{Report: &api.NetworkReport{Trouble: "it does not run"}})
		}
		last = n.version
		s := &api.PlaneStatus{Version: n.version, Report: &api.NetworkReport{Keys: []*api.TunnelKey{{PublicKey: make([]byte, 32), Port: 51820}}, Trouble: "a\nb"}}
		for id, ready := range n.ready {
			s.Tasks = append(s.Tasks, &api.TaskReady{TaskId: id, Ready: ready,
				Silent: n.ports.GetSilent(), Ipv6: n.ports.GetIpv6(), OnlyIpv6: n.ports.GetOnlyIpv6()})
		}
		changed := n.changed
		n.mu.Unlock()
		f(s)
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (n *fakeNetwork) Check(_ context.Context, r *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	return &api.CheckNetworkReply{Findings: []*api.NetworkFinding{{Class: "test", Text: "address " + r.GetAddress()}}}, nil
}

func (n *fakeNetwork) has(id string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.attached[id]
}

// connected returns a cluster whose node has a network process. The task web is in the network own,
// and no task of the node is in the network other.
func connected(t *testing.T) (c *cluster, n *fakeNetwork, web *api.Task, own, other *api.Network) {
	n = newFakeNetwork()
	own, other = &api.Network{Id: warden.NewID(), Name: "own", Zones: []string{"default"}}, &api.Network{Id: warden.NewID(), Name: "other", Zones: []string{"default"}}
	c = newCluster(t, func(c *cluster) []*api.Object {
		c.network = n
		c.node.Network = &api.NodeNetwork{Number: 1, Address: "10.192.0.1"}
		web = c.task("host")
		web.Address = "10.192.0.2"
		web.Spec.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkId: own.Id, NetworkName: "own"}}}
		return []*api.Object{store.Wrap(own), store.Wrap(other), store.Wrap(web)}
	})
	return c, n, web, own, other
}

// TestConnectedTask goes through the life of a task with a network of its own.
func TestConnectedTask(t *testing.T) {
	c, n, web, own, other := connected(t)
	c.run()
	c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
	if got := n.has(web.Id); got != "/netns/"+web.Id {
		t.Errorf("the task is attached with the namespace %q", got)
	}
	ready := func() bool { return c.store.View().Task(web.Id).GetStatus().GetReady() }
	if ready() {
		t.Error("the task takes connections before the network says so")
	}
	n.change(func() { n.ready[web.Id] = true })
	c.await("the task to be ready", ready)
	c.await("the node to know that", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.state.Scopes[own.Id].Tasks[web.Id].GetReady()
	})
	n.mu.Lock()
	if n.state.Scopes[other.Id] != nil || n.state.Settings.GetNumber() != 1 {
		t.Errorf("the node knows a network that none of its tasks is in, or not itself: %v", n.state)
	}
	n.mu.Unlock()
	n.change(func() { n.ready[web.Id] = false })
	c.await("the task to be ready no more", func() bool { return !ready() })

	claims := c.dispatcher.Claims()
	if r := claims[0].GetDescription().GetNetwork(); len(r.GetKeys()) != 1 || r.GetTrouble() != "a b" {
		t.Errorf("the node reports the network %v", r)
	}
	reply, err := c.dispatcher.CheckNetwork(t.Context(), c.node.Id, &api.CheckNetworkRequest{TaskId: web.Id, Address: "10.192.0.3"})
	if err != nil || reply.GetFindings()[0].GetText() != "address 10.192.0.3" {
		t.Errorf("CheckNetwork = %v, %v", reply, err)
	}
	for want, bad := range map[warden.Code]*api.CheckNetworkRequest{
		warden.CodeNotFound: {TaskId: warden.NewID()},
		warden.CodeInvalid:  {Address: "x"},
	} {
		if _, err := c.dispatcher.CheckNetwork(t.Context(), c.node.Id, bad); warden.CodeOf(err) != want {
			t.Errorf("CheckNetwork(%v) = %v, want [%s]", bad, err, want)
		}
	}

	const busy = 800 * time.Millisecond
	n.change(func() { n.busy = busy })
	start := time.Now()
	c.setDesired(web.Id, api.TaskState_TASK_SHUTDOWN)
	c.awaitState(web.Id, api.TaskState_TASK_SHUTDOWN)
	if took := time.Since(start); took < busy {
		t.Errorf("the task was told to stop after %s, when other nodes still called it", took)
	}
	c.await("the task to leave the network", func() bool { return n.has(web.Id) == "" })
}

// A task stays connected when the daemon or the network process restarts, and is attached to the
// new network process.
func TestConnectedTaskSurvives(t *testing.T) {
	c, n, web, _, _ := connected(t)
	stop := c.run()
	c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
	n.change(func() { n.ready[web.Id] = true; n.ready["gone"] = true })
	c.await("the task to be ready", func() bool { return c.store.View().Task(web.Id).GetStatus().GetReady() })
	n.change(func() { n.ports = &api.TaskReady{Ipv6: &api.TaskIPv6{}} })
	c.await("the task to take IPv6 clients", func() bool { return c.store.View().Task(web.Id).GetStatus().GetIpv6() != nil })
	stop()
	version := c.store.View().Task(web.Id).GetMeta().GetVersion()
	c.agent = c.newAgent()
	c.runAgent()
	c.await("the adopted task to be attached again", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return slices.Equal(n.calls, []string{"attach", "detach", "attach"})
	})
	if got := c.store.View().Task(web.Id); got.GetMeta().GetVersion() != version || !got.GetStatus().GetReady() {
		t.Errorf("the restart of the daemon changed the task to %v", got.GetStatus())
	}
	n.change(func() { n.version, n.attached = "2", map[string]string{} })
	c.await("a new process to get the task", func() bool { return n.has(web.Id) != "" })

	err := c.agent.StopAll(t.Context())
	n.mu.Lock()
	defer n.mu.Unlock()
	if err != nil || n.drains > 0 {
		t.Errorf("StopAll = %v after %d calls of Drain; a node that leaves does not wait for others", err, n.drains)
	}
}

func TestProgramListensOnlyOnIPv6(t *testing.T) {
	c, n, web, _, _ := connected(t)
	c.run()
	c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
	ports := []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 80}, {Protocol: api.Protocol_PROTOCOL_TCP, Port: 443}}
	n.change(func() { n.ready[web.Id], n.ports = false, &api.TaskReady{Silent: ports, OnlyIpv6: ports[:1]} })
	c.await("a reason", func() bool { return c.store.View().Task(web.Id).Reason() != "" })
	const want = "the program listens on port 80/tcp only over IPv6, but must listen on IPv4 too; nothing listens on port 443/tcp, or only on 127.0.0.1"
	if got := c.store.View().Task(web.Id).Reason(); got != want {
		t.Errorf("Reason() = %q, want %q", got, want)
	}
}

// A task that may not have the network that it asks for is rejected. The other tasks still run.
func TestNetworkRefusals(t *testing.T) {
	var bare, shares, asked, fine *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		c.network, c.hostForbidden = newFakeNetwork(), true
		mode := func(m api.NetworkMode) *api.Task {
			task := c.task("host")
			task.Spec.Network = &api.TaskNetwork{Mode: m}
			return task
		}
		shares, bare, asked, fine = c.task("host"), mode(api.NetworkMode_NETWORK_MODE_OWN), mode(api.NetworkMode_NETWORK_MODE_HOST), mode(api.NetworkMode_NETWORK_MODE_NONE)
		return []*api.Object{store.Wrap(bare), store.Wrap(shares), store.Wrap(asked), store.Wrap(fine)}
	})
	c.run()
	c.awaitState(fine.Id, api.TaskState_TASK_RUNNING)
	for task, want := range map[*api.Task]string{bare: "no address", shares: "forbids", asked: "forbids"} {
		c.awaitState(task.Id, api.TaskState_TASK_REJECTED)
		if got := c.store.View().Task(task.Id).GetStatus().GetError(); !strings.Contains(got, want) {
			t.Errorf("the task's error is %q, want %q in it", got, want)
		}
	}
}
