package rules

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"warden/api"
	"warden/network"

	"warden/test/testcluster"
	"warden/test/wire"
)

// lab is a test cluster of three nodes, their tasks, and an outside client. Each of them is a
// network namespace.
//
// The network red has the tasks a1, b1, b3 and c1. The internal network blue has a1 and b2. The
// service web has the task b1, a virtual IP in red, and port 80 published on all nodes.
type lab struct {
	*testing.T
	at      map[string]string // namespaces by name
	servers map[string]*server
	hosts   map[string]*Host
	states  map[string]*network.State
	tunnels tunnelNet
	ways    Ways
}

const (
	red  = "red0000000000000000000000"
	blue = "blue000000000000000000000"
	web  = "web0000000000000000000000"
)

var labNodes = []*api.NetworkPeer{
	{NodeId: "a", Number: 1, Address: "10.192.1.1", Blocks: []string{"10.192.1.0/26"}, Ips: []string{"10.99.0.1"}},
	{NodeId: "b", Number: 2, Address: "10.192.2.1", Blocks: []string{"10.192.2.0/26", "172.30.5.0/26"}, Ips: []string{"10.99.0.2"}},
	{NodeId: "c", Number: 0x30201, Address: "10.192.3.1", Blocks: []string{"10.192.3.0/26"}, Ips: []string{"10.99.0.3", "2001:db8::3"}},
}

var labTasks = []struct {
	node string
	Local
}{
	{"a", Local{TaskID: "a1", Address: "10.192.1.2", Networks: []string{red, blue}, Service: ""}},
	{"b", Local{TaskID: "b1", Address: "10.192.2.2", Networks: []string{red}, Service: web}},
	{"b", Local{TaskID: "b2", Address: "172.30.5.3", Networks: []string{blue}, Service: ""}},
	{"b", Local{TaskID: "b3", Address: "10.192.2.4", Networks: []string{red}, Service: ""}},
	{"c", Local{TaskID: "c1", Address: "10.192.3.2", Networks: []string{red}, Service: ""}},
}

// newLab builds a lab. The functions in before run before Warden sets up the nodes.
func newLab(t *testing.T, cfg Config, before ...func(*lab)) *lab {
	wire.NeedRoot(t)
	l := &lab{T: t, at: map[string]string{}, servers: map[string]*server{}, hosts: map[string]*Host{}, states: map[string]*network.State{}}
	l.ways = func(string) string { return "wdf0" }
	for _, name := range []string{"switch", "client", "a", "b", "c"} {
		l.at[name] = namespace(t)
	}
	bridge(t, l.at["switch"])
	plug := func(name, ip string) {
		cable(t, l.at["switch"], "p"+name, l.at[name], "eth0")
		enslave(t, l.at["switch"], "p"+name)
		address(t, l.at[name], "eth0", ip+"/24")
	}
	plug("client", "10.99.0.100")
	for _, n := range labNodes {
		name := n.GetNodeId()
		plug(name, n.GetIps()[0])
		gate(t, l.at[name], "10.99.0.100") // the client stands in for the outside world
		// Strict reverse-path filtering is the hardest case.
		within(t, l.at[name], func() error {
			return setAll(sysctl{"ipv4/conf/all/rp_filter", 1}, sysctl{"ipv4/conf/default/rp_filter", 1})
		})
		l.tunnels.join(t, name, l.at[name], "wdf0", n.GetBlocks()...)
	}
	for _, f := range before {
		f(l)
	}
	for _, n := range labNodes {
		name := n.GetNodeId()
		cfg.Netns = l.at[name]
		h, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { h.Close() })
		l.hosts[name], l.states[name] = h, &network.State{}
		l.take(name, &api.NetworkSet{Settings: &api.NetworkSettings{
			Zone: "default", Number: n.GetNumber(), Address: n.GetAddress(), Blocks: n.GetBlocks(), Pools: []string{"10.192.0.0/12", "172.30.0.0/16"},
		}, Scopes: labScopes()})
	}
	for _, task := range labTasks {
		l.at[task.TaskID] = namespace(t)
		if err := l.hosts[task.node].Attach(task.Local, l.at[task.TaskID]); err != nil {
			t.Fatal(err)
		}
		l.servers[task.TaskID] = serve(t, l.at[task.TaskID], task.TaskID, ":8080")
	}
	l.servers["client"] = serve(t, l.at["client"], "client", ":7000")
	serve(t, l.at["b"], "host-b", ":9999")
	return l
}

