package feed

import (
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/network"
)

// A task's host name is shared in lower case, with its slot filled in. Reserved names and the
// node's name are not shared, nor are dotted names of the first edition.
func TestSharedHostname(t *testing.T) {
	const edition = warden.FirstEdition
	for _, c := range []struct {
		edition        uint32
		hostname, want string
	}{
		{edition, "", ""},
		{0, "DB.", "db"},
		{0, "mail.example.com", ""},
		{edition, "Mail.example.com", "mail.example.com"},
		{edition, "db-{{.Task.Slot}}", "db-2"},
		{edition, "{{.Node.Hostname}}", ""},
		{edition, "db-{{.Task.Slot}}.example.com.", "db-2.example.com"},
		{0, "{{.Node.Hostname}}", ""},
		{edition, "Tasks.db", ""},
		{edition, "1.2.0.192.in-addr.arpa", ""},
		{0, "localhost", ""},
		{edition, "app.localhost", ""},
	} {
		task := &api.Task{Slot: 2, Node: &api.TaskNode{Hostname: "w1.example.com"},
			Spec: &api.TaskSpec{Edition: c.edition, Templates: true, Container: &api.Container{Hostname: c.hostname}}}
		if got := sharedHostname(task); got != c.want {
			t.Errorf("sharedHostname(%q, edition %d) = %q, want %q", c.hostname, c.edition, got, c.want)
		}
	}
}

const backID = "0000000000000000000000001"

// withTask returns a cluster whose node "mover" has a task of web in the network "back".
func withTask() *cluster {
	c := newCluster(nil)
	c.putNode("mover", "a", true)
	c.change(api.Kind_KIND_NETWORK, backID, func(s *state) { s.networks[backID] = &api.Network{Id: backID, Name: "back", Zones: []string{"a"}} })
	c.putService(80)
	spec := c.now().services["web"].Spec.Task
	spec.Network.Networks, spec.Container = []*api.NetworkAttachment{{NetworkId: backID, NetworkName: "back"}}, &api.Container{Hostname: "www"}
	c.putTask(api.TaskState_TASK_ASSIGNED)
	c.now().tasks["task"].Slot = 3
	return c
}

func TestTasksHaveNamesOnlyInTheirNetworks(t *testing.T) {
	c := withTask()
	m := c.newManager()
	n := c.connect("mover", m)
	check := func(scope string, want *api.TaskEndpoint) {
		t.Helper()
		c.feed(n, 10)
		want.TaskId, want.ServiceId, want.Address = "task", "web", "10.192.2.1"
		if got := n.state.Scopes[scope].Tasks["task"]; !proto.Equal(got, want) {
			t.Errorf("scope %s has %v, want %v", scope, got, want)
		}
	}
	check(backID, &api.TaskEndpoint{Hostname: "www", Slot: "3"})
	check(network.PortsScope("a"), &api.TaskEndpoint{})

	c.change(api.Kind_KIND_TASK, "task", func(s *state) {
		global := api.Clone(s.tasks["task"])
		global.OnlyNode, global.DesiredState = "mover", api.TaskState_TASK_SHUTDOWN
		s.tasks["task"] = global
	})
	c.catchUp(m)
	check(backID, &api.TaskEndpoint{Hostname: "www", Slot: "mover", Stopping: true})

	// An older node keeps the names as unknown fields, and must arrive at the same checksum.
	entry := n.state.Scopes[backID].Tasks["task"]
	unknown := protowire.AppendString(protowire.AppendTag(nil, 7, protowire.BytesType), "www")
	unknown = protowire.AppendString(protowire.AppendTag(unknown, 8, protowire.BytesType), "mover")
	unknown = protowire.AppendVarint(protowire.AppendTag(unknown, 9, protowire.VarintType), 1)
	entry.Hostname, entry.Slot, entry.Stopping = "", "", false
	entry.ProtoReflect().SetUnknown(unknown)
	if got, want := network.Sum(n.state.Greeting().Sums[backID]), m.feed.world.scopes[backID].sum; got != want {
		t.Errorf("an older node has the checksum %x, want %x", got, want)
	}
}

// The stopping tasks of a removed network keep their scope. The network must not open its way out.
func TestRemovedNetworkOutlivesItsTasks(t *testing.T) {
	c := withTask()
	early := c.newManager()
	c.change(api.Kind_KIND_SERVICE, "web", func(s *state) { delete(s.services, "web") })
	c.change(api.Kind_KIND_NETWORK, backID, func(s *state) { delete(s.networks, backID) })
	c.catchUp(early)
	for m, internal := range map[*manager]bool{early: false, c.newManager(): true} {
		n := &fed{subscriber: m.feed.Follow("mover", "a", &api.NetworkAck{}, func() {})}
		c.feed(n, 10)
		n.subscriber.Close()
		scope, want := n.state.Scopes[backID], &api.Network{Id: backID, Name: "back", Internal: internal}
		if scope == nil || !proto.Equal(scope.Network, want) || scope.Tasks["task"] == nil {
			t.Errorf("a node knows\n%s\nwant the task, and the network %v", text(&n.state), want)
		}
	}
	c.change(api.Kind_KIND_TASK, "task", func(s *state) { delete(s.tasks, "task") })
	c.catchUp(early)
	if early.feed.world.scopes[backID] != nil {
		t.Error("the scope outlives its last task")
	}
}

// A task with a health check, from its spec or from its image, is no early peer.
func TestAwaitsHealth(t *testing.T) {
	for _, c := range []struct {
		test        []string
		health      api.Health
		ready, want bool
	}{
		{}, {test: []string{"NONE"}}, {test: []string{"CMD", "true"}, want: true}, {health: api.Health_HEALTH_STARTING, want: true},
		{test: []string{"CMD", "true"}, health: api.Health_HEALTH_HEALTHY, ready: true},
	} {
		task := &api.Task{Spec: &api.TaskSpec{Health: &api.HealthCheck{Test: c.test}}, Status: &api.TaskStatus{Health: c.health}}
		if got := named(&api.TaskEndpoint{Ready: c.ready}, task).AwaitsHealth; got != c.want {
			t.Errorf("named(%+v).AwaitsHealth = %t, want %t", c, got, c.want)
		}
	}
	if s := (&api.Service{Spec: &api.ServiceSpec{EarlyPeers: true}}); !serviceIn(s, nil).EarlyPeers {
		t.Error("serviceIn(a service with early peers) lacks them")
	}
}

func TestAStoppedContainerHasNoAliases(t *testing.T) {
	for stopped, want := range map[bool]int{false: 1, true: 0} {
		s := &api.Service{Spec: &api.ServiceSpec{Run: &api.Run{Stopped: stopped}}}
		if got := serviceIn(s, &api.NetworkAttachment{Aliases: []string{"db"}}).Aliases; len(got) != want {
			t.Errorf("the aliases of a container (stopped: %t) = %q, want %d", stopped, got, want)
		}
	}
}
