package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// linked returns a worker that is connected to the others.
func linked(hostname string, number uint32) *api.Node {
	n := worker(hostname)
	keys := []*api.TunnelKey{{PublicKey: storetest.Hash(), Port: warden.TunnelPort}}
	n.Description.Network = &api.NetworkReport{Keys: keys, Tunnel: "kernel"}
	n.Network = &api.NodeNetwork{Number: number, Address: fmt.Sprintf("10.192.%d.1", number), Keys: keys}
	return n
}

// serving returns the service with a task on each of the nodes.
func serving(s *api.Service, mode api.NetworkMode, networks []*api.Network, nodes ...*api.Node) (records []store.Record) {
	s.Spec.Replicas = uint64(len(nodes))
	s.Spec.Task.Network = &api.TaskNetwork{Mode: mode}
	for _, n := range networks {
		s.Spec.Task.Network.Networks = append(s.Spec.Task.Network.Networks, &api.NetworkAttachment{NetworkId: n.Id, NetworkName: n.Name})
	}
	records = append(records, s)
	for i, n := range nodes {
		t := storetest.Placed(storetest.Task(s, uint64(i+1)), n.Id)
		t.Status, t.Address = &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Ready: true}, fmt.Sprintf("10.192.%d.%d", n.GetNetwork().GetNumber(), 10+len(s.Spec.Name))
		records = append(records, t)
	}
	return records
}

// A network is listed with its zones, services and address block, and cannot be removed while a
// service uses it. A port that a service or the nodes use cannot be published.
func TestNetworks(t *testing.T) {
	w := newWorld(t)
	made := do[*api.ChangeReply](t, w.Server, "CreateNetwork", &api.CreateNetworkRequest{Name: "back", Zones: []string{"pci", "default", "pci"}, Labels: map[string]string{"a": "b"}})
	ask := connected([]string{"back"}, &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Target: 80, Published: 80, Mode: api.PublishMode_PUBLISH_INGRESS})
	ask.Spec.Task.Network.Networks[0].Aliases = []string{"db"}
	created := do[*api.ChangeReply](t, w.Server, "CreateService", ask)
	list := do[*api.ListReply](t, w.Server, "List", &api.ListRequest{Kind: api.Kind_KIND_NETWORK, References: []string{"back"}})
	if n := list.Objects[0].GetNetwork(); n.Id != made.Id || !slices.Equal(n.Zones, []string{"default", "pci"}) || n.Labels["a"] != "b" {
		t.Errorf("the network is %v", n)
	}
	if m := list.Networks[0].Services; len(m) != 1 || m[0].ServiceId != created.Id || m[0].ServiceName != "new" || m[0].VirtualIp == "" || m[0].Aliases[0] != "db" {
		t.Errorf("in the network are %v", m)
	}
	blocks := do[*api.ListReply](t, w.Server, "List", &api.ListRequest{Kind: api.Kind_KIND_ADDRESS_BLOCK, References: []string{made.Id}}).Objects
	if len(blocks) != 1 || blocks[0].GetAddressBlock().NetworkId != made.Id {
		t.Errorf("the network has the blocks %v", blocks)
	}
	_, err := call(t.Context(), w.Server, "RemoveNetwork", &api.ReferenceRequest{Reference: "back"})
	wantError(t, "removing a network with a service", err, warden.CodeInUse, "service new")
	second := connected(nil, &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Target: 1, Published: 80, Mode: api.PublishMode_PUBLISH_INGRESS})
	second.Spec.Name = "second"
	_, err = call(t.Context(), w.Server, "CreateService", second)
	wantError(t, "publishing a port that is taken", err, warden.CodeInUse, "creating service second: port 80/tcp is taken in zone default: service new publishes it")
	second.Spec.Ports[0].Protocol, second.Spec.Ports[0].Published = api.Protocol_PROTOCOL_UDP, warden.PassPort
	_, err = call(t.Context(), w.Server, "CreateService", second)
	wantError(t, "publishing a port that the nodes need", err, warden.CodeInUse, "port 7790/udp is taken: the nodes use it")
	do[*api.ChangeReply](t, w.Server, "RemoveService", &api.ReferenceRequest{Reference: "new"})
	do[*api.ChangeReply](t, w.Server, "RemoveNetwork", &api.ReferenceRequest{Reference: "back"})
}