func labScopes() []*api.NetworkScope {
	end := func(id string, ready bool) *api.TaskEndpoint {
		for _, t := range labTasks {
			if t.TaskID == id {
				return &api.TaskEndpoint{TaskId: id, ServiceId: t.Service, Address: t.Address, Ready: ready}
			}
		}
		panic(id)
	}
	return []*api.NetworkScope{
		{Id: network.PeersScope("default"), Whole: true, PutPeers: labNodes},
		{Id: network.PortsScope("default"), Whole: true, PutServices: []*api.ServiceEndpoint{{ServiceId: web, Name: "web", Ports: []*api.PortConfig{
			{Protocol: api.Protocol_PROTOCOL_TCP, Published: 80, Target: 8080, Mode: api.PublishMode_PUBLISH_INGRESS},
			{Protocol: api.Protocol_PROTOCOL_UDP, Published: 80, Target: 8080, Mode: api.PublishMode_PUBLISH_INGRESS},
		}}}, PutTasks: []*api.TaskEndpoint{end("b1", true)}},
		{Id: red, Whole: true, Network: &api.Network{Id: red}, PutServices: []*api.ServiceEndpoint{{ServiceId: web, Name: "web", VirtualIp: "10.200.0.5"}},
			PutTasks: []*api.TaskEndpoint{end("a1", true), end("b1", true), end("b3", true), end("c1", true)}},
		{Id: blue, Whole: true, Network: &api.Network{Id: blue, Internal: true}, PutTasks: []*api.TaskEndpoint{end("a1", true), end("b2", true)}},
	}
}

// take applies a set to one node.
func (l *lab) take(node string, set *api.NetworkSet) {
	l.Helper()
	if familyUnder(l) == v6 {
		set = withIPv6(l, set)
	}
	l.takeVerbatim(node, set)
}

// takeVerbatim is like take, but adds nothing to the set in a test over IPv6.
func (l *lab) takeVerbatim(node string, set *api.NetworkSet) {
	l.Helper()
	d, err := l.states[node].Take(set)
	if err == nil {
		err = l.hosts[node].Apply(l.states[node], d, l.ways)
	}
	if err != nil {
		l.Fatalf("node %s: %v", node, err)
	}
}

// restart replaces the Host of a node, as the next network process would.
func (l *lab) restart(node string) {
	l.Helper()
	must(l.T, l.hosts[node].Close())
	next, err := New(l.hosts[node].cfg)
	must(l.T, err)
	l.Cleanup(func() { next.Close() })
	l.hosts[node] = next
	must(l.T, next.Apply(l.states[node], l.states[node].Everything(), l.ways))
	next.cutter.wait()
}

func (l *lab) takeAll(scopes ...*api.NetworkScope) {
	l.Helper()
	for name := range l.hosts {
		l.take(name, &api.NetworkSet{Scopes: scopes})
	}
}

// try connects from the namespace from to the address to, over each of the comma-separated
// protocols. It checks that the answer is want.
func (l *lab) try(from, protocols, to, want string) {
	l.Helper()
	to, want = twinOf(l, to), answerOf(l, to, want)
	for p := range strings.SplitSeq(protocols, ",") {
		wait := patience
		if want == silence {
			wait = 300 * time.Millisecond
		}
		if got := ask(l.at[from], p, to, wait); got != want {
			l.Errorf("%s -> %s %s = %q, want %q", from, p, to, got, want)
		}
	}
}

const both = "tcp,udp"

func TestPaths(t *testing.T) {
	l := newLab(t, Config{})
	paths(l)
}

