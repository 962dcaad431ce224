package names

import (
	"testing"

	"github.com/miekg/dns"

	"warden"
	"warden/api"
)

// TestPeers checks the names of tasks that are not ready, and that a host name shadows no other
// name.
func TestPeers(t *testing.T) {
	c := newCluster(t, "")
	put := func(network string, tasks ...*api.TaskEndpoint) {
		c.take(&api.NetworkSet{Index: 2, Scopes: []*api.NetworkScope{{Id: id(network), Index: 2, PutTasks: tasks}}})
	}
	task := func(name, service, slot, hostname, address string) *api.TaskEndpoint {
		return &api.TaskEndpoint{TaskId: id(name), ServiceId: id(service), Slot: slot, Hostname: hostname, Address: address, Edition: warden.FirstEdition}
	}
	asker := newClient(c.server, taskIn("asker", "10.192.3.2", "front", "back"))
	defer asker.close()
	ask := func(kind uint16, name, want string) {
		t.Helper()
		query, err := new(dns.Msg).SetQuestion(name+".", kind).Pack()
		if err != nil {
			t.Fatal(err)
		}
		got := "outside"
		if v := asker.judge(query, dns.MinMsgSize); v.outside == nil {
			var r dns.Msg
			if err := r.Unpack(v.answer); err != nil {
				t.Fatal(err)
			}
			got = summary(&r)
		}
		if got != want {
			t.Errorf("%s %s = %q, want %q", dns.TypeToString[kind], name, got, want)
		}
	}

	first, older := task("idle1", "idle", "1", "peer-1", "10.192.4.1"), task("idle2", "idle", "2", "peer-2", "10.192.4.2")
	older.Edition = 0
	fullName := "idle.1." + id("idle1")
	put("back", first, older)
	put("other", task("hidden2", "hidden", "2", "spy", "10.192.2.3"))
	for name, want := range map[string]string{
		"peer-1": "10.192.4.1", "Peer-2.back": "10.192.4.2", "peer-1.front": "outside", "idle10000000": "10.192.4.1",
		fullName: "10.192.4.1", fullName + ".back": "10.192.4.1", "idle.2." + id("idle1"): "outside", id("idle1"): "outside",
		"tasks.all.idle": "10.192.4.1 10.192.4.2", "tasks.all.idle.back": "10.192.4.1 10.192.4.2", "tasks.idle": "", "idle": "",
		"tasks.all.www": "10.192.0.2 10.192.0.3 10.192.0.4",
		"spy":           "outside", "tasks.all.hidden": "outside", "hidden.2." + id("hidden2"): "outside",
	} {
		ask(dns.TypeA, name, want)
	}
	ask(dns.TypeAAAA, "peer-1", "")
	ask(dns.TypePTR, "1.4.192.10.in-addr.arpa", fullName+".back.")
	ask(dns.TypePTR, "2.4.192.10.in-addr.arpa", "idle20000000.back.")

	// The network front comes first for the asker, and still its host names lose.
	for name, want := range map[string]string{
		"web": "10.200.0.1", "www": "10.200.0.1", "idle": "", "idle.back": "", "sql.example": "10.192.1.2 10.192.1.3",
		"idle10000000": "10.192.4.1", "idle10000000.back": "10.192.4.1", fullName: "10.192.4.1", fullName + ".back": "10.192.4.1",
	} {
		put("front", task("blog1", "blog", "1", name, "10.192.6.6"))
		ask(dns.TypeA, name, want)
	}

	// A stopping task keeps its host name only until it has a successor.
	first = api.Clone(first)
	first.Stopping = true
	put("back", first)
	ask(dns.TypeA, "peer-1", "10.192.4.1")
	ask(dns.TypeA, "tasks.all.idle", "10.192.4.2")
	put("back", task("idle3", "idle", "1", "peer-1", "10.192.4.3"), task("idle4", "idle", "4", "peer-2", "10.192.4.4"))
	ask(dns.TypeA, "peer-1", "10.192.4.3")
	ask(dns.TypeA, "peer-2", "10.192.4.2 10.192.4.4")
	ask(dns.TypeA, fullName, "10.192.4.1")

	c.take(&api.NetworkSet{Index: 3, Scopes: []*api.NetworkScope{{Id: id("back"), Index: 3,
		RemoveServices: []string{id("idle")}, RemoveTasks: []string{id("idle2"), id("idle3"), id("idle4"), id("idle1")}}}})
	ask(dns.TypeA, "peer-1", "outside")
	ask(dns.TypePTR, "1.4.192.10.in-addr.arpa", "NXDOMAIN")
	if m := c.server.index.networks[id("back")]; len(m.chosen) != 0 || m.services[id("idle")] != nil {
		t.Errorf("the index keeps %v and %v", m.chosen, m.services[id("idle")])
	}
}

// TestEarlyPeers checks who finds the tasks of a service in tasks.SERVICE before they are ready.
func TestEarlyPeers(t *testing.T) {
	c := newCluster(t, "")
	task := func(name, address string, e *api.TaskEndpoint) *api.TaskEndpoint {
		e.TaskId, e.ServiceId, e.Address = id(name), id("ring"), address
		return e
	}
	tasks := []*api.TaskEndpoint{
		task("ring1", "10.192.4.1", &api.TaskEndpoint{Ready: true}), task("ring2", "10.192.4.2", &api.TaskEndpoint{}),
		task("ring3", "10.192.4.3", &api.TaskEndpoint{AwaitsHealth: true}), task("ring4", "10.192.4.4", &api.TaskEndpoint{Stopping: true}),
	}
	for i, row := range []struct {
		early             bool
		asker, name, want string
	}{
		{true, "ring", "tasks.ring", "10.192.4.1 10.192.4.2"},
		{true, "ring", "tasks.seeds.back", "10.192.4.1 10.192.4.2"},
		{true, "ring", "ring", "10.192.4.1"},
		{true, "web", "tasks.ring", "10.192.4.1"},
		{false, "ring", "tasks.ring", "10.192.4.1"},
	} {
		service := &api.ServiceEndpoint{ServiceId: id("ring"), Name: "ring", Aliases: []string{"seeds"}, EarlyPeers: row.early}
		scope := &api.NetworkScope{Id: id("back"), Index: uint64(2 + i), PutServices: []*api.ServiceEndpoint{service}, PutTasks: tasks}
		c.take(&api.NetworkSet{Index: scope.Index, Scopes: []*api.NetworkScope{scope}})
		record := taskIn("asker", "10.192.3.2", "back")
		record.ServiceId = id(row.asker)
		asker := newClient(c.server, record)
		query, err := new(dns.Msg).SetQuestion(row.name+".", dns.TypeA).Pack()
		var r dns.Msg
		if err == nil {
			err = r.Unpack(asker.judge(query, dns.MinMsgSize).answer)
		}
		asker.close()
		if got := summary(&r); err != nil || got != row.want {
			t.Errorf("%s for a task of %s (early peers: %t) = %q, %v, want %q", row.name, row.asker, row.early, got, err, row.want)
		}
	}
}
