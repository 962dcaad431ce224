package state_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

// A node gets an address and a number with its first tunnel key, and keeps them until it is
// removed. The key of another node, even of a removed one, is not accepted.
func TestPlaces(t *testing.T) {
	w := newWorld(t)
	manager := w.s.View().Node(w.manager)
	w.ok(storetest.Connect(w.worker, hash(1)), storetest.Connect(w.pci, hash(1)), storetest.Connect(manager, hash(2)))
	v := w.s.View()
	if n := v.Node(w.worker.Id); n.Network.GetAddress() != "10.192.0.1" || n.Network.GetNumber() != 1 || !n.Connects() {
		t.Errorf("the first node has %v, want 10.192.0.1 and number 1", n.Network)
	}
	if n := v.Node(w.pci.Id); n.Network != nil || n.Connects() {
		t.Errorf("a node with another's key has %v, want nothing", n.Network)
	}
	if n := v.Node(w.manager); n.Network.GetAddress() != "10.192.0.64" || n.Network.GetNumber() != 2 {
		t.Errorf("the second node has %v, want 10.192.0.64 and number 2", n.Network)
	}
	w.ok(storetest.Connect(w.worker))
	if n := w.s.View().Node(w.worker.Id); n.Network.GetAddress() != "10.192.0.1" || len(n.Network.Keys) != 1 || n.Connects() {
		t.Errorf("a node that reports no key any more has %v and connects: %t; want it to keep its place alone", n.Network, n.Connects())
	}
	w.ok(storetest.Connect(w.worker, hash(3)), storetest.Connect(w.pci, hash(1)))
	if n := w.s.View().Node(w.pci.Id); n.Network.GetNumber() != 3 {
		t.Errorf("a node with a key that nobody has any more has %v", n.Network)
	}
	w.ok(store.Put(&api.Tombstone{Id: w.worker.Id, Role: api.Role_ROLE_WORKER}, 0), store.Delete(w.s.View().Node(w.worker.Id)))
	if left := w.s.View().BlocksByNode(w.worker.Id); len(left) != 0 {
		t.Errorf("a node that is gone has %v", left)
	}
	w.ok(storetest.Connect(w.pci, hash(3)))
	if n := w.s.View().Node(w.pci.Id); n.Connects() {
		t.Error("the key of a removed node was taken")
	}
}

// TestTunnelKeyReportedTwice checks that a node that reports the same key twice is the only owner
// of that key until it reports another key.
func TestTunnelKeyReportedTwice(t *testing.T) {
	w := newWorld(t)
	w.ok(storetest.Connect(w.worker, hash(1), hash(1)), storetest.Connect(w.pci, hash(1)))
	storetest.CheckLaws(t, w.s.View())
	if first, second := w.s.View().Node(w.worker.Id), w.s.View().Node(w.pci.Id); !first.Connects() || second.Connects() {
		t.Errorf("the nodes have %v and %v, want a key for the first alone", first.Network, second.Network)
	}
	w.ok(storetest.Connect(w.worker, hash(2)), storetest.Connect(w.pci, hash(1)))
	if !w.s.View().Node(w.pci.Id).Connects() {
		t.Error("the key is still taken after its node gave it up")
	}
}

// A service gets a virtual IP in each network and a number for a port that names none, and keeps
// both when it is scaled. Its task gets an address from its node's block.
func TestServiceOnNetworks(t *testing.T) {
	w := newWorld(t)
	front, both := storetest.Network("front", "default"), storetest.Network("both", "default", "pci")
	w.ok(store.Put(front, 0), store.Put(both, 0), storetest.Connect(w.worker, hash(1)))
	s := storetest.Attach(storetest.Service("shop", "default"), front, both)
	s.Spec.Ports = []*api.PortConfig{storetest.Port(80, 0), storetest.Port(443, 443)}
	w.ok(store.Put(s, 0))
	got := w.s.View().Service(s.Id)
	if len(got.VirtualIps) != 2 || got.Ports[0].Published != warden.ChosenPortMin || got.Ports[1].Published != 443 {
		t.Fatalf("virtual IPs %v, ports %v", got.VirtualIps, got.Ports)
	}
	w.ok(put(got, func(s *api.Service) { s.Spec.Replicas = 3 }))
	if again := w.s.View().Service(s.Id); fmt.Sprint(again.VirtualIps, again.Ports) != fmt.Sprint(got.VirtualIps, got.Ports) {
		t.Errorf("after an update it has %v %v, want %v %v", again.VirtualIps, again.Ports, got.VirtualIps, got.Ports)
	}
	task := storetest.Task(w.s.View().Service(s.Id), 1)
	w.ok(store.Put(task, 0))
	w.ok(store.Put(storetest.Placed(task, w.worker.Id), 1))
	v := w.s.View()
	if at, block := netip.MustParseAddr(v.Task(task.Id).Address), v.BlocksByNode(w.worker.Id)[0]; !netip.MustParsePrefix(block.Prefix).Contains(at) {
		t.Errorf("the task has address %s, which is not in its node's %s", at, block.Prefix)
	}
}