func paths(l *lab) {
	// Tasks in the same network reach each other.
	l.try("a1", both, "10.192.2.2:8080", "b1 sees 10.192.1.2")
	l.try("a1", both, "172.30.5.3:8080", "b2 sees 10.192.1.2")
	l.try("b3", both, "10.192.2.2:8080", "b1 sees 10.192.2.4")

	// Tasks in different networks are refused, on the same node and across nodes.
	l.try("b1", both, "172.30.5.3:8080", refused)
	l.try("c1", both, "172.30.5.3:8080", refused)

	// A virtual IP works for a backend on another node, on the same node, and for the backend
	// itself. It refuses a task outside the network.
	l.try("a1", both, "10.200.0.5:8080", "b1 sees 10.192.1.2")
	l.try("b3", both, "10.200.0.5:8080", "b1 sees 10.192.2.4")
	l.try("b1", both, "10.200.0.5:8080", "b1 sees 169.254.1.1")
	l.try("b2", both, "10.200.0.5:8080", refused)

	// A process on a node reaches virtual IPs, and published ports on its own address, on loopback
	// and on other nodes. It reaches a task's own address only on the task's node.
	l.try("a", both, "10.200.0.5:8080", "b1 sees 10.192.1.1")
	l.try("b", both, "10.200.0.5:8080", "b1 sees 10.192.2.1")
	l.try("a", both, "10.99.0.1:80", "b1 sees 10.192.1.1")
	l.try("b", both, "10.99.0.2:80", "b1 sees 10.192.2.1")
	l.try("a", both, "127.0.0.1:80", "b1 sees 10.192.1.1")
	l.try("b", both, "127.0.0.1:80", "b1 sees 10.192.2.1")
	l.try("b", both, "10.99.0.1:80", "b1 sees 10.192.1.1")
	l.try("c", both, "10.99.0.1:80", "b1 sees 10.192.1.1")
	l.try("a", both, "10.99.0.2:80", "b1 sees 10.192.2.1")
	l.try("b", both, "172.30.5.3:8080", "b2 sees 10.192.2.1")
	l.try("a", both, "172.30.5.3:8080", silence)

	// An outside client reaches the published port on every node, and keeps its address.
	for i := range 3 {
		l.try("client", both, fmt.Sprintf("10.99.0.%d:80", i+1), "b1 sees 10.99.0.100")
	}

	// A task reaches published ports on its own node and on other nodes, unless its networks are
	// all internal.
	l.try("a1", both, "10.99.0.1:80", "b1 sees 10.192.1.1")
	l.try("a1", both, "10.99.0.2:80", "b1 sees 10.192.1.1")
	l.try("b1", both, "10.99.0.1:80", "b1 sees 169.254.1.1")
	l.try("b2", both, "10.99.0.1:80", refused)

	// A task reaches the outside, unless its networks are all internal.
	l.try("b1", both, "10.99.0.100:7000", "client sees 10.99.0.2")
	l.try("b2", both, "10.99.0.100:7000", refused)

	// A server on a host is open to outside clients, but closed to tasks.
	l.try("client", "tcp", "10.99.0.2:9999", "host-b sees 10.99.0.100")
	for _, host := range []string{"10.99.0.2", "10.192.2.1", "169.254.1.1"} {
		l.try("b1", both, host+":9999", refused)
	}
	l.try("a1", both, "10.99.0.2:9999", refused)
	l.try("a1", both, "10.192.2.1:9999", refused)

	// Tasks do not reach each other over IPv6, even in the same network.
	if familyUnder(l) == v6 {
		for _, from := range []string{"a1", "b3"} {
			l.try(from, both, l.taskAt("10.192.2.2:8080"), refused)
		}
		l.try("b1", both, netip.AddrPortFrom(hostIPv6, 9999).String(), refused)
	}

	l.judgeAgrees()
}

// TestGuardedPaths checks that a guarded node lets clients reach only the ports in a task's orders.
func TestGuardedPaths(t *testing.T) {
	l := newLab(t, Config{Signed: true})
	for _, node := range []string{"10.99.0.1:80", "10.99.0.2:80"} {
		l.try("client", both, node, silence)
	}
	must(t, l.hosts["b"].SetPorts(map[string][]*api.PortConfig{"b1": bothPorts(80, 8080, ingress)}))
	for _, node := range []string{"10.99.0.1:80", "10.99.0.2:80"} {
		l.try("client", both, node, "b1 sees 10.99.0.100")
	}
	l.try("a", both, "10.99.0.2:80", "b1 sees 10.192.2.1")
	l.try("b1", both, "10.99.0.100:7000", "client sees 10.99.0.2")
	l.try("b2", both, "10.99.0.100:7000", refused)
	l.try("b1", both, "10.99.0.1:9999", refused)
}