// Forbidding the host's network in a zone warns about services that use it, and refuses new ones.
// Host ports are stored sorted and once, and a repeated update changes nothing.
func TestUpdateZone(t *testing.T) {
	// Both services date from a release without networks.
	shares, bridged := storetest.Service("shares", "pci"), storetest.Service("bridged", "default")
	bridged.Spec.Task.Image = "redis"
	w := newWorld(t, shares, bridged)
	udp, tcp := &api.HostPort{Protocol: api.Protocol_PROTOCOL_UDP, Port: 53}, &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: 22}
	ask := &api.UpdateZoneRequest{Reference: "pci", HostNetworkForbidden: new(true), HostPortsAdd: []*api.HostPort{udp, tcp, udp}}
	reply := do[*api.ChangeReply](t, w.Server, "UpdateZone", ask)
	if z := w.store.View().Zone("pci"); !z.HostNetworkForbidden || len(z.HostPorts) != 2 || z.HostPorts[0].Port != 22 {
		t.Errorf("the zone is %v", z)
	}
	if len(reply.Warnings) != 1 || !strings.Contains(reply.Warnings[0], "shares") {
		t.Errorf("the warnings are %q", reply.Warnings)
	}
	if again := do[*api.ChangeReply](t, w.Server, "UpdateZone", ask); again.Version != reply.Version || len(again.Warnings) > 0 {
		t.Errorf("the same update again = %v, want no change", again)
	}
	do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", HostPortsRemove: []*api.HostPort{udp}})
	if z := w.store.View().Zone("pci"); !z.HostNetworkForbidden || len(z.HostPorts) != 1 {
		t.Errorf("the zone is %v", z)
	}
	_, err := call(t.Context(), w.Server, "CreateService", task(func(s *api.TaskSpec) { s.Zone = "pci" }))
	wantError(t, "sharing the network of a node where that is forbidden", err, warden.CodeWrongZone, "--network NAME")
	if st := do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}); st.ServicesHostNetwork != 1 || st.ServicesNetworkUnset != 1 {
		t.Errorf("the status counts %d services on the host's network and %d on the engine's bridge, want 1 and 1", st.ServicesHostNetwork, st.ServicesNetworkUnset)
	}
}

// Each part of a zone's task policy can be changed alone, and is stored in a canonical spelling.
func TestUpdateTaskPolicy(t *testing.T) {
	w := newWorld(t, storetest.Service("shares", "pci"))
	update := func(r *api.UpdateZoneRequest) (*api.ChangeReply, error) {
		r.Reference = "pci"
		reply, err := call(t.Context(), w.Server, "UpdateZone", r)
		if err != nil {
			return nil, err
		}
		return reply.(*api.ChangeReply), nil
	}
	for _, c := range []struct {
		ask  *api.UpdateZoneRequest
		want *api.TaskPolicy
		warn string
	}{
		{&api.UpdateZoneRequest{CapabilityAdd: []string{"cap_net_admin"}}, &api.TaskPolicy{CapabilityAdd: []string{"NET_ADMIN"}}, ""},
		{&api.UpdateZoneRequest{CapabilityDrop: []string{"NET_ADMIN"}, ImagesAdd: []string{"nginx", "host", "docker.io/nginx"}},
			&api.TaskPolicy{CapabilityDrop: []string{"NET_ADMIN"}, Images: []string{"docker.io/library/nginx", "host"}}, ""},
		{&api.UpdateZoneRequest{CapabilityDrop: []string{"RESET"}, ImagesRemove: []string{"host"}, Confinement: api.Confinement_CONFINEMENT_STRICT},
			&api.TaskPolicy{Confinement: api.Confinement_CONFINEMENT_STRICT, Images: []string{"docker.io/library/nginx"}}, "shares"},
		{&api.UpdateZoneRequest{ImagesAdd: []string{"*"}, Confinement: api.Confinement_CONFINEMENT_ORDINARY}, nil, ""},
		{&api.UpdateZoneRequest{SetuidAllowed: new(true), Confinement: api.Confinement_CONFINEMENT_STRICT},
			&api.TaskPolicy{SetuidAllowed: true, Confinement: api.Confinement_CONFINEMENT_STRICT}, "set-uid programs never work"},
		{&api.UpdateZoneRequest{Confinement: api.Confinement_CONFINEMENT_ORDINARY}, &api.TaskPolicy{SetuidAllowed: true}, ""},
		{&api.UpdateZoneRequest{SetuidAllowed: new(false)}, nil, ""},
	} {
		reply, err := update(c.ask)
		if got := w.store.View().Zone("pci").TaskPolicy; err != nil || !proto.Equal(got, c.want) {
			t.Errorf("after %v the zone allows %v, want %v: %v", c.ask, got, c.want, err)
		}
		if warned := strings.Join(reply.GetWarnings(), " "); !strings.Contains(warned, c.warn) || (warned == "") != (c.warn == "") {
			t.Errorf("%v warns %q, want %q", c.ask, warned, c.warn)
		}
	}
	if _, err := update(&api.UpdateZoneRequest{ImagesAdd: []string{"host"}}); err != nil {
		t.Fatal(err)
	}
	_, err := update(&api.UpdateZoneRequest{ImagesRemove: []string{"host"}})
	wantError(t, "removing the last image", err, warden.CodeInvalid, "--image-add '*'")
	_, err = update(&api.UpdateZoneRequest{ImagesAdd: []string{"nginx:1"}})
	wantError(t, "a tag", err, warden.CodeInvalid, "tag")
	_, err = call(t.Context(), w.Server, "CreateService", task(func(s *api.TaskSpec) {
		s.Image, s.Container = "web", &api.Container{CapabilityAdd: []string{"NET_ADMIN"}}
	}))
	wantError(t, "a further capability", err, warden.CodeWrongZone, "`wardenctl zone update --cap-add NET_ADMIN default`")
	do[*api.ChangeReply](t, w.Server, "CreateZone", &api.CreateZoneRequest{Name: "edge", TaskPolicy: &api.TaskPolicy{Images: []string{"nginx"}}})
	if got := w.store.View().Zone("edge").TaskPolicy.GetImages(); !slices.Equal(got, []string{"docker.io/library/nginx"}) {
		t.Errorf("the new zone allows the images %q", got)
	}
}