// TestAddressesRest checks that other addresses are assigned before a freed address is reused.
func TestAddressesRest(t *testing.T) {
	w := newWorld(t)
	s := storetest.Attach(storetest.Service("shop", "default"))
	w.ok(store.Put(s, 0), storetest.Connect(w.worker, hash(1)))
	seen := map[string]int{}
	for i := range 60 {
		task := storetest.Task(s, 1)
		w.ok(store.Put(task, 0), store.Put(storetest.Placed(task, w.worker.Id), 1))
		at := w.s.View().Task(task.Id)
		if before, twice := seen[at.Address]; twice {
			t.Fatalf("task %d has the address %s of task %d", i, at.Address, before)
		}
		seen[at.Address] = i
		w.ok(storetest.Report(at, api.TaskState_TASK_FAILED))
	}
	if slices.ContainsFunc(w.lastKeys, func(k state.Key) bool { return k.Kind == api.Kind_KIND_ADDRESS_BLOCK }) {
		t.Error("watchers are told of a cursor")
	}
	if blocks := w.s.View().BlocksByNode(w.worker.Id); len(blocks) != 1 {
		t.Errorf("the node has %d blocks, want 1", len(blocks))
	}
}

// TestPoolsAreUsedUp checks that a node gets as many blocks as its tasks need, and that no task is
// refused before the last address of the last pool is assigned.
func TestPoolsAreUsedUp(t *testing.T) {
	w := newWorld(t)
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.AddressPools, c.AddressMaskLength = []string{"192.168.7.0/27"}, 28 }))
	s := storetest.Attach(storetest.Service("shop", "default"))
	w.ok(store.Put(s, 0), storetest.Connect(w.worker, hash(1)))
	place := func() *api.Result {
		task := storetest.Task(s, 1)
		return w.apply(store.Put(task, 0), store.Put(storetest.Placed(task, w.worker.Id), 1))
	}
	for i := range 30 { // 32 addresses, minus .0 and the node's own
		if r := place(); r.Code != "" {
			t.Fatalf("task %d: [%s] %s", i, r.Code, r.Text)
		}
	}
	r := place()
	if r.Code != string(warden.CodeNoFit) || !strings.Contains(r.Text, "used up") || !strings.Contains(r.Hint, "--addr-pool-add") {
		t.Errorf("without a free address: [%s] %s (%s)", r.Code, r.Text, r.Hint)
	}
	w.ok(storetest.Connect(w.pci, hash(2)))
	if w.s.View().Node(w.pci.Id).Network != nil {
		t.Error("a node has a place where there is none")
	}
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.AddressPools = append(c.AddressPools, "192.168.9.0/24") }))
	if n := w.s.View().Node(w.pci.Id); n.Network.GetAddress() != "192.168.9.1" || !n.Connects() {
		t.Errorf("once there is another pool, the node that waits has %v", n.Network)
	}
	if r := place(); r.Code != "" {
		t.Errorf("with another pool: [%s] %s", r.Code, r.Text)
	}
}

