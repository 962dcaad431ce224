package feed

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/network"
	"warden/store"
)

// cluster simulates a cluster. It holds the history of the state, managers that have seen part of
// the history, and nodes that follow these managers.
type cluster struct {
	t        *rapid.T
	history  []*state    // history[i] is the state at raft index i+1
	changes  []store.Key // changes[i] leads from history[i] to history[i+1]
	managers []*manager
	nodes    map[string]*fed
	ids      int
}

// manager is a simulated manager. Its store is at raft index view, and its feed has been notified
// of the changes up to index told.
type manager struct {
	feed       *Feed
	view, told uint64
}

// fed is a simulated node, with its copy of the network state and its current feed.
type fed struct {
	state      network.State
	subscriber *Subscriber
}

func newCluster(t *rapid.T) *cluster {
	first := newState()
	for _, z := range []string{"a", "b", "c"} {
		first.zones[z] = &api.Zone{Id: z, Name: z}
	}
	return &cluster{t: t, history: []*state{first}, nodes: map[string]*fed{}}
}

func (c *cluster) now() *state { return c.history[len(c.history)-1] }

func (c *cluster) change(kind api.Kind, id string, f func(*state)) {
	next := c.now().next()
	f(next)
	if task := next.tasks[id]; task != nil {
		task.Meta = &api.Meta{Index: next.index}
	}
	c.history, c.changes = append(c.history, next), append(c.changes, store.Key{Kind: kind, ID: id})
}

func (c *cluster) id(what string) string {
	c.ids++
	if what == "network" {
		return fmt.Sprintf("%025d", c.ids)
	}
	return fmt.Sprint(what, c.ids)
}

func pick[V any](t *rapid.T, m map[string]V) (id string, ok bool) {
	if len(m) == 0 {
		return "", false
	}
	return rapid.SampledFrom(slices.Sorted(maps.Keys(m))).Draw(t, "id"), true
}

func (c *cluster) newManager() *manager {
	m := &manager{view: c.now().index, told: c.now().index}
	m.feed = &Feed{world: newWorld(), subscribers: map[string]map[*Subscriber]bool{}, ahead: map[*Subscriber]*time.Timer{}, view: func() view { return c.history[m.view-1] }}
	m.feed.take(store.Changes{Resync: true})
	return m
}

// learn advances the manager's store to index view, and notifies its feed of the changes up to
// index told.
func (c *cluster) learn(m *manager, view, told uint64) {
	m.view = max(m.view, view)
	if told = min(told, m.view); told <= m.told {
		return
	}
	m.feed.take(store.Changes{Keys: c.changes[m.told-1 : told-1], Index: told})
	m.told = told
}

// catchUp gives the manager the rest of the history in one batch, and expires lingering
// subscriptions.
func (c *cluster) catchUp(m *manager) {
	c.learn(m, c.now().index, c.now().index)
	m.feed.tidy(time.Now().Add(2 * lingers))
}

// feed applies up to most pending sets to node n.
func (c *cluster) feed(n *fed, most int) {
	for ; most > 0 && n.subscriber != nil; most-- {
		set := n.subscriber.Next()
		if set == nil {
			return
		}
		var m api.NetworkSet
		if err := proto.Unmarshal(slices.Concat(set.Parts...), &m); err != nil {
			c.t.Fatalf("Unmarshal of a set: %v", err)
		}
		if m.Index != set.Index || set.Size() > warden.MessageMax {
			c.t.Fatalf("the set has index %d, want %d, and %d bytes", m.Index, set.Index, set.Size())
		}
		if _, err := n.state.Take(&m); err != nil {
			c.t.Fatalf("Take(%v) = %v", &m, err)
		}
	}
}

func (c *cluster) connect(id string, m *manager) *fed {
	n := c.nodes[id]
	if n == nil {
		n = &fed{}
		c.nodes[id] = n
	}
	if n.subscriber != nil {
		n.subscriber.Close()
	}
	n.subscriber = m.feed.Follow(id, c.now().nodes[id].Zone, n.state.Greeting(), func() {})
	return n
}