// TestPassedOnceInTheTable checks that a passed-on connection uses one conntrack entry on each
// node, and that the VXLAN packets around it use none.
func TestPassedOnceInTheTable(t *testing.T) {
	l := newLab(t, Config{})
	l.try("client", both, "10.99.0.1:80", "b1 sees 10.99.0.100")
	client, a, b := netip.MustParseAddr("10.99.0.100"), netip.MustParseAddr("10.192.1.1"), netip.MustParseAddr("10.192.2.1")
	for _, node := range []string{"a", "b"} {
		calls, around := 0, 0
		within(t, l.at[node], func() error {
			return connections(func(c connection) {
				switch c.from {
				case client:
					calls++
				case a, b:
					around++
				}
			})
		})
		if calls != 2 || around != 0 {
			t.Errorf("node %s tracks %d calls and %d streams between the nodes, want 2 and none", node, calls, around)
		}
	}
}

// TestWithoutEgress checks all paths without the BPF program, as on a kernel that cannot run it.
// Clients must still keep their address.
func TestWithoutEgress(t *testing.T) { paths(newLab(t, Config{NoEgress: true})) }

// TestMendLeavesWhatIsRight checks that Mend does not reload an intact ruleset.
func TestMendLeavesWhatIsRight(t *testing.T) {
	h := newLab(t, Config{}).hosts["b"]
	before, err := h.filter.now()
	must(t, err)
	for range 2 {
		if _, err := h.Mend(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if after, err := h.filter.now(); err != nil || after != before || h.filter.generation != before {
		t.Errorf("generation after Mend = %d, %v, noted %d; want %d", after, err, h.filter.generation, before)
	}
}

// TestRemove checks that Remove leaves none of Warden's tables, devices or policy rules behind.
func TestRemove(t *testing.T) {
	l := newLab(t, Config{})
	if err := l.hosts["b"].Remove(); err != nil {
		t.Fatal(err)
	}
	within(t, l.at["b"], func() error {
		c := &nftables.Conn{}
		tables, err := c.ListTables()
		if err != nil {
			return err
		}
		for _, table := range tables {
			t.Errorf("table %s is left", table.Name)
		}
		links, err := netlink.LinkList()
		if err != nil {
			return err
		}
		for _, link := range links {
			if name := link.Attrs().Name; name != "lo" && name != "eth0" && name != "wdf0" {
				t.Errorf("device %s is left", name)
			}
		}
		rules, err := ownRules()
		if len(rules) > 0 {
			t.Errorf("the policy rules %v are left", rules)
		}
		policies, listed := netlink.XfrmPolicyList(netlink.FAMILY_V6)
		if len(policies) > 0 {
			t.Errorf("the IPsec policies %v are left", policies)
		}
		return errors.Join(err, listed)
	})
}

// TestServiceMoves moves a service from one task to another, then to both, then to none.
func TestServiceMoves(t *testing.T) {
	l := newLab(t, Config{})
	b1 := func(ready bool) *api.TaskEndpoint {
		return &api.TaskEndpoint{TaskId: "b1", ServiceId: web, Address: "10.192.2.2", Ready: ready}
	}
	c1 := &api.TaskEndpoint{TaskId: "c1", ServiceId: web, Address: "10.192.3.2", Ready: true}
	put := func(tasks ...*api.TaskEndpoint) {
		l.takeAll(&api.NetworkScope{Id: red, PutTasks: tasks}, &api.NetworkScope{Id: network.PortsScope("default"), PutTasks: tasks})
	}
	// Attach c1 as a task of the service, so that its node admits outside clients.
	if err := l.hosts["c"].Attach(Local{TaskID: "c1", Address: "10.192.3.2", Networks: []string{red}, Service: web}, l.at["c1"]); err != nil {
		t.Fatal(err)
	}
	put(b1(false), c1)
	l.try("a1", both, "10.200.0.5:8080", "c1 sees 10.192.1.2")
	l.try("client", both, "10.99.0.1:80", "c1 sees 10.99.0.100")
	l.try("client", both, "10.99.0.3:80", "c1 sees 10.99.0.100")
	// A task that is not ready still answers at its own address.
	l.try("a1", both, "10.192.2.2:8080", "b1 sees 10.192.1.2")

	put(b1(true))
	seen := map[string]int{}
	for range 60 {
		seen[ask(l.at["client"], "tcp", twinOf(t, "10.99.0.1:80"), patience)]++
	}
	if len(seen) != 2 || seen[twinOf(t, "b1 sees 10.99.0.100")] < 10 || seen[twinOf(t, "c1 sees 10.99.0.100")] < 10 {
		t.Errorf("60 calls to two tasks = %v", seen)
	}

	l.takeAll(&api.NetworkScope{Id: red, RemoveTasks: []string{"b1", "c1"}}, &api.NetworkScope{Id: network.PortsScope("default"), RemoveTasks: []string{"b1", "c1"}})
	for _, from := range []string{"a", "a1", "b3"} {
		l.try(from, both, "10.200.0.5:8080", refused)
	}
	l.try("client", both, "10.99.0.1:80", refused)
	l.try("a", both, "127.0.0.1:80", refused)
}

// TestPeerGoes removes a peer from one node's state, and adds it again.
func TestPeerGoes(t *testing.T) {
	l := newLab(t, Config{})
	l.take("a", &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: network.PeersScope("default"), RemovePeers: []string{"b"}}}})
	l.try("a1", both, "10.192.2.2:8080", refused)
	l.try("c1", "tcp", "10.192.1.2:8080", "a1 sees 10.192.3.2")
	l.take("a", &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: network.PeersScope("default"), PutPeers: labNodes[1:2]}}})
	l.try("a1", both, "10.192.2.2:8080", "b1 sees 10.192.1.2")
	l.try("client", both, "10.99.0.1:80", "b1 sees 10.99.0.100")
}