// The apply accepts or refuses each change with the code and text of its row, and the state's laws
// hold afterwards.
func TestNetworkRules(t *testing.T) {
	network := func(change func(*api.Network)) func(*world) ops {
		return func(*world) ops {
			n := storetest.Network("new", "default")
			change(n)
			return ops{store.Put(n, 0)}
		}
	}
	subnet := func(s string) func(*world) ops { return network(func(n *api.Network) { n.Subnet = s }) }
	pools := func(bits uint32, pools ...string) func(*world) ops {
		return func(w *world) ops {
			return ops{put(w.s.View().Cluster(), func(c *api.Cluster) { c.AddressPools, c.AddressMaskLength = pools, bits })}
		}
	}
	// service builds a case that creates a service in the network front. That network is open to
	// the default zone. It already has the service shop, with port 80 and the aliases store and
	// shared.
	service := func(change func(*api.Service)) func(*world) ops {
		return func(w *world) ops {
			s := storetest.Attach(storetest.Service("new", "default"), w.s.View().NetworkByName("front"))
			change(s)
			return ops{store.Put(s, 0)}
		}
	}
	publish := func(p ...*api.PortConfig) func(*world) ops {
		return service(func(s *api.Service) { s.Spec.Ports = p })
	}
	altered := func(p *api.PortConfig, change func(*api.PortConfig)) *api.PortConfig {
		change(p)
		return p
	}
	host := func(p *api.PortConfig) { p.Mode = api.PublishMode_PUBLISH_HOST }
	zone := func(name string, change func(*api.Zone)) func(*world) ops {
		return func(w *world) ops { return ops{put(w.s.View().Zone(name), change)} }
	}
	addresses := func(all ...string) func(*world) ops {
		return func(w *world) ops {
			return ops{put(w.s.View().Node(w.worker.Id), func(n *api.Node) { n.AddedIps = all })}
		}
	}
	aliases := func(all ...string) func(*world) ops {
		return service(func(s *api.Service) { s.Spec.Task.Network.Networks[0].Aliases = all })
	}
	for _, c := range []struct {
		name string
		want warden.Code
		text string // a substring of the error
		ops  func(*world) ops
	}{
		{"network", "", "", network(func(*api.Network) {})},
		{"network: a name that is taken", warden.CodeExists, "named front", network(func(n *api.Network) { n.Name = "front" })},
		{"network: a word of --network", warden.CodeInvalid, "host", network(func(n *api.Network) { n.Name = "host" })},
		{"network: no zone", warden.CodeInvalid, "no zone", network(func(n *api.Network) { n.Zones = nil })},
		{"network: a zone twice", warden.CodeInvalid, "twice", network(func(n *api.Network) { n.Zones = []string{"pci", "pci"} })},
		{"network: an unknown zone", warden.CodeNotFound, "dmz", network(func(n *api.Network) { n.Zones = []string{"dmz"} })},
		{"network: internal later", warden.CodeInvalid, "cannot change", func(w *world) ops {
			return ops{put(w.s.View().NetworkByName("front"), func(n *api.Network) { n.Internal = true })}
		}},
		{"network: open to one more zone", "", "", func(w *world) ops {
			return ops{put(w.s.View().NetworkByName("front"), func(n *api.Network) { n.Zones = append(n.Zones, "pci") })}
		}},
		{"network: closed to a zone in use", warden.CodeInUse, "service shop", func(w *world) ops {
			return ops{put(w.s.View().NetworkByName("front"), func(n *api.Network) { n.Zones = []string{"pci"} })}
		}},
		{"network: removed in use", warden.CodeInUse, "service shop", func(w *world) ops { return ops{remove(w.s.View().NetworkByName("front"))} }},
		{"zone of a network: removed", warden.CodeInUse, "network cards", func(w *world) ops {
			w.ok(store.Put(storetest.Zone("dmz"), 0), store.Put(storetest.Network("cards", "dmz"), 0))
			return ops{remove(w.s.View().Zone("dmz"))}
		}},

		{"subnet", "", "", subnet("10.5.0.0/24")},
		{"subnet within a pool", "", "", subnet("10.200.0.0/16")},
		{"subnet: smallest", "", "", subnet("10.5.0.0/29")},
		{"subnet: smaller", warden.CodeInvalid, "4 addresses", subnet("10.5.0.0/30")},
		{"subnet: no prefix", warden.CodeInvalid, "no", subnet("10.5.0.0")},
		{"subnet: IPv6", warden.CodeInvalid, "IPv4", subnet("fd00::/64")},
		{"subnet: bits behind its length", warden.CodeInvalid, "not a prefix", subnet("10.5.0.1/24")},
		{"subnet: public", warden.CodeInvalid, "not private", subnet("8.8.8.0/24")},
		{"subnet: loopback", warden.CodeInvalid, "not private", subnet("127.0.0.0/24")},
		{"subnet: partly public", warden.CodeInvalid, "not private", subnet("172.0.0.0/8")},
		{"subnet: a node's own address", warden.CodeInvalid, "node w1", func(w *world) ops {
			w.ok(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: w.worker.Id, Ip: "10.5.0.7"}}})
			return subnet("10.5.0.0/24")(w)
		}},
		{"subnet: over the block of another", warden.CodeInUse, "network front", subnet("10.192.0.0/24")},
		{"subnet: a whole pool", warden.CodeInvalid, "whole address pool", subnet("10.0.0.0/8")},
		{"subnet: within another's", warden.CodeInUse, "network wide", func(w *world) ops {
			w.ok(store.Put(&api.Network{Id: warden.NewID(), Name: "wide", Zones: []string{"pci"}, Subnet: "10.5.0.0/16"}, 0))
			return subnet("10.5.7.0/24")(w)
		}},

		{"pools: another", "", "", pools(26, "10.192.0.0/12", "172.20.0.0/16")},
		{"pools: for benchmarks", "", "", pools(26, "10.192.0.0/12", "198.18.0.0/15")},
		{"pools: one grows", "", "", pools(24, "10.128.0.0/9")},
		{"pools: one in use goes", warden.CodeInUse, "network front", pools(26, "172.20.0.0/16")},
		{"pools: none", warden.CodeInvalid, "0 address pools", pools(26)},
		{"pools: overlapping", warden.CodeInvalid, "overlap", pools(26, "10.192.0.0/12", "10.200.0.0/16")},
		{"pools: smaller than a block", warden.CodeInvalid, "smaller than one block", pools(26, "10.192.0.0/12", "10.5.0.0/27")},
		{"pools: public", warden.CodeInvalid, "not private", pools(26, "10.192.0.0/12", "9.0.0.0/16")},
		{"pools: blocks too small", warden.CodeInvalid, "from 16 to 29", pools(30, "10.192.0.0/12")},
		{"pools: blocks too large", warden.CodeInvalid, "from 16 to 29", pools(15, "10.192.0.0/12")},
		{"pools: epoch of tunnels falls", warden.CodeInvalid, "epoch", func(w *world) ops {
			w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.TunnelEpoch = 2 }))
			return ops{put(w.s.View().Cluster(), func(c *api.Cluster) { c.TunnelEpoch = 1 })}
		}},

		{"service", "", "", service(func(*api.Service) {})},
		{"service: in an unknown network", warden.CodeNotFound, "no network", service(func(s *api.Service) { s.Spec.Task.Network.Networks[0].NetworkId = w0 })},
		{"service: in a network that is closed to its zone", warden.CodeWrongZone, "not open to zone pci", service(func(s *api.Service) { s.Spec.Task.Zone = "pci" })},
		{"service: moves to a zone that its network is closed to", warden.CodeWrongZone, "not open", func(w *world) ops {
			return ops{put(w.s.View().ServiceByName("shop"), func(s *api.Service) { s.Spec.Task.Zone = "pci" })}
		}},
		{"service: twice in a network", warden.CodeInvalid, "twice", service(func(s *api.Service) {
			s.Spec.Task.Network.Networks = append(s.Spec.Task.Network.Networks, s.Spec.Task.Network.Networks...)
		})},
		{"service: in a network of the host", warden.CodeInvalid, "without a network namespace", service(func(s *api.Service) { s.Spec.Task.Network.Mode = api.NetworkMode_NETWORK_MODE_HOST })},
		{"service: unknown way to connect", warden.CodeInvalid, "none of host", service(func(s *api.Service) { s.Spec.Task.Network = &api.TaskNetwork{} })},
		{"alias: shared with another service", "", "", aliases("shared")},
		{"alias: another's name", warden.CodeExists, "alias shop", aliases("shop")},
		{"alias: the name of a new service", warden.CodeExists, "service shop has the alias store", service(func(s *api.Service) { s.Spec.Name = "store" })},
		{"alias: upper case", "", "", aliases("DB")},
		{"alias: of tasks", warden.CodeInvalid, "begins with", aliases("tasks.shop")},

		{"port", "", "", publish(storetest.Port(80, 8080))},
		{"port: taken", warden.CodeInUse, "port 80/tcp is taken in zone default: service shop", publish(storetest.Port(80, 80))},
		{"port: the other protocol", "", "", publish(altered(storetest.Port(80, 80), func(p *api.PortConfig) { p.Protocol = api.Protocol_PROTOCOL_UDP }))},
		{"port: taken on the nodes of tasks", warden.CodeInUse, "service shop", publish(altered(storetest.Port(80, 80), host))},
		{"port: two services on the nodes of their tasks", "", "", func(w *world) ops {
			w.ok(publish(altered(storetest.Port(80, 90), host))(w)...)
			return service(func(s *api.Service) {
				s.Spec.Name, s.Spec.Ports = "second", []*api.PortConfig{altered(storetest.Port(80, 90), host)}
			})(w)
		}},
		{"port: taken in a further zone", warden.CodeInUse, "service vaults", func(w *world) ops {
			s := storetest.Attach(storetest.Service("vaults", "pci"))
			s.Spec.Ports = []*api.PortConfig{storetest.Port(80, 90)}
			w.ok(store.Put(s, 0))
			return publish(storetest.Port(80, 90, "pci"))(w)
		}},
		{"port: free in the own zone", "", "", func(w *world) ops {
			s := storetest.Attach(storetest.Service("vaults", "pci"))
			s.Spec.Ports = []*api.PortConfig{storetest.Port(80, 80)}
			return ops{store.Put(s, 0)}
		}},
		{"port: for an unknown zone", warden.CodeNotFound, "dmz", publish(storetest.Port(80, 90, "dmz"))},
		{"port: of the managers", warden.CodeInUse, "manager", publish(storetest.Port(80, 2377))},
		{"port: of the tunnels", warden.CodeInUse, "between them", publish(altered(storetest.Port(80, warden.TunnelPort), func(p *api.PortConfig) { p.Protocol = api.Protocol_PROTOCOL_UDP }))},
		{"port: twice", warden.CodeInvalid, "twice", publish(storetest.Port(80, 90), storetest.Port(81, 90))},
		{"port: out of range", warden.CodeInvalid, "out of range", publish(storetest.Port(80, 1<<16))},
		{"port: no target", warden.CodeInvalid, "out of range", publish(storetest.Port(0, 90))},
		{"port: with dnsrr", warden.CodeInvalid, "dnsrr", service(func(s *api.Service) {
			s.Spec.EndpointMode, s.Spec.Ports = api.EndpointMode_ENDPOINT_MODE_DNSRR, []*api.PortConfig{storetest.Port(80, 90)}
		})},
		{"port: with dnsrr, on the nodes of tasks", "", "", service(func(s *api.Service) {
			s.Spec.EndpointMode, s.Spec.Ports = api.EndpointMode_ENDPOINT_MODE_DNSRR, []*api.PortConfig{altered(storetest.Port(80, 90), host)}
		})},
		{"port: without a network", warden.CodeInvalid, "network none", service(func(s *api.Service) {
			s.Spec.Task.Network, s.Spec.Ports = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_NONE}, []*api.PortConfig{storetest.Port(80, 90)}
		})},
		{"port: of a service that shares the host's network", warden.CodeInvalid, "host network", service(func(s *api.Service) {
			s.Spec.Task.Network, s.Spec.Ports = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_HOST}, []*api.PortConfig{storetest.Port(80, 90)}
		})},
		{"port: in internal networks alone", warden.CodeInvalid, "internal", func(w *world) ops {
			n := storetest.Network("inner", "default")
			n.Internal = true
			w.ok(store.Put(n, 0))
			s := storetest.Attach(storetest.Service("new", "default"), n)
			s.Spec.Ports = []*api.PortConfig{storetest.Port(80, 90)}
			return ops{store.Put(s, 0)}
		}},

		{"zone: ports of nodes", "", "", zone("pci", func(z *api.Zone) { z.HostPorts = []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 9100}} })},
		{"zone: port 0", warden.CodeInvalid, "out of range", zone("pci", func(z *api.Zone) { z.HostPorts = []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP}} })},
		{"zone: forbids the host's network to a new service", warden.CodeWrongZone, "forbids", func(w *world) ops {
			w.ok(zone("pci", func(z *api.Zone) { z.HostNetworkForbidden = true })(w)...)
			return ops{store.Put(storetest.Service("new", "pci"), 0)}
		}},
		{"zone: forbids it, and a service that has it already is scaled", "", "", func(w *world) ops {
			w.ok(zone("pci", func(z *api.Zone) { z.HostNetworkForbidden = true })(w)...)
			return ops{put(w.s.View().Service(w.vault.Id), func(s *api.Service) { s.Spec.Replicas = 0 })}
		}},
		{"zone: forbids it, and a service that has it already needs new tasks", warden.CodeWrongZone, "forbids", func(w *world) ops {
			w.ok(zone("pci", func(z *api.Zone) { z.HostNetworkForbidden = true })(w)...)
			return ops{put(w.s.View().Service(w.vault.Id), func(s *api.Service) { s.Spec.Task.Env = []string{"A=B"} })}
		}},
		{"zone: forbids it, and a task that has it is placed", warden.CodeWrongZone, "forbids", func(w *world) ops {
			w.ok(zone("pci", func(z *api.Zone) { z.HostNetworkForbidden = true })(w)...)
			return ops{store.Put(storetest.Placed(w.vaultTask, w.pci.Id), 1)}
		}},
		{"task: on a node that cannot connect it", warden.CodeNoFit, "cannot connect", func(w *world) ops {
			task := storetest.Task(w.s.View().ServiceByName("shop"), 1)
			return ops{store.Put(task, 0), store.Put(storetest.Placed(task, w.worker.Id), 1)}
		}},
		{"node: another address", "", "", addresses("192.0.2.7", "10.5.0.1")},
		{"node: an address that is none", warden.CodeInvalid, "not an IPv4 address", addresses("eth1")},
		{"node: an IPv6 address", "", "", addresses("2001:db8::1", "fd00::1")},
		{"node: an IPv6 prefix", warden.CodeInvalid, "not an IPv6 address", addresses("2001:db8::/64")},
		{"node: a link-local IPv6 address", warden.CodeInvalid, "not an IPv6 address", addresses("fe80::1")},
		{"node: the IPv6 address of a task", warden.CodeInvalid, "not an IPv6 address", addresses("fd77:6172:6465:6e00::ac0:9")},
		{"node: loopback", warden.CodeInvalid, "not an IPv4 address", addresses("127.0.0.1")},
		{"node: an address twice", warden.CodeInvalid, "twice", addresses("192.0.2.7", "192.0.2.7")},
		{"node: an address of the pool", warden.CodeInvalid, "in the address pools", addresses("10.192.0.9")},
		{"node: too many addresses", warden.CodeTooLarge, "at most 16", addresses(make([]string, warden.AddedIPsMax+1)...)},
		{"pool with an added address", warden.CodeInvalid, "10.5.0.1, the address of node", func(w *world) ops {
			w.ok(addresses("10.5.0.1")(w)...)
			return pools(26, "10.192.0.0/12", "10.5.0.0/16")(w)
		}},
		{"block: put", warden.CodeDenied, "maintain", func(w *world) ops { return ops{store.Put(&api.AddressBlock{Id: "0a000000", Prefix: "10.0.0.0/24"}, 0)} }},
		{"block: removed", warden.CodeDenied, "cannot be removed", func(w *world) ops { return ops{remove(w.s.View().AddressBlocks()[0])} }},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			front := storetest.Network("front", "default")
			shop := storetest.Attach(storetest.Service("shop", "default"), front)
			shop.Spec.Task.Network.Networks[0].Aliases, shop.Spec.Ports = []string{"store", "shared"}, []*api.PortConfig{storetest.Port(80, 80)}
			w.ok(store.Put(front, 0), store.Put(shop, 0))
			r := w.apply(c.ops(w)...)
			if r.Code != string(c.want) || !strings.Contains(r.Text, c.text) {
				t.Errorf("apply = [%s] %s, want [%s] %s", r.Code, r.Text, c.want, c.text)
			}
			storetest.CheckLaws(t, w.s.View())
		})
	}
}

