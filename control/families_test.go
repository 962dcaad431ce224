package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/clients/finding"
	"warden/internal/placing/rootless"
	"warden/store"
	"warden/store/storetest"
)

// hostWith returns a node with default routes in the given families, such as "46", and with these
// IPv6 addresses.
func hostWith(name string, number uint32, routes string, ips ...string) *api.Node {
	n := linked(name, number)
	n.Description.ApplyVersion, n.Ip = warden.OldestVersion, fmt.Sprint("192.0.2.", number)
	n.Description.Network.Families = &api.HostFamilies{RoutesIpv4: strings.Contains(routes, "4"), RoutesIpv6: strings.Contains(routes, "6"), Ipv6Ips: ips}
	return n
}

func olderHost(name string, number uint32) *api.Node {
	n := hostWith(name, number, "")
	n.Description.ApplyVersion, n.Description.Network.Families = warden.OldestVersion-1, nil
	return n
}

func hostWithoutIPv6(name string, number uint32) *api.Node {
	n := hostWith(name, number, "4")
	n.Description.Network.Families.Obstacle = api.IPv6Obstacle_IPV6_OBSTACLE_TURNED_OFF
	return n
}

// worldWithHosts returns a world in which all nodes among the records are ready.
func worldWithHosts(t *testing.T, records ...store.Record) *world {
	w := newWorld(t, records...)
	w.cluster.liveness = map[string]api.Liveness{}
	for _, n := range w.store.View().Nodes() {
		w.cluster.liveness[n.Id] = api.Liveness_LIVENESS_READY
	}
	return w
}

func (w *world) changeDefaultZone(t *testing.T, r *api.UpdateZoneRequest) {
	r.Reference = "default"
	do[*api.ChangeReply](t, w.Server, "UpdateZone", r)
}

// wantFamilyFindings compares the findings about routes and IPv6 with patterns. Each has a code,
// and the parts of a line, separated by "|".
func wantFamilyFindings(t *testing.T, w *world, want ...string) {
	t.Helper()
	kinds := []*finding.Kind{finding.NoWayOut, finding.IPv6Forbidden, finding.IPv6Missing, finding.IPv6Unrouted, finding.AddressOpen, finding.AddressesUnknown}
	got := finding.Of(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{})).Where(func(f *api.Finding) bool {
		return slices.Contains(kinds, finding.KindOf(f))
	})
	if !slices.EqualFunc(got, want, func(f *api.Finding, pattern string) bool {
		parts := strings.Split(pattern, "|")
		lacks := func(part string) bool { return !strings.Contains(finding.Line(f), part) }
		return f.Code == parts[0] && !finding.IsProblem(f) && !slices.ContainsFunc(parts[1:], lacks)
	}) {
		t.Errorf("Status() has\n%s\nwant %q", strings.Join(got.Lines(), "\n"), want)
	}
}

func TestStatusNamesHostsWithoutAWayOut(t *testing.T) {
	drained, paused := hostWith("drained", 7, ""), hostWith("paused", 8, "")
	drained.Availability, paused.Availability = api.Availability_AVAILABILITY_DRAIN, api.Availability_AVAILABILITY_PAUSE
	w := worldWithHosts(t, append(serving(storetest.Service("web", "default"), api.NetworkMode_NETWORK_MODE_OWN, nil, paused),
		hostWith("both", 1, "46"), hostWith("four", 2, "4"), hostWith("six", 3, "6"), hostWith("none", 4, ""),
		hostWithoutIPv6("off", 5), olderHost("old", 6), drained, paused)...)
	const cutOff = "no-way-out|tasks on none, paused cannot"
	wantFamilyFindings(t, w, cutOff, "ipv6-forbidden|tasks on six cannot|`wardenctl zone update --ipv6 allow default`")
	w.changeDefaultZone(t, &api.UpdateZoneRequest{Ipv6Allowed: new(true)})
	wantFamilyFindings(t, w, cutOff, "ipv6-missing|tasks on off have|disable_ipv6", "ipv6-unrouted|tasks on four cannot")
}