func TestAddressPools(t *testing.T) {
	w := newWorld(t)
	// the pools are there
	do[*api.ChangeReply](t, w.Server, "CreateNetwork", &api.CreateNetworkRequest{Name: "back"})
	add := func(pool string) error {
		_, err := call(t.Context(), w.Server, "UpdateCluster", &api.UpdateClusterRequest{AddressPoolsAdd: []string{pool}})
		return err
	}
	if err := add("10.64.0.0/12"); err != nil || !slices.Contains(w.store.View().Cluster().AddressPools, "10.64.0.0/12") {
		t.Errorf("adding a pool = %v, the pools are %v", err, w.store.View().Cluster().AddressPools)
	}
	wantError(t, "a pool that overlaps", add("10.65.0.0/16"), warden.CodeInvalid, "changing cluster: ", "overlap")
	wantError(t, "no prefix", add("10.65.0.0"), warden.CodeInvalid, "10.65.0.0")
	epoch := w.store.View().Cluster().TunnelEpoch
	do[*api.ChangeReply](t, w.Server, "RotateTunnelKeys", &api.RotateTunnelKeysRequest{})
	if now := w.store.View().Cluster().TunnelEpoch; now != epoch+1 {
		t.Errorf("the epoch of the tunnels is %d, want %d", now, epoch+1)
	}
}

