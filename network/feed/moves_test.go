package feed

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden/api"
	"warden/network"
)

// copyOf returns the network state that node id would have received from a manager with state s.
func copyOf(s *state, id string) *network.State {
	state := expected(s, id)
	for _, scope := range state.Scopes {
		scope.Index = s.index
	}
	return state
}

type fataler interface{ Fatalf(string, ...any) }

// move connects node id, which has a copy of the state from, to a manager. It reports whether the
// manager sent any scope in full.
func (c *cluster) move(t fataler, id string, from *state, to *manager) (whole bool) {
	state := copyOf(from, id)
	subscriber := to.feed.Follow(id, c.now().nodes[id].Zone, state.Greeting(), func() {})
	defer subscriber.Close()
	return c.converge(t, state, subscriber)
}

// converge applies all pending sets to state, and fails the test unless the result matches the
// newest state. It reports whether any scope was sent in full.
func (c *cluster) converge(t fataler, state *network.State, subscriber *Subscriber) (whole bool) {
	id, had := subscriber.nodeID, state.Have()
	for set := subscriber.Next(); set != nil; set = subscriber.Next() {
		var m api.NetworkSet
		if err := proto.Unmarshal(slices.Concat(set.Parts...), &m); err != nil {
			t.Fatalf("Unmarshal of a set: %v", err)
		}
		if _, err := state.Take(&m); err != nil {
			t.Fatalf("Take(%v) = %v", &m, err)
		}
		whole = whole || slices.ContainsFunc(m.Scopes, (*api.NetworkScope).GetWhole)
	}
	if got, want := text(state), text(expected(c.now(), id)); got != want {
		t.Fatalf("node %s came with %v and knows\n%s\n\nwant\n%s", id, had, got, want)
	}
	return whole
}

// TestNodesComeFromAnyIndex checks that a manager that applied the history in batches can update a
// node whose copy is from any index of that history.
func TestNodesComeFromAnyIndex(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCluster(t)
		c.putNode("mover", "a", true)
		c.putNode("other", "b", true)
		c.putService(80)
		m := c.newManager()
		for range 8 {
			for range rapid.IntRange(1, 5).Draw(t, "batch") {
				c.randomChange()
			}
			c.catchUp(m)
		}
		id, _ := pick(t, c.now().nodes)
		for _, s := range c.history {
			if s.nodes[id] != nil {
				c.move(t, id, s, m)
			}
		}
	})
}

func (c *cluster) putNode(id, zone string, connects bool) {
	n := &api.Node{Id: id, Zone: zone, Ip: "192.0.2.1"}
	if connects {
		n.Network = &api.NodeNetwork{Number: uint32(c.now().index)}
	}
	c.change(api.Kind_KIND_NODE, id, func(s *state) { s.nodes[id] = n })
}

// putService creates or replaces the service web in zone a. Its ports are also published in zone b.
func (c *cluster) putService(ports ...uint32) {
	web := &api.Service{Id: "web", Spec: &api.ServiceSpec{Name: "web", Task: &api.TaskSpec{Zone: "a", Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}}}}
	for _, p := range ports {
		web.Ports = append(web.Ports, &api.PortConfig{Published: p, Mode: api.PublishMode_PUBLISH_INGRESS, Zones: []string{"b"}})
	}
	c.change(api.Kind_KIND_SERVICE, web.Id, func(s *state) { s.services[web.Id] = web })
}

func (c *cluster) putTask(at api.TaskState) {
	c.change(api.Kind_KIND_TASK, "task", func(s *state) {
		s.tasks["task"] = &api.Task{Id: "task", ServiceId: "web", NodeId: "mover", Spec: s.services["web"].Spec.Task, Address: "10.192.2.1",
			DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: at}}
	})
}