func TestStatusNamesTheIPv6AddressesThatTasksCanCall(t *testing.T) {
	seen := hostWith("seen", 3, "46", "2001:db8::3", "2001:db8:3::3")
	seen.Ip = "2001:db8:3::3"
	far := hostWith("far", 2, "46", "2001:db8::2", "2001:db8:2::2", "fd02::2", "fd00:ec2::5")
	stranger, unprivileged := hostWith("stranger", 4, "46", "2001:db8:4::4"), worker("unprivileged")
	stranger.Zone, unprivileged.Zone, unprivileged.Description.Executor = "pci", "pci", rootless.Executor
	w := worldWithHosts(t, hostWith("near", 1, "46", "2001:db8::1"), far, seen, stranger, unprivileged)
	add := func(node, address string) {
		do[*api.ChangeReply](t, w.Server, "UpdateNode", &api.UpdateNodeRequest{Reference: node, AddressesAdd: []string{address}})
	}
	wantFamilyFindings(t, w)
	w.changeDefaultZone(t, &api.UpdateZoneRequest{Ipv6Allowed: new(true)})
	wantFamilyFindings(t, w, "node-address-open|`wardenctl node update --address-add 2001:db8:2::2 "+far.Id+"`")
	notes := do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{}).Notes
	if !strings.Contains(fmt.Sprint(notes), "--address-add 2001:db8:2::2") {
		t.Errorf("DiagnoseNetwork() has the notes %v, want the address of far", notes)
	}
	add("far", "[2001:DB8:2:0::2]")
	wantFamilyFindings(t, w)
	w.changeDefaultZone(t, &api.UpdateZoneRequest{EgressAdd: []string{"[fc00::/7]:22"}})
	wantFamilyFindings(t, w, "node-address-open|at fd02::2,")
	add("far", "fd02::2")

	storetest.Propose(t, w.store, store.Put(storetest.Network("shared", "default", "pci"), 0))
	wantFamilyFindings(t, w, "node-address-open|stranger|2001:db8:4::4", "node-addresses-unknown|programs of unprivileged over")
	add("unprivileged", "2001:db8:5::5")
	w.changeDefaultZone(t, &api.UpdateZoneRequest{EgressListed: new(true)})
	wantFamilyFindings(t, w)
}

// ipv6World has services that listen on IPv6 unless their names say otherwise. Its nodes say that
// they have no route to any address for which they are asked.
func ipv6World(t *testing.T, more ...store.Record) *world {
	a, b := hostWith("a", 1, "46", "2001:db8::1"), hostWith("b", 2, "46", "2001:db8::2", "2001:db8::22", "2001:db8:2::2")
	b.AddedIps = []string{"2001:db8::2"}
	four, none, off, old := hostWith("four", 3, "4"), hostWith("none", 4, ""), hostWithoutIPv6("off", 5), olderHost("old", 6)
	closed, narrow := storetest.Network("closed", "default"), storetest.Network("narrow", "default")
	closed.Internal, narrow.Mtu = true, 1200
	records := append(more, a, b, four, none, off, old, closed, narrow)
	add := func(name string, n *api.Node, port uint32, networks ...*api.Network) (*api.Service, *api.Task) {
		s := storetest.Service(name, "default")
		made := serving(s, api.NetworkMode_NETWORK_MODE_OWN, networks, n)
		task := made[1].(*api.Task)
		if port != 0 {
			s.Ports, task.Status.Ipv6 = []*api.PortConfig{storetest.Port(8080, port)}, &api.TaskIPv6{}
		}
		records = append(records, made...)
		return s, task
	}
	add("web", a, 80)
	add("vault", a, 0, closed)
	add("small", a, 0, narrow)
	add("on-four", four, 0)
	add("on-none", none, 0)
	add("on-old", old, 0)
	s, _ := add("direct", b, 81)
	s.Ports[0].Mode = api.PublishMode_PUBLISH_HOST
	s, _ = add("disabled", a, 0)
	s.Spec.Task.Container = &api.Container{Sysctls: map[string]string{"net.ipv6.conf.all.disable_ipv6": "1"}}
	_, task := add("deaf", a, 82)
	task.Status.Ipv6.Silent = []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 8080}}
	_, task = add("on-off", off, 83)
	task.Status.Ipv6 = nil
	w := worldWithHosts(t, records...)
	w.cluster.check = func(_ string, r *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
		if r.Address == "" {
			return &api.CheckNetworkReply{}, nil
		}
		return &api.CheckNetworkReply{Findings: []*api.NetworkFinding{{Text: "no route to " + r.Address + r.TaskId + "."}}}, nil
	}
	return w
}

// A verdict has parts of the problem and of the note that a network check should give.
type verdict struct{ service, to, problem, note string }

func wantVerdicts(t *testing.T, w *world, all []verdict) {
	t.Helper()
	for _, c := range all {
		r := do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{Services: []string{c.service}, Destination: c.to})
		problems, notes := fmt.Sprint(r.Findings), fmt.Sprint(r.Notes)
		if !strings.Contains(problems, c.problem) || (c.problem == "") != (len(r.Findings) == 0) || !strings.Contains(notes, c.note) {
			t.Errorf("DiagnoseNetwork(%s, %s) = %v, want the problem %q and the note %q", c.service, c.to, r, c.problem, c.note)
		}
	}
}