// randomChange changes the state in a way that the rules of the store allow.
func (c *cluster) randomChange() {
	t, s := c.t, c.now()
	zones := []string{"a", "b", "c"}
	zone := rapid.SampledFrom(zones)
	switch rapid.IntRange(0, 14).Draw(t, "change") {
	case 0:
		id := c.id("node")
		n := &api.Node{Id: id, Zone: zone.Draw(t, "zone"), Ip: "192.0.2.1"}
		if rapid.Bool().Draw(t, "connects") {
			n.Network = &api.NodeNetwork{Number: uint32(c.ids), Address: fmt.Sprint("10.192.0.", c.ids)}
		}
		c.change(api.Kind_KIND_NODE, id, func(s *state) { s.nodes[id] = n })
	case 1:
		if id, ok := pick(t, s.nodes); ok {
			c.change(api.Kind_KIND_NODE, id, func(s *state) {
				n := api.Clone(s.nodes[id])
				n.Network = &api.NodeNetwork{Number: uint32(c.ids), Address: fmt.Sprint("10.192.1.", len(c.history)%250), Keys: []*api.TunnelKey{{Epoch: s.index}}}
				s.nodes[id] = n
			})
		}
	case 2:
		if id, ok := pick(t, s.nodes); ok && len(s.nodes) > 2 {
			c.change(api.Kind_KIND_NODE, id, func(s *state) { delete(s.nodes, id) })
			for _, task := range c.now().Tasks() {
				if task.NodeId == id {
					c.change(api.Kind_KIND_TASK, task.Id, func(s *state) { delete(s.tasks, task.Id) })
				}
			}
		}
	case 3:
		id := c.id("network")
		n := &api.Network{Id: id, Name: "n" + id, Zones: slices.Compact([]string{zone.Draw(t, "zone"), zone.Draw(t, "zone")})}
		c.change(api.Kind_KIND_NETWORK, id, func(s *state) { s.networks[id] = n })
	case 4:
		if id, ok := pick(t, s.networks); ok && !slices.ContainsFunc(s.Tasks(), func(t *api.Task) bool { return slices.Contains(t.Spec.NetworkIDs(), id) }) &&
			!slices.ContainsFunc(s.Services(), func(s *api.Service) bool { return slices.Contains(s.Spec.Task.NetworkIDs(), id) }) {
			c.change(api.Kind_KIND_NETWORK, id, func(s *state) { delete(s.networks, id) })
		}
	case 5, 6:
		id, known := pick(t, s.services)
		if !known || rapid.Bool().Draw(t, "new") {
			id = c.id("service")
		}
		spec := &api.TaskSpec{Zone: zone.Draw(t, "zone"), Container: &api.Container{Hostname: id}, Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}}
		if net, ok := pick(t, s.networks); ok {
			spec.Network.Networks = []*api.NetworkAttachment{{NetworkId: net}}
		}
		next := &api.Service{Id: id, Spec: &api.ServiceSpec{Name: id, Task: spec}}
		if rapid.Bool().Draw(t, "publishes") {
			next.Ports = []*api.PortConfig{{Published: 80, Mode: api.PublishMode_PUBLISH_INGRESS, Zones: rapid.SliceOfN(zone, 0, 2).Draw(t, "zones")}}
		}
		c.change(api.Kind_KIND_SERVICE, id, func(s *state) { s.services[id] = next })
	case 7, 8:
		id, ok := pick(t, s.services)
		node, is := pick(t, s.nodes)
		if ok && is {
			task := c.id("task")
			c.change(api.Kind_KIND_TASK, task, func(s *state) {
				s.tasks[task] = &api.Task{Id: task, ServiceId: id, NodeId: node, Spec: s.services[id].Spec.Task, Address: fmt.Sprint("10.192.2.", c.ids%250),
					DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: api.TaskState_TASK_ASSIGNED}}
			})
		}
	case 9:
		if id, ok := pick(t, s.services); ok {
			c.change(api.Kind_KIND_SERVICE, id, func(s *state) { delete(s.services, id) })
		}
	case 10:
		if id, ok := pick(t, s.networks); ok {
			n := api.Clone(s.networks[id])
			n.Zones = slices.Compact([]string{zone.Draw(t, "zone"), zone.Draw(t, "zone")})
			c.change(api.Kind_KIND_NETWORK, id, func(s *state) { s.networks[id] = n })
		}
	case 11:
		next := api.Clone(s.cluster)
		c.change(api.Kind_KIND_CLUSTER, next.Id, func(s *state) { s.cluster = next })
	default:
		if id, ok := pick(t, s.tasks); ok {
			c.change(api.Kind_KIND_TASK, id, func(s *state) {
				task := api.Clone(s.tasks[id])
				switch rapid.IntRange(0, 3).Draw(t, "step") {
				case 0:
					if !task.Status.State.Ended() {
						task.Status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Ready: rapid.Bool().Draw(t, "ready")}
					}
				case 1:
					task.DesiredState = api.TaskState_TASK_SHUTDOWN
				case 2:
					task.Status = &api.TaskStatus{State: api.TaskState_TASK_SHUTDOWN}
				case 3:
					delete(s.tasks, id)
					return
				}
				s.tasks[id] = task
			})
		}
	}
}

// TestNodesLoseNoChange checks that every node ends up with the correct network state, including
// nodes that connect only at the end. The managers lag behind each other, and nodes switch managers
// in the middle of updates.
func TestNodesLoseNoChange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCluster(t)
		c.managers = []*manager{c.newManager(), c.newManager()}
		any := func() *manager { return rapid.SampledFrom(c.managers).Draw(t, "manager") }
		for range rapid.IntRange(1, 120).Draw(t, "steps") {
			switch rapid.IntRange(0, 7).Draw(t, "step") {
			case 0, 1, 2:
				c.randomChange()
			case 3, 4:
				m := any()
				view := m.view + uint64(rapid.IntRange(0, 5).Draw(t, "view"))
				c.learn(m, min(view, c.now().index), m.told+uint64(rapid.IntRange(0, 5).Draw(t, "told")))
			case 5:
				if id, ok := pick(t, c.now().nodes); ok {
					c.feed(c.connect(id, any()), rapid.IntRange(0, 3).Draw(t, "sets"))
				}
			case 6:
				if id, ok := pick(t, c.nodes); ok {
					c.feed(c.nodes[id], rapid.IntRange(0, 3).Draw(t, "sets"))
				}
			case 7:
				c.managers[rapid.IntRange(0, 1).Draw(t, "restarted")] = c.newManager()
			}
		}
		for _, m := range c.managers {
			c.catchUp(m)
		}
		for _, id := range slices.Sorted(maps.Keys(c.now().nodes)) {
			n := c.nodes[id]
			if n == nil || n.subscriber == nil || !slices.ContainsFunc(c.managers, func(m *manager) bool { return m.feed == n.subscriber.f }) {
				n = c.connect(id, any())
			}
			c.feed(n, 1000)
			want := text(expected(c.now(), id))
			if got := text(&n.state); got != want {
				t.Fatalf("node %s knows\n%s\n\nwant\n%s", id, got, want)
			}
			for _, task := range c.now().Tasks() {
				if task.NodeId == id && c.now().nodes[id].Network != nil && taskOf(task) != nil && !n.state.Knows(task) {
					t.Fatalf("node %s, with index %d, does not know that it knows all that task %v needs", id, n.state.Index, task)
				}
			}
		}
	})
}