// TestChosenPorts checks that the cluster chooses a different published port each time, until none
// is left.
func TestChosenPorts(t *testing.T) {
	w := newWorld(t)
	seen := map[uint32]bool{}
	for i := range (warden.ChosenPortMax - warden.ChosenPortMin + 1 + warden.PortsMax - 1) / warden.PortsMax {
		s := storetest.Attach(storetest.Service(fmt.Sprint("s", i), "default"))
		for len(s.Spec.Ports) < warden.PortsMax && len(seen)+len(s.Spec.Ports) <= warden.ChosenPortMax-warden.ChosenPortMin {
			s.Spec.Ports = append(s.Spec.Ports, storetest.Port(uint32(1+len(s.Spec.Ports)), 0))
		}
		w.ok(store.Put(s, 0))
		for _, p := range w.s.View().Service(s.Id).Ports {
			if seen[p.Published] || p.Published < warden.ChosenPortMin || p.Published > warden.ChosenPortMax {
				t.Fatalf("port %d was chosen", p.Published)
			}
			seen[p.Published] = true
		}
	}
	s := storetest.Attach(storetest.Service("last", "default"))
	s.Spec.Ports = []*api.PortConfig{storetest.Port(80, 0)}
	if r := w.apply(store.Put(s, 0)); r.Code != string(warden.CodeTooLarge) {
		t.Errorf("with all %d ports taken: [%s] %s", len(seen), r.Code, r.Text)
	}
	w.ok(store.Delete(w.s.View().ServiceByName("s0")))
	w.ok(store.Put(s, 0))
}