// TestPoolOverlaps connects a node to a LAN whose addresses lie inside the address pool.
func TestPoolOverlaps(t *testing.T) {
	l := newLab(t, Config{})
	l.at["lan"] = namespace(t)
	cable(t, l.at["b"], "eth1", l.at["lan"], "eth0")
	address(t, l.at["b"], "eth1", "10.200.7.1/24")
	address(t, l.at["lan"], "eth0", "10.200.7.9/24")
	gate(t, l.at["lan"], "10.200.7.1")
	serve(t, l.at["lan"], "lan", ":22")
	l.hosts["b"].nextLook = time.Time{}
	found, err := l.hosts["b"].Mend(t.Context())
	if err != nil || len(found) != 1 || found[0].GetClass() != "pool" || !strings.Contains(found[0].GetText(), "10.200.7.0/24") {
		t.Fatalf("Mend() = %v, %v", found, err)
	}
	// A node gets the subnets of its zone's networks among the pools, and cannot tell them apart.
	if !strings.Contains(found[0].GetText(), "subnet of a network") || !strings.Contains(found[0].GetHint(), "another subnet") {
		t.Errorf("Mend() = %v, want a finding that also fits the subnet of a network", found)
	}
	l.try("b", both, "10.200.7.9:22", "lan sees 10.200.7.1")
	l.try("lan", "tcp", "10.200.7.1:9999", "host-b sees 10.200.7.9")
	l.try("lan", both, "10.200.7.1:80", "b1 sees 10.192.2.1")
	l.try("b1", both, "10.200.7.9:22", refused)
	paths(l)
}

