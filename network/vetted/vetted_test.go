package vetted

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/network"
)

const peers, ports = "peers/vault", "ports/vault"

func id(s string) string { return s + strings.Repeat("0", warden.IDLength-len(s)) }

func order(service, hostname, in string, ports ...*api.PortConfig) *api.ServiceSpec {
	return &api.ServiceSpec{Name: service, Ports: ports, Task: &api.TaskSpec{Templates: true, Container: &api.Container{Hostname: hostname},
		Network: &api.TaskNetwork{Networks: []*api.NetworkAttachment{{NetworkName: in, Aliases: []string{service + "-alias"}}}}}}
}

func signed() *api.PlaneCharter {
	return &api.PlaneCharter{Zone: "vault", AddressPools: []string{"10.192.0.0/12"}, HostPorts: []*api.HostPort{{Port: 9100}},
		EgressListed: true, EgressAllowed: []string{"192.0.2.7:443/tcp"}, Ipv6Allowed: true,
		Networks: []*api.NetworkLine{{Name: "back", Internal: true, Subnet: "172.20.0.0/24"}, {Name: "front", Subnet: "10.200.0.0/24"}},
		Orders: []*api.ServiceSpec{order("DB", "pg-{{.Task.Slot}}", "back"), order("web", "www.example.com.", "front", &api.PortConfig{Published: 8080, Target: 80}),
			order("probe", "{{.Node.Hostname}}", "front")}}
}

// tables has one entry of each kind.
type tables struct {
	settings           *api.NetworkSettings
	peer               *api.NetworkPeer
	network            *api.Network
	service, published *api.ServiceEndpoint
	task               *api.TaskEndpoint
}

func honest() *tables {
	return &tables{
		&api.NetworkSettings{Zone: "vault", Number: 1, Address: "10.192.0.1", Blocks: []string{"10.192.0.0/26"}, Pools: []string{"10.192.0.0/12", "172.20.0.0/24"},
			Epoch: 2, HostPorts: signed().HostPorts, DataPathPort: 7000, EgressListed: true, EgressAllowed: signed().EgressAllowed, Ipv6Allowed: true},
		&api.NetworkPeer{NodeId: "n", Number: 2, Address: "10.192.1.1", Blocks: []string{"10.192.1.0/26"}, Ips: []string{"192.0.2.1"}, SaidIps: []string{"192.0.2.2"},
			Keys: []*api.TunnelKey{{Epoch: 2}}, Zone: "vault"},
		&api.Network{Id: networkID("back"), Name: "back", Internal: true},
		&api.ServiceEndpoint{ServiceId: "s", Name: "DB", Aliases: []string{"DB-alias"}, VirtualIp: "172.20.0.5", EarlyPeers: true},
		&api.ServiceEndpoint{ServiceId: "s", Name: "web", Ports: signed().Orders[1].Ports, Subsets: 4},
		&api.TaskEndpoint{TaskId: id("t"), ServiceId: "s", Address: "10.192.1.2", Ready: true, Silent: []*api.HostPort{{Port: 1}}, Checked: true,
			Hostname: "pg-3", Slot: "3", Stopping: true, Edition: 6, AwaitsHealth: true, ExcludedPorts: []*api.HostPort{{Port: 2}},
			Ipv6: &api.TaskIPv6{Silent: []*api.HostPort{{Port: 3}}}},
	}
}

func (x *tables) set() *api.NetworkSet {
	return &api.NetworkSet{Index: 1, Settings: x.settings, Scopes: []*api.NetworkScope{{Id: peers, PutPeers: []*api.NetworkPeer{x.peer}},
		{Id: ports, PutServices: []*api.ServiceEndpoint{x.published}},
		{Id: id("n"), Network: x.network, PutServices: []*api.ServiceEndpoint{x.service}, PutTasks: []*api.TaskEndpoint{x.task}}}}
}

func (x *tables) all() []proto.Message {
	return []proto.Message{x.settings, x.peer, x.network, x.service, x.published, x.task}
}

func same(*tables) {}