// TestNetworksBegin checks that the rules of version 2 refuse networks, as managers of that version
// do. When version 3 begins, the network fields that such managers stored unchecked are cleared,
// and nodes that report tunnel keys get their numbers and addresses.
func TestNetworksBegin(t *testing.T) {
	w := newWorldOf(t, 2)
	n := storetest.Network("front", "default")
	if r := w.apply(store.Put(n, 0)); r.Code != string(warden.CodeInvalid) || r.Text != "putting an object: it is empty" {
		t.Errorf("a network under version 2 = [%s] %s", r.Code, r.Text)
	}
	if r := w.apply(store.Delete(n)); r.Code != string(warden.CodeNotFound) || r.Text != "removing 11 "+n.Id+": it does not exist" {
		t.Errorf("its removal = [%s] %s", r.Code, r.Text)
	}
	s := storetest.Attach(storetest.Service("shop", "default"), n)
	s.Spec.Ports = []*api.PortConfig{storetest.Port(80, 80)}
	task := storetest.Task(s, 1)
	w.ok(store.Put(s, 0), store.Put(task, 0), store.Put(storetest.Placed(task, w.worker.Id), 1), storetest.Connect(w.worker, hash(1)))
	if v := w.s.View(); v.Node(w.worker.Id).Network != nil || v.Task(task.Id).Address != "" || len(v.AddressBlocks()) != 0 {
		t.Fatal("addresses are given out under version 2")
	}
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = 3 }))
	v := w.s.View()
	if c := v.Cluster(); !slices.Equal(c.AddressPools, []string{"10.192.0.0/12"}) || c.AddressMaskLength != 26 {
		t.Errorf("pools %v, mask length %d", c.AddressPools, c.AddressMaskLength)
	}
	if s, task := v.Service(s.Id), v.Task(task.Id); s.Spec.Task.Network != nil || s.Spec.Ports != nil || task.Spec.Network != nil {
		t.Errorf("kept: %v, %v", s.Spec, task.Spec)
	}
	if !v.Node(w.worker.Id).Connects() {
		t.Error("the node has no place")
	}
	storetest.CheckLaws(t, v)
}