// For no, one or two services, DiagnoseNetwork gives the findings of the row, and asks only the
// nodes concerned. A question is written as NODE>ADDRESS.
func TestDiagnoseNetwork(t *testing.T) {
	a, b, old, lost := linked("a", 1), linked("b", 2), worker("old"), linked("lost", 3)
	lost.Description.Network = &api.NetworkReport{Trouble: "UDP port 51820 is taken"}
	old.Description.Version, old.Description.ApplyVersion = "1", 2
	front, back, cards := &api.Network{Id: warden.NewID(), Name: "front", Zones: []string{"default"}}, &api.Network{Id: warden.NewID(), Name: "back", Zones: []string{"default"}},
		&api.Network{Id: warden.NewID(), Name: "cards", Zones: []string{"pci"}}
	own, host := api.NetworkMode_NETWORK_MODE_OWN, api.NetworkMode_NETWORK_MODE_HOST
	records := []store.Record{a, b, old, lost, front, back, cards}
	records = append(records, serving(storetest.Service("web", "default"), own, []*api.Network{front, back}, a, b)...)
	records = append(records, serving(storetest.Service("db", "default"), own, []*api.Network{back}, b)...)
	records = append(records, serving(storetest.Service("lone", "default"), own, []*api.Network{front}, a)...)
	records = append(records, serving(storetest.Service("vault", "pci"), own, []*api.Network{cards}, b)...)
	records = append(records, serving(storetest.Service("plain", "default"), host, nil, a)...)
	records = append(records, serving(storetest.Service("shut", "default"), own, nil, a)...)
	records = append(records, serving(storetest.Service("away", "default"), own, []*api.Network{back})...)
	deaf := serving(storetest.Service("deaf", "default"), own, []*api.Network{back}, a)
	deaf[1].(*api.Task).Status.Ready = false
	records = append(append(records, deaf...), storetest.Service("before", "default"))
	six := linked("six", 4)
	six.Ip = "2001:db8::4"
	open := serving(storetest.Service("open", "default"), own, nil, b)
	open[0].(*api.Service).Ports = []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Published: 80, Target: 80, Mode: api.PublishMode_PUBLISH_INGRESS}}
	records = append(append(records, open...), six)
	half := serving(storetest.Service("half", "default"), own, []*api.Network{front}, b)
	half[1].(*api.Task).Status.Silent = []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 443}}
	w := newWorld(t, append(records, half...)...)
	storetest.Propose(t, w.store, describe(w.self, "me"))
	w.cluster.check = func(nodeID string, r *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
		w.cluster.called(w.store.View().Node(nodeID).Hostname + ">" + r.Address)
		if nodeID == a.Id && r.Address == "10.192.2.12" {
			return &api.CheckNetworkReply{Findings: []*api.NetworkFinding{{Class: "firewall", Text: "node " + b.Id + " does not answer"}}}, nil
		}
		if trouble := w.store.View().Node(nodeID).GetDescription().GetNetwork().GetTrouble(); trouble != "" {
			return &api.CheckNetworkReply{Findings: []*api.NetworkFinding{{Class: "trouble", Text: trouble}}}, nil
		}
		return &api.CheckNetworkReply{}, nil
	}
	for _, c := range []struct {
		services string
		want     []string // classes, with the node's name where it is about one
		asked    string
	}{
		{"", []string{"old-node old", "trouble lost"}, "a> b> lost> me> six>"},
		{"open", []string{"no-ipv4 six"}, "b>"},
		{"web", nil, "a> b>"},
		{"half", []string{"silent-port"}, "b>"},
		{"web db", []string{"firewall a"}, "a>10.192.2.12 b>10.192.2.12"},
		{"db web", nil, "b>10.192.1.13 b>10.192.2.13"},
		{"db lone", []string{"no-shared-network"}, ""},
		{"db vault", []string{"zone"}, ""},
		{"web plain", []string{"host-network"}, ""},
		{"shut", []string{"no-port"}, "a>"},
		{"web away", []string{"no-task"}, ""},
		{"web deaf", []string{"not-ready"}, ""},
		{"deaf db", []string{"firewall a"}, "a>10.192.2.12"},
		{"before", []string{"no-network"}, ""},
	} {
		w.cluster.calls = nil
		reply := do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{Services: strings.Fields(c.services)})
		var got []string
		for _, f := range reply.Findings {
			if f.GetFinding().GetClass() == "firewall" && f.GetFinding().GetText() != "node b does not answer" {
				t.Errorf("the finding is %q, want the name of node b", f.GetFinding().GetText())
			}
			if f.NodeId == w.self {
				f.Hostname = "me"
			}
			got = append(got, strings.TrimSpace(f.GetFinding().GetClass()+" "+f.Hostname))
		}
		slices.Sort(got)
		asked := slices.Sorted(slices.Values(w.cluster.calls))
		if !slices.Equal(got, c.want) || strings.Join(asked, " ") != c.asked {
			t.Errorf("DiagnoseNetwork(%s) = %q after asking %q, want %q and %q", c.services, got, asked, c.want, c.asked)
		}
	}
}