// cases change the honest tables, and say what a node must then believe.
var cases = []struct {
	name       string
	sent, want func(*tables)
}{
	{"honest", same, same},
	{"pools", func(x *tables) { x.settings.Pools = nil }, same},
	{"zone", func(x *tables) { x.settings.Zone = "other" }, same},
	{"host port", func(x *tables) { x.settings.HostPorts[0].Port = 22 }, same},
	{"open egress", func(x *tables) { x.settings.EgressListed = false }, same},
	{"egress entry", func(x *tables) { x.settings.EgressAllowed = []string{"0.0.0.0/0"} }, same},
	{"no IPv6", func(x *tables) { x.settings.Ipv6Allowed = false }, same},
	{"own address", func(x *tables) { x.settings.Address = "192.0.2.9" }, func(x *tables) { x.settings.Address = "" }},
	{"own block", func(x *tables) { x.settings.Blocks = append(x.settings.Blocks, "192.0.2.0/24") }, same},
	{"peer's blocks", func(x *tables) {
		x.peer.Blocks = append(x.peer.Blocks, "10.192.0.0/10", "172.20.0.0/26", "10.192.2.0/26 0.0.0.0/0")
	}, same},
	{"peer's address", func(x *tables) { x.peer.Address = "192.0.2.9" }, func(x *tables) { x.peer = nil }},
	{"peer's many addresses", func(x *tables) { x.peer.Ips = slices.Repeat(x.peer.Ips, peerItemsMax) }, func(x *tables) { x.peer = nil }},
	{"data path", func(x *tables) { x.settings.DataPathPort = 53 }, func(x *tables) { x.settings.DataPathPort = 0 }},
	{"internal", func(x *tables) { x.network.Internal = false }, same},
	{"unlisted network", func(x *tables) { x.network.Name = "other" }, func(x *tables) { x.service, x.task = nil, nil }},
	{"service of another network", func(x *tables) { x.service.Name = "web" }, func(x *tables) { x.service = nil }},
	{"alias", func(x *tables) { x.service.Aliases = append(x.service.Aliases, "probe-alias") }, same},
	{"virtual IP", func(x *tables) { x.service.VirtualIp = "192.0.2.9" }, func(x *tables) { x.service.VirtualIp = "" }},
	{"port of another service", func(x *tables) { x.published.Name = "DB" }, func(x *tables) { x.published = nil }},
	{"further ports", func(x *tables) {
		x.published.Ports = append(x.published.Ports, &api.PortConfig{Published: 8080, Target: 81}, &api.PortConfig{Published: 8081, Target: 80},
			&api.PortConfig{Published: 8080, Target: 80, Protocol: api.Protocol_PROTOCOL_UDP}, &api.PortConfig{Published: 8080, Target: 80, Mode: api.PublishMode_PUBLISH_HOST})
	}, same},
	{"task's address", func(x *tables) { x.task.Address = "192.0.2.9" }, func(x *tables) { x.task = nil }},
	{"task's ID", func(x *tables) { x.task.TaskId = "bank.example" }, func(x *tables) { x.task = nil }},
	{"slot", func(x *tables) { x.task.Slot = "bank.example" }, func(x *tables) { x.task.Slot = "" }},
	{"host name", func(x *tables) { x.task.Hostname = "pg-3.example" }, func(x *tables) { x.task.Hostname = "" }},
}

func TestView(t *testing.T) {
	for _, c := range cases {
		sent, want := honest(), honest()
		c.sent(sent)
		c.want(want)
		var state network.State
		d, err := state.Take(sent.set())
		if err != nil {
			t.Fatal(err)
		}
		var v View
		v.Update(NewCharter(signed()), &state, d)
		back := v.State.Scopes[networkID("back")]
		got := &tables{v.State.Settings, v.State.Peers().Peers["n"], back.Network, back.Services["s"], v.State.Ports().Services["s"], back.Tasks[sent.task.TaskId]}
		if !slices.EqualFunc(got.all(), want.all(), proto.Equal) {
			t.Errorf("Update(%s) = %v, want %v", c.name, got.all(), want.all())
		}
	}
}

func TestManagersCannotTurnIPv6On(t *testing.T) {
	forbidden, sent := signed(), honest()
	forbidden.Ipv6Allowed = false
	c := NewCharter(forbidden)
	if s, task := c.settings(sent.settings), c.task(ports, sent.task); s.Ipv6Allowed || task.Ipv6 != nil {
		t.Errorf("a node whose charter forbids IPv6 believes the settings %v and the task %v", s, task)
	}
}

// TestEveryFieldHasARule fails for a new field until the honest tables have the field. TestView
// then fails until entries.go has a rule for the field.
func TestEveryFieldHasARule(t *testing.T) {
	x := honest()
	x.service.Ports, x.service.Subsets = x.published.Ports, x.published.Subsets
	for _, m := range []proto.Message{x.settings, x.peer, x.service, x.task} {
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			if !m.ProtoReflect().Has(fields.Get(i)) {
				t.Errorf("honest() lacks the field %s", fields.Get(i).FullName())
			}
		}
	}
}

// follow copies the entries that d lists, as the users of a view do.
func follow(into map[string]string, s *network.State, d network.Delta) map[string]string {
	note := func(at any, m proto.Message) {
		key := fmt.Sprintf("%T %v", m, at)
		if into[key] = fmt.Sprint(m); !m.ProtoReflect().IsValid() {
			delete(into, key)
		}
	}
	if d.Settings {
		note("", s.Settings)
	}
	for _, id := range d.Networks {
		note(id, scopeOf(s, id).Network)
	}
	for _, e := range d.Peers {
		note(e, scopeOf(s, e.Scope).Peers[e.ID])
	}
	for _, e := range d.Services {
		note(e, scopeOf(s, e.Scope).Services[e.ID])
	}
	for _, e := range d.Tasks {
		note(e, scopeOf(s, e.Scope).Tasks[e.ID])
	}
	return into
}