// TestPortsOfTheirOwn checks host-mode ports, and the host ports that a zone opens to its tasks.
func TestPortsOfTheirOwn(t *testing.T) {
	l := newLab(t, Config{})
	const agent = "agent00000000000000000000"
	for _, task := range labTasks {
		if task.TaskID == "b3" || task.TaskID == "c1" {
			task.Service = agent
			must(t, l.hosts[task.node].Attach(task.Local, l.at[task.TaskID]))
		}
	}
	l.takeAll(&api.NetworkScope{
		Id: network.PortsScope("default"),
		PutServices: []*api.ServiceEndpoint{{ServiceId: agent, Ports: []*api.PortConfig{
			{Protocol: api.Protocol_PROTOCOL_TCP, Published: 9100, Target: 8080, Mode: api.PublishMode_PUBLISH_HOST},
			{Protocol: api.Protocol_PROTOCOL_UDP, Published: 9100, Target: 8080, Mode: api.PublishMode_PUBLISH_HOST},
		}}},
		PutTasks: []*api.TaskEndpoint{{TaskId: "b3", ServiceId: agent, Address: "10.192.2.4", Ready: true}, {TaskId: "c1", ServiceId: agent, Address: "10.192.3.2", Ready: true}},
	})
	for range 5 {
		l.try("client", both, "10.99.0.2:9100", "b3 sees 10.99.0.100")
		l.try("client", both, "10.99.0.3:9100", "c1 sees 10.99.0.100")
	}
	l.try("client", both, "10.99.0.1:9100", refused)
	must(t, l.hosts["b"].Detach("b3"))
	l.try("client", both, "10.99.0.2:9100", refused)

	settings := l.states["b"].Settings
	l.take("b", &api.NetworkSet{Settings: &api.NetworkSettings{
		Zone: settings.GetZone(), Number: settings.GetNumber(), Address: settings.GetAddress(), Blocks: settings.GetBlocks(), Pools: settings.GetPools(),
		HostPorts: []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 9999}},
	}})
	l.try("b1", "tcp", "10.99.0.2:9999", "host-b sees 10.192.2.2")
	l.try("b1", "udp", "10.99.0.2:9999", refused)
	l.try("a1", "tcp", "10.99.0.2:9999", refused)
}

// TestNodeMovesToAnotherTunnel simulates a key rotation, during which the two directions of a
// connection use different devices.
func TestNodeMovesToAnotherTunnel(t *testing.T) {
	l := newLab(t, Config{})
	for _, n := range labNodes {
		l.tunnels.join(t, n.GetNodeId(), l.at[n.GetNodeId()], "wdf1", n.GetBlocks()...)
		must(t, l.hosts[n.GetNodeId()].Tunnel("wdf1"))
	}
	all := []*talks{l.talk(5, "a1", "10.200.0.5:8080"), l.talk(5, "client", "10.99.0.1:80")}
	for _, node := range []string{"a", "b"} {
		l.ways = func(string) string { return "wdf1" }
		l.take(node, &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: network.PeersScope("default"), PutPeers: labNodes}}})
		for _, talks := range all {
			talks.goOn(l, "after node "+node+" moved")
		}
		l.try("a1", both, "10.200.0.5:8080", "b1 sees 10.192.1.2")
		l.try("client", both, "10.99.0.1:80", "b1 sees 10.99.0.100")
		l.try("a", both, "10.200.0.5:8080", "b1 sees 10.192.1.1")
	}
}

// TestFlowsAreCut checks that a UDP client that keeps its source port reaches another task once its
// first task is gone.
func TestFlowsAreCut(t *testing.T) {
	l := newLab(t, Config{})
	tasks := []*api.TaskEndpoint{{TaskId: "b1", ServiceId: web, Address: "10.192.2.2", Ready: true}, {TaskId: "c1", ServiceId: web, Address: "10.192.3.2"}}
	var c net.Conn
	within(t, l.at["a1"], func() (err error) {
		c, err = net.Dial("udp4", "10.200.0.5:8080")
		return err
	})
	defer c.Close()
	until := func(want string) {
		t.Helper()
		for b, end := make([]byte, 64), time.Now().Add(patience); ; {
			_, _ = c.Write([]byte("?"))
			_ = c.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
			n, _ := c.Read(b)
			if string(b[:n]) == want {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("the last answer is %q, want %q", b[:n], want)
			}
		}
	}
	until("b1 sees 10.192.1.2")
	tasks[0], tasks[1] = &api.TaskEndpoint{TaskId: "b1", ServiceId: web, Address: "10.192.2.2"}, &api.TaskEndpoint{TaskId: "c1", ServiceId: web, Address: "10.192.3.2", Ready: true}
	l.take("a", &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: red, PutTasks: tasks}}})
	until("b1 sees 10.192.1.2") // b1 is not ready, but keeps its flow until it is gone
	l.take("a", &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: red, RemoveTasks: []string{"b1"}}, {Id: network.PortsScope("default"), RemoveTasks: []string{"b1"}}}})
	until("c1 sees 10.192.1.2")
}