func TestNetworkCheckJudgesCallsInBothFamilies(t *testing.T) {
	const outside = "[2001:db8:9::9]:443"
	w := ipv6World(t)
	wantVerdicts(t, w, []verdict{
		{"web", outside, "zone update --ipv6 allow default", ""},
		{"on-four", "198.51.100.9:443", "", "--egress open"},
		{"on-none", "198.51.100.9:443", "no route to 198.51.100.9.", ""},
		{"on-none", "192.0.2.1:80", "", "a published port"},
	})
	w.changeDefaultZone(t, &api.UpdateZoneRequest{Ipv6Allowed: new(true), EgressAdd: []string{"[fd12::5]:5432", "fd00::/16"},
		HostPortsAdd: []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_UDP, Port: 8125}}})
	wantVerdicts(t, w, []verdict{
		{"web", "[2001:DB8:9:0::9]:443", "", "--egress open, which allows " + outside},
		{"web", "[64:ff9b::198.51.100.9]:443", "", "--egress open"},
		{"web", "[fd12::5]:5432", "", "the entry [fd12::5]:5432/tcp"},
		{"web", "[fd12::5]:22", "--egress-add '[fd12::5]:22/tcp' default", ""},
		{"web", "[fd00:ec2::254]:80", "a metadata service", ""},
		{"web", "[64:ff9b::169.254.7.7]:80", "a metadata service", ""},
		{"web", "[64:ff9b::192.0.2.1]:80", "do not reach node a through NAT64", ""},
		{"web", "[fe80::1]:80", "link-local", ""},
		{"web", "[::1]:80", "the task itself", ""},
		{"web", "[ff05::1]:80", "only global and private", ""},
		{"web", "[fd77:6172:6465:6e00::ac0:20b]:80", "only over IPv4", ""},
		{"web", "[2001:db8::1]:80", "", "a published port"},
		{"web", "[2001:db8::1]:82", "service deaf refuses IPv6 clients", ""},
		{"web", "[2001:db8::1]:8125/udp", "", "a host port"},
		{"web", "[2001:db8::1]:22", "only the published ports of node a", ""},
		{"web", "[2001:db8::2]:80", "", "a published port"},
		{"web", "[2001:db8::2]:81", "only the ingress ports", ""},
		{"direct", "[2001:db8::2]:81", "", "a published port"},
		{"web", "[2001:db8::22]:80", "addresses that managers know", ""},
		{"web", "[2001:db8::22]:80", "`wardenctl node update --address-add 2001:db8::22 b`", ""},
		{"web", "[2001:db8::22]:22", "only the published ports of node b", ""},
		{"web", "[2001:db8:2::2]:22", "", "--egress open"}, // node a does not believe this address
		{"vault", outside, "networks are internal", ""},
		{"small", outside, "network narrow has an MTU below 1280", ""},
		{"disabled", outside, "--sysctl-rm net.ipv6.conf.all.disable_ipv6 disabled", ""},
		{"on-four", outside, "no route to 2001:db8:9::9.", ""},
		{"on-off", outside, "turned off", ""},
		{"on-old", outside, "it runs release 0.5", ""},
	})
	w.changeDefaultZone(t, &api.UpdateZoneRequest{EgressListed: new(true), EgressAdd: []string{"[::/0]:443", "198.51.100.0/24:5432"}})
	wantVerdicts(t, w, []verdict{
		{"web", outside, "", "the entry [::/0]:443/tcp"},
		{"web", "[2001:db8:9::9]:80", "no entry allows it", ""},
		{"web", "[fd12::6]:443", "a private IPv6 address", ""},
		{"web", "[64:ff9b::198.51.100.9]:5432", "", "the entry 198.51.100.0/24:5432/tcp"},
		{"web", "[64:ff9b::198.51.100.9]:443", "--egress-add 198.51.100.9:443/tcp", ""},
	})
}

func TestNetworkCheckSaysWhyIPv6ClientsAreRefused(t *testing.T) {
	w := ipv6World(t)
	wantVerdicts(t, w, []verdict{{"web", "", "", "IPv6 is forbidden in zone default"}})
	w.changeDefaultZone(t, &api.UpdateZoneRequest{Ipv6Allowed: new(true)})
	wantVerdicts(t, w, []verdict{
		{"web", "", "", "it answers no IPv6 clients, because IPv6 is turned off"},
		{"deaf", "", "", "do not listen on 8080/tcp over IPv6"},
		{"on-off", "", "", "none of its ready tasks has IPv6"},
	})

	six := hostWith("six", 7, "6", "2001:db8::7")
	six.Ip = "2001:db8::7"
	w = ipv6World(t, six)
	wantVerdicts(t, w, []verdict{{"web", "", "zone update --ipv6 allow default", ""}})
	w.changeDefaultZone(t, &api.UpdateZoneRequest{Ipv6Allowed: new(true)})
	wantVerdicts(t, w, []verdict{{"web", "", "", ""}, {"deaf", "", "it has no IPv4 address, and service deaf refuses IPv6 clients", ""}})
}