// TestDeltasAddUp checks that the deltas of any history of sets and charters give the same result
// as a new view.
func TestDeltasAddUp(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var state network.State
		var v View
		c, got := NewCharter(signed()), map[string]string{}
		for range 20 {
			x := honest()
			rapid.SampledFrom(cases).Draw(t, "case").sent(x)
			set := x.set()
			scope := rapid.SampledFrom(set.Scopes).Draw(t, "scope")
			set.Scopes = []*api.NetworkScope{scope}
			switch rapid.IntRange(0, 6).Draw(t, "step") {
			case 0:
				scope.Dropped = true
			case 1:
				scope.Whole, scope.PutTasks = true, nil
			case 2:
				scope.Id = rapid.SampledFrom([]string{id("a"), id("z"), peers, ports, "ports/other"}).Draw(t, "ID")
			case 3:
				x.network.Name = "front"
			case 4:
				less := signed()
				less.Networks, less.Orders = less.Networks[rapid.IntRange(0, 1).Draw(t, "networks"):], less.Orders[rapid.IntRange(0, 2).Draw(t, "orders"):]
				c, set = NewCharter(less), nil
			}
			d, err := state.Take(set)
			if err != nil {
				t.Fatal(err)
			}
			follow(got, &v.State, v.Update(c, &state, d))
			var fresh View
			fresh.Update(c, &state, network.Delta{})
			if want := follow(map[string]string{}, &fresh.State, fresh.State.Everything()); !maps.Equal(got, want) {
				t.Fatalf("the deltas add up to %v, want %v", got, want)
			}
		}
	})
}

// A task gets its network IDs and ports from the signed orders that match it, whatever ID the
// manager sent. Another address, service or network name is denied.
func TestTask(t *testing.T) {
	all := signed()
	all.Orders = append(all.Orders, order("web", "www.example.com.", "front", &api.PortConfig{Target: 81}), order("web", "other", "front", &api.PortConfig{Target: 82}))
	c := NewCharter(all)
	task := &api.Task{ServiceName: "web", Address: "10.192.0.2", Spec: signed().Orders[1].Task}
	task.Spec.Network.Networks[0].NetworkId = networkID("back")
	got, ports, err := c.Task(task)
	if err != nil || !slices.Equal(got.Spec.NetworkIDs(), []string{networkID("front")}) || len(ports) != 2 || ports[0].Target != 80 || ports[1].Target != 81 {
		t.Errorf("Task() = %v, %v, %v, want network front, and ports 80 and 81", got, ports, err)
	}
	for what, change := range map[string]func(*api.Task){
		"address": func(t *api.Task) { t.Address = "192.0.2.9" },
		"service": func(t *api.Task) { t.ServiceName = "DB" },
		"network": func(t *api.Task) { t.Spec.Network.Networks[0].NetworkName = "back" },
	} {
		other := api.Clone(task)
		change(other)
		if _, _, err := c.Task(other); warden.CodeOf(err) != warden.CodeDenied {
			t.Errorf("Task(another %s) = %v, want denied", what, err)
		}
	}
}

// The DNS server gets only the charter's names, and must reserve the same.
func TestReserves(t *testing.T) {
	whole, labelled := signed(), order("shop", `{{index .Service.Labels "site"}}-{{.Task.Slot}}`, "front")
	labelled.Task.ServiceLabels = map[string]string{"site": "north", "other": "private"}
	labelled.Task.Env = []string{"A=private"}
	whole.Orders, whole.PresharedKey = append(whole.Orders, labelled), []byte("private")
	part := NewCharter(whole).Names()
	if wire, err := proto.Marshal(part); err != nil || strings.Contains(string(wire), "private") {
		t.Errorf("Names() = %v, %v, want nothing private", part, err)
	}
	testReserves(t, NewCharter(whole))
	testReserves(t, NewCharter(part))
}

func testReserves(t *testing.T, c *Charter) {
	for _, test := range []struct {
		network, names string
		want           bool
	}{
		{"back", "db web db-alias db.back tasks.db tasks.all.db-alias.back pg-12 pg-1.back db.corp.example db.back.corp.example db.2." + id("t"), true},
		{"back", "pg-x db.example db.front db.2.example web-alias www.example.com web.corp.example", false},
		{"front", "www.example.com north-1", true},
		{"front", "example.com printer printer.corp.example", false}, // despite {{.Node.Hostname}}
	} {
		for name := range strings.FieldsSeq(test.names) {
			if got := c.Reserves(name, []string{networkID(test.network)}, []string{"Corp.example."}); got != test.want {
				t.Errorf("Reserves(%s in %s) = %v, want %v", name, test.network, got, test.want)
			}
		}
	}
}