// TestLostCallParts checks that a client whose first packet was lost reaches another task if the
// first task stops being ready in the meantime.
func TestLostCallParts(t *testing.T) {
	l := newLab(t, Config{})
	within(t, l.at["b"], func() error { // drop all packets to b1
		r := netlink.NewRule()
		r.Priority, r.Table, r.Dst = 1, 9, &net.IPNet{IP: net.IPv4(10, 192, 2, 2).To4(), Mask: net.CIDRMask(32, 32)}
		return errors.Join(netlink.RouteAdd(&netlink.Route{Dst: r.Dst, Type: unix.RTN_BLACKHOLE, Table: r.Table}), netlink.RuleAdd(r))
	})
	answer := make(chan string, 1)
	go func() { answer <- ask(l.at["a1"], "tcp", "10.200.0.5:8080", patience) }()
	testcluster.Until(t, "the call is on its way", func() bool {
		called := false
		within(t, l.at["a"], func() error {
			return connections(func(c connection) { called = called || of4(c.to) == 0x0ac00202 && !c.answered })
		})
		return called
	})
	l.take("a", &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: red, PutTasks: []*api.TaskEndpoint{
		{TaskId: "b1", ServiceId: web, Address: "10.192.2.2"}, {TaskId: "c1", ServiceId: web, Address: "10.192.3.2", Ready: true}}}}})
	if got, want := <-answer, "c1 sees 10.192.1.2"; got != want {
		t.Errorf("the call got %q, want %q", got, want)
	}
}

// TestNoHostBecomesARouter checks that a host that had forwarding turned off forwards only the
// traffic of tasks.
func TestNoHostBecomesARouter(t *testing.T) {
	l := newLab(t, Config{}, func(l *lab) {
		l.addLAN()
		within(t, l.at["b"], sysctl{"ipv4/ip_forward", 0}.set)
	})
	l.try("client", both, "10.98.0.9:22", silence)
	l.try("lan", both, "10.98.0.1:80", "b1 sees 10.98.0.9")
	l.try("b1", both, "10.98.0.9:22", "lan sees 10.98.0.1")
	must(t, l.hosts["b"].Close())
	h, err := New(Config{Netns: l.at["b"]})
	must(t, err)
	defer h.Close()
	must(t, h.Apply(l.states["b"], network.Delta{}, l.ways))
	l.try("client", both, "10.98.0.9:22", silence)

	// The next process does not even find the table.
	l.hosts["b"] = h
	h.mu.Lock()
	must(t, h.filter.remove())
	h.isLoaded = false
	h.mu.Unlock()
	l.restart("b")
	l.try("client", both, "10.98.0.9:22", silence)
	must(t, l.hosts["b"].Remove())
	within(t, l.at["b"], func() error {
		if is, err := (sysctl{"ipv4/ip_forward", 0}).isSet(); err != nil || !is {
			t.Errorf("after Remove the host still forwards: %v", err)
		}
		return nil
	})
}

// TestSmallerPackets checks that the MTU of task devices and of the VXLAN device follows a smaller
// MTU of the tunnel.
func TestSmallerPackets(t *testing.T) {
	l := newLab(t, Config{})
	within(t, l.at["b"], func() error {
		link, err := netlink.LinkByName("wdf0")
		if err != nil {
			return err
		}
		return netlink.LinkSetMTU(link, 1300)
	})
	_, err := l.hosts["b"].Mend(t.Context())
	must(t, err)
	for _, end := range []struct {
		at, device string
		want       int
	}{{"b1", taskEnd, 1300}, {"b", taskDevice(0x0ac00202), 1300}, {"b", passing, 1250}} {
		within(t, l.at[end.at], func() error {
			link, err := netlink.LinkByName(end.device)
			if err == nil && link.Attrs().MTU != end.want {
				t.Errorf("MTU of %s in %s = %d, want %d", end.device, end.at, link.Attrs().MTU, end.want)
			}
			return err
		})
	}
}