// describe returns what a node says once its network works.
func describe(id, hostname string) *api.Operation {
	return &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: id, Ip: "10.0.0.1", Description: &api.NodeDescription{
		Hostname: hostname, Os: "linux", Version: "1", ApplyVersion: warden.ApplyVersion, Network: linked(hostname, 1).Description.Network}}}}
}

// A starting network is no problem on a node that has just joined, but becomes one if it never gets
// ready.
func TestDiagnoseStartingNetwork(t *testing.T) {
	for _, comes := range []bool{true, false} {
		w := newWorld(t)
		if comes {
			time.AfterFunc(300*time.Millisecond, func() { storetest.Propose(t, w.store, describe(w.self, "me")) })
		}
		reply := do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{})
		if got := len(reply.Findings); comes != (got == 0) || got > 0 && reply.Findings[0].Finding.Class != "starting" {
			t.Errorf("for a node that starts its network (%t) = %v", comes, reply.Findings)
		}
	}
}

// The nodes' complaints about each other are reduced to their one cause, which names no healthy
// node.
func TestDiagnoseWays(t *testing.T) {
	const silent, oneWay, large = api.FindingSilent, api.FindingOneWay, api.FindingLarge
	for name, c := range map[string]struct {
		says map[string]string // "from>to" to the class
		down string            // a node whose daemon has no session
		want []string
	}{
		"all is well":                     {},
		"a closed port":                   {says: map[string]string{"a>d": silent, "b>d": silent, "c>d": silent, "d>a": silent, "d>b": silent, "d>c": silent}, want: []string{"d: nodes a, b, c do not reach this node by UDP"}},
		"a port that is closed to others": {says: map[string]string{"a>d": oneWay, "b>d": oneWay, "c>d": oneWay, "d>a": silent, "d>b": silent, "d>c": silent}, want: []string{"d: UDP packets from nodes a, b, c do not arrive at this node"}},
		"nothing gets out":                {says: map[string]string{"d>a": oneWay, "d>b": oneWay, "a>d": silent, "b>d": silent}, want: []string{"d: UDP packets from this node do not arrive at nodes a, b"}},
		"one direction of one path":       {says: map[string]string{"a>b": oneWay, "b>a": silent}, want: []string{"a: b " + oneWay}},
		"one path":                        {says: map[string]string{"a>b": silent, "b>a": silent}, want: []string{"a: b " + silent}},
		"two halves":                      {says: map[string]string{"a>c": silent, "a>d": silent, "b>c": silent, "b>d": silent}, want: []string{"a: c " + silent, "a: d " + silent, "b: c " + silent, "b: d " + silent}},
		"a small MTU":                     {says: map[string]string{"a>d": large, "b>d": large, "d>a": large}, want: []string{"d: large packets between this node and nodes a, b are lost"}},
		"a dead daemon":                   {down: "d", want: []string{"d: no manager has a connection to its daemon. Tasks that run there keep their network, but learn of no changes"}},
		"a dead host":                     {says: map[string]string{"a>d": silent, "b>d": silent, "c>d": silent}, down: "d", want: []string{"d: neither managers nor other nodes reach this host"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var records []store.Record
			ids := map[string]string{}
			for i, host := range []string{"a", "b", "c", "d"} {
				n := linked(host, uint32(i+2))
				n.Id = host + n.Id[1:] // so that the order is known
				ids[host] = n.Id
				records = append(records, n)
			}
			w := newWorld(t, records...)
			storetest.Propose(t, w.store, describe(w.self, "me"))
			if c.down != "" {
				w.cluster.liveness[ids[c.down]] = api.Liveness_LIVENESS_DOWN
			}
			w.cluster.check = func(nodeID string, _ *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
				reply := &api.CheckNetworkReply{}
				if nodeID == ids[c.down] {
					return nil, warden.Errorf(warden.CodeUnavailable, "", "it has no session with this manager")
				}
				for way, class := range c.says {
					from, to, _ := strings.Cut(way, ">")
					if ids[from] == nodeID {
						reply.Findings = append(reply.Findings, &api.NetworkFinding{Class: class, Text: ids[to] + " " + class, PeerId: ids[to]})
					}
				}
				return reply, nil
			}
			var got []string
			for _, f := range do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{}).Findings {
				got = append(got, f.Hostname+": "+f.Finding.Text)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("DiagnoseNetwork() = %q, want %q", got, c.want)
			}
		})
	}
}