// TestDefaultPoolAvoidsNodes checks that a cluster gets another pool if a node's address lies in
// the usual default pool.
func TestDefaultPoolAvoidsNodes(t *testing.T) {
	w := newWorldOf(t, 2)
	w.ok(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: w.worker.Id, Ip: "10.192.3.4"}}})
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = 3 }))
	if got := w.s.View().Cluster().AddressPools; !slices.Equal(got, []string{"10.64.0.0/12"}) {
		t.Errorf("pools %v", got)
	}
}

func TestTheMTUOptionCountsOnlyForNewNetworks(t *testing.T) {
	w := newWorldOf(t, warden.NetworkMTUVersion-1)
	create := func(name string) string {
		n := storetest.Network(name, warden.DefaultZone)
		n.Options = map[string]string{api.MTUOption: "1300"}
		w.ok(store.Put(n, 0))
		return n.Id
	}
	old := create("old")
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = warden.NetworkMTUVersion }))
	for id, want := range map[string]uint32{old: 0, create("new"): 1300} {
		w.ok(put(w.s.View().Network(id), func(n *api.Network) { n.Labels, n.Mtu = map[string]string{"a": "b"}, 9000 }))
		if n := w.s.View().Network(id); n.GetMtu() != want {
			t.Errorf("network %s has the MTU %d, want %d", n.GetName(), n.GetMtu(), want)
		}
	}
}
