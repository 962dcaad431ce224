package feed

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden/api"
)

// move has a node come to a manager with the copy that another one gave it at an index, and reports whether it got a scope whole.
func (c *cluster) move(t interface{ Fatalf(string, ...any) }, id string, index uint64, to *manager) (whole bool) {
	state := expected(c.history[index-1], id)
	for _, scope := range state.Scopes {
		scope.Index = index
	}
	follower := to.feed.Follow(id, c.now().nodes[id].Zone, state.Have(), func() {})
	defer follower.Close()
	for set := follower.Next(); set != nil; set = follower.Next() {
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
		t.Fatalf("node %s came with index %d and knows\n%s\n\nwant\n%s", id, index, got, want)
	}
	return whole
}

// A manager takes the history in batches. A node comes to it from each index of that history.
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
				c.move(t, id, s.index, m)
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

// putService puts the service web in zone a. Zone b answers its ports, too.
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

// A manager takes two changes in one batch. Only a node that comes from between them may cost it whole scopes.
func TestNodesComeFromInsideABatch(t *testing.T) {
	for _, batch := range []struct {
		name    string
		whole   bool
		changes func(*cluster)
	}{
		{"a node connects and is removed", true, func(c *cluster) {
			c.putNode("other", "b", true)
			c.change(api.Kind_KIND_NODE, "other", func(s *state) { delete(s.nodes, "other") })
		}},
		{"a node connects and its zone is parted", true, func(c *cluster) { c.putNode("other", "b", true); c.putService() }},
		{"a task starts and its port is closed", true, func(c *cluster) { c.putTask(api.TaskState_TASK_RUNNING); c.putService() }},
		{"a task starts and fails", false, func(c *cluster) { c.putTask(api.TaskState_TASK_RUNNING); c.putTask(api.TaskState_TASK_FAILED) }},
		{"two nodes connect", false, func(c *cluster) { c.putNode("other", "b", true); c.putNode("third", "a", true) }},
	} {
		t.Run(batch.name, func(t *testing.T) {
			c := newCluster(nil)
			c.putNode("mover", "a", true)
			c.putNode("other", "b", false)
			c.putService(80)
			m, before := c.newManager(), c.now().index
			batch.changes(c)
			c.catchUp(m)
			for i, want := range []bool{false, batch.whole, false} {
				if got := c.move(t, "mover", before+uint64(i), m); got != want {
					t.Errorf("a node that has %d of the changes gets whole scopes: %t, want %t", i, got, want)
				}
			}
			for range 2 * gapsMax { // so many that the first gap is merged with others
				c.putService()
				c.putService()
				c.catchUp(m)
			}
			c.move(t, "mover", before+1, m)
		})
	}
}