// TestNodesComeFromInsideABatch lets a manager apply two changes in one batch. Only a node that has
// the first change but not the second should receive a scope in full.
func TestNodesComeFromInsideABatch(t *testing.T) {
	for _, batch := range []struct {
		name    string
		changes func(*cluster)
	}{
		{"a node connects and is removed", func(c *cluster) {
			c.putNode("other", "b", true)
			c.change(api.Kind_KIND_NODE, "other", func(s *state) { delete(s.nodes, "other") })
		}},
		{"a node connects and its zone is parted", func(c *cluster) { c.putNode("other", "b", true); c.putService() }},
		{"a task starts and its port is closed", func(c *cluster) { c.putTask(api.TaskState_TASK_RUNNING); c.putService() }},
		{"a task starts and fails", func(c *cluster) { c.putTask(api.TaskState_TASK_RUNNING); c.putTask(api.TaskState_TASK_FAILED) }},
	} {
		t.Run(batch.name, func(t *testing.T) {
			c := newCluster(nil)
			c.putNode("mover", "a", true)
			c.putNode("other", "b", false)
			c.putService(80)
			m, before := c.newManager(), c.now().index
			batch.changes(c)
			c.catchUp(m)
			for i, want := range []bool{false, true, false} {
				if got := c.move(t, "mover", c.history[int(before)-1+i], m); got != want {
					t.Errorf("a node that has %d of the changes gets whole scopes: %t, want %t", i, got, want)
				}
			}
		})
	}
}

// TestNodesComeFromALostHistory simulates a recovery or a restored backup. The cluster has lost
// changes that a node already has, and reuses their raft indexes.
func TestNodesComeFromALostHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost, c := newCluster(nil), newCluster(nil)
		lost.putNode("mover", "a", true)
		lost.putNode("forgotten", "a", true)
		c.putNode("mover", "a", true)
		m, state, woken := c.newManager(), copyOf(lost.now(), "mover"), make(chan time.Time, 2)

		subscriber := m.feed.Follow("mover", "a", state.Greeting(), func() { woken <- time.Now() })
		came := <-woken
		if subscriber.Next() != nil {
			t.Fatal("a manager that may just be behind set the node back")
		}
		if waited := (<-woken).Sub(came); waited != aheadMax {
			t.Errorf("the node waited for %v, want %v", waited, aheadMax)
		}
		c.converge(t, state, subscriber)
		subscriber.Close()
		for id, index := range state.Have() {
			if index != c.now().index {
				t.Errorf("scope %s has index %d, want %d", id, index, c.now().index)
			}
		}

		// The cluster reaches the node's index again, but with different content.
		c.putNode("new", "a", true)
		c.catchUp(m)
		c.move(t, "mover", lost.now(), m)
	})
}

// TestNodesWithoutSumsGetAll checks that a node of an older version, which sends no checksums,
// receives its scopes in full.
func TestNodesWithoutSumsGetAll(t *testing.T) {
	c := newCluster(nil)
	c.putNode("mover", "a", true)
	state := copyOf(c.now(), "mover")
	if !c.converge(t, state, c.newManager().feed.Follow("mover", "a", &api.NetworkAck{Have: state.Have()}, func() {})) {
		t.Error("the manager relied on the indexes")
	}
}

// TestALaterContentWithTheSameSumDoesNotCount simulates a hostile worker that steers the checksum
// of a changed scope back to that of a disconnected node's copy. The node must still receive the
// changes.
func TestALaterContentWithTheSameSumDoesNotCount(t *testing.T) {
	c := newCluster(nil)
	c.putNode("mover", "a", true)
	c.putService(80)
	m, then := c.newManager(), c.now()
	ports := m.feed.world.scope(network.PortsScope("a"))
	sum := ports.sum
	c.putService(81)
	c.catchUp(m)
	ports.sum = sum
	c.move(t, "mover", then, m)
	ports.forget(len(ports.log))
	c.move(t, "mover", then, m)
}

// TestRestartedManagerSendsNoLargeScopeAgain starts a manager at a later index than the node's. The
// manager does not know how old its entries are, so only the digest can show that the node has
// them.
func TestRestartedManagerSendsNoLargeScopeAgain(t *testing.T) {
	s := newSite(t, 1200)
	n := s.connect(nil, s.feed, "n1")
	n.catchUp()
	s.index += 10
	if bytes := s.connect(n, s.newFeed(), "n1").catchUp(); bytes > 100 {
		t.Errorf("the node got %d bytes, want no entries", bytes)
	}
	s.removeNode("n2")
	s.index += 10
	forged, peers := s.newFeed(), network.PeersScope("a")
	forged.world.scopes[peers].sum = s.feed.world.scopes[peers].sum
	if s.connect(n, forged, "n1").catchUp(); n.Peers().Peers["n2"] != nil {
		t.Error("a forged checksum has hidden a removal")
	}
}
