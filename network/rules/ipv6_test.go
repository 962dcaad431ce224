package rules

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/network/ipv6"
	"warden/network"
	"warden/test/testcluster"
)

// These tests cover what only IPv6 has. TestOverIPv6 covers what both families share.

// settle changes the settings of a node, and adds nothing to them.
func (l *lab) settle(node string, change func(*api.NetworkSettings)) {
	l.Helper()
	settings := api.Clone(l.states[node].Settings)
	change(settings)
	l.takeVerbatim(node, &api.NetworkSet{Settings: settings})
	l.hosts[node].cutter.wait()
}

func (l *lab) allowIPv6(node string, isAllowed bool) {
	l.Helper()
	l.settle(node, func(s *api.NetworkSettings) { s.Ipv6Allowed = isAllowed })
}

func (l *lab) mend(node string) {
	l.Helper()
	_, err := l.hosts[node].Mend(l.Context())
	must(l, err)
}

// lacksIPv6 fails the test if node b has anything left of IPv6 for its tasks.
func (l *lab) lacksIPv6(when string) {
	l.Helper()
	h := l.hosts["b"]
	h.mu.Lock()
	hasIPv6 := h.filter.hasIPv6
	h.mu.Unlock()
	if hasIPv6 || h.TaskIPv6("b1").IsValid() || !errors.Is(h.filter.find(ipv6Table), unix.ENOENT) {
		l.Errorf("%s, the host has IPv6 for its tasks, or the table", when)
	}
	left := program(l, l.at["b"], "sh", "-c", "ip -6 rule; ip -6 route show table all; ip -6 address; ip xfrm policy")
	for _, word := range []string{"proto 119", "fd77", "block"} {
		if strings.Contains(left, word) {
			l.Errorf("%s, the host still has %q:\n%s", when, word, left)
		}
	}
}

func TestSwitchOverIPv6(t *testing.T) {
	l := newLab(t, Config{})
	kept := []*talks{l.talk(2, "a1", "10.200.0.5:8080"), l.talk(2, "b1", "10.192.1.2:8080")}
	flow := l.sender("client", "10.99.0.2:80")
	flow.gets("at first", "b1")

	l.allowIPv6("b", false)
	l.lacksIPv6("after the switch")
	l.try("client", both, "10.99.0.2:80", refused)
	if got := ask(l.at["b1"], "tcp", twinOf(t, "10.99.0.100:7000"), patience); strings.Contains(got, "sees") || got == silence {
		t.Errorf("the task's call = %q, want an error at once", got)
	}
	within(t, l.at["b"], func() error {
		return connections(func(c connection) {
			if c.family == v6 && c.to.Is4() {
				t.Errorf("the flow from %s to the task %s is left", c.from, c.to)
			}
		})
	})

	l.allowIPv6("b", true)
	if got, want := l.hosts["b"].TaskIPv6("b1").String(), "fd77:6172:6465:6e00::ac0:202"; got != want {
		t.Errorf("TaskIPv6(b1) = %s, want %s", got, want)
	}
	flow.gets("with IPv6 allowed again", "b1")
	paths(l)

	// The zone forbids IPv6 while no process runs.
	l.states["b"].Settings.Ipv6Allowed = false
	l.restart("b")
	l.lacksIPv6("after a restart")
	for _, talks := range kept {
		talks.goOn(l, "an IPv4 connection")
	}
}

func TestRootTurnsOffOverIPv6(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	h := l.hosts["b"]
	turnOff := func(value int) { within(t, l.at["b"], conf6("all", "disable_ipv6", value).set) }
	turnOn := func() {
		turnOff(0)
		address6(t, l.at["b"], "eth0", twinOf(t, "10.99.0.2/24"))
		l.mend("b")
		l.try("client", both, "10.99.0.1:80", "b1 sees 10.99.0.100")
		l.try("b", both, "10.99.0.2:80", "b1 sees 10.192.2.1")
	}

	// A task starts before Mend has noticed.
	turnOff(1)
	l.at["b9"] = namespace(t)
	must(t, h.Attach(Local{TaskID: "b9", Address: "10.192.2.9", Networks: []string{red}}, l.at["b9"]))
	l.try("b9", both, "10.192.2.1:80", "b1 sees 10.192.2.1")
	l.lacksIPv6("with IPv6 turned off")
	if got := h.IPv6Obstacle(); got != api.IPv6Obstacle_IPV6_OBSTACLE_TURNED_OFF {
		t.Errorf("IPv6Obstacle() = %v, want that IPv6 is turned off", got)
	}
	turnOn()
	l.try("b9", both, "10.99.0.100:7000", "client sees 10.99.0.2")

	// Root turns IPv6 off and on between two repairs.
	turnOff(1)
	turnOn()
}

func TestMissingModulesOverIPv6(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	h := l.hosts["b"]
	h.ipv6.hasModules, h.ipv6.tried = false, time.Now().Add(time.Hour)
	l.mend("b")
	l.lacksIPv6("without the modules")
	if got := h.IPv6Obstacle(); got != api.IPv6Obstacle_IPV6_OBSTACLE_MODULES {
		t.Errorf("IPv6Obstacle() = %v, want the modules", got)
	}
	h.ipv6.tried = time.Time{}
	l.mend("b")
	l.try("client", both, "10.99.0.1:80", "b1 sees 10.99.0.100")
}

// Only a task whose node has reported it as listening gets IPv6 clients. An older node reports
// nothing, and would drop them.
func TestWhoGetsClientsOverIPv6(t *testing.T) {
	l := newLab(t, Config{})
	silent := &api.TaskIPv6{Silent: []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 8080}}}
	c1 := l.serving("c1", web)
	put := func(task *api.TaskEndpoint, reported *api.TaskIPv6) {
		task.Ipv6 = reported
		for node := range l.hosts {
			l.takeVerbatim(node, &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: network.PortsScope("default"), PutTasks: []*api.TaskEndpoint{api.Clone(task)}}}})
		}
	}
	b1 := api.Clone(l.states["a"].Ports().Tasks["b1"])
	put(b1, nil)
	l.try("client", both, "10.99.0.1:80", refused)
	if got := ask(l.at["client"], "tcp", "10.99.0.1:80", patience); got != "b1 sees 10.99.0.100" {
		t.Errorf("the IPv4 client got %q", got)
	}
	put(b1, silent)
	l.try("client", "tcp", "10.99.0.1:80", refused)
	l.try("client", "udp", "10.99.0.1:80", "b1 sees 10.99.0.100")
	put(c1, &api.TaskIPv6{})
	for range 20 {
		l.try("client", "tcp", "10.99.0.1:80", "c1 sees 10.99.0.100")
	}
	l.try("a", both, "[::1]:80", refused)

	// A program that listens on all IPv6 addresses keeps only that family.
	must(t, l.hosts["a"].Withhold(nil, []Place{{netip.IPv6Unspecified(), port80[0]}}))
	l.try("client", "tcp", "10.99.0.1:80", refused)
	if got := ask(l.at["client"], "tcp", "10.99.0.1:80", patience); !strings.HasSuffix(got, "sees 10.99.0.100") {
		t.Errorf("beside the program, the IPv4 client got %q", got)
	}
}

// The lab's client has all outside addresses, so no packet leaves the test's namespaces.
func TestDestinationsOverIPv6(t *testing.T) {
	l := newLab(t, Config{})
	destinations := []string{
		"2001:db8:f::1", "64:ff9b::c000:209", "64:ff9b:1::9", "fd12::5",
		// a metadata service, also behind NAT64, and node a behind NAT64
		"fd00:ec2::254", "64:ff9b::a9fe:a9fe", "64:ff9b::a63:1",
	}
	for _, a := range destinations {
		address6(t, l.at["client"], "lo", a+"/128")
		l.try("b", "tcp", "["+a+"]:7000", "client "+seesB)
	}
	for _, c := range []struct {
		isListed bool
		entries  []string
		want     string // for each destination, + if it is allowed
	}{
		{false, nil, "++-----"},
		{false, []string{"[fd12::5]:7000/tcp"}, "++-+---"},
		{false, []string{"fc00::/7", "64:ff9b:1::/48"}, "++++---"},
		{true, nil, "-------"},
		{true, []string{"::/0"}, "+------"},
		{true, []string{"0.0.0.0/0"}, "-+-----"},
		{true, []string{"192.0.2.9:7000/tcp", "[fd00::/8]:7000/tcp"}, "-+-+---"},
		{true, []string{"192.0.2.9:7001/tcp", "[::/0]:7001/tcp"}, "-------"},
		{true, []string{"64:ff9b::/96", "fd00:ec2::254"}, "-+-----"},
	} {
		l.settle("b", func(s *api.NetworkSettings) { s.EgressListed, s.EgressAllowed = c.isListed, c.entries })
		for i, a := range destinations {
			want := map[byte]string{'+': "client " + seesB, '-': refused}[c.want[i]]
			if got := ask(l.at["b1"], "tcp", "["+a+"]:7000", patience); got != want {
				t.Errorf("listed %t with %q: the call to %s = %q, want %q", c.isListed, c.entries, a, got, want)
			}
		}
		l.judgeAgrees()
	}
}

const seesB = "sees 2001:db8:a63::2"

// A node believes that another node has an address only on its own link.
func TestReportedAddressesOverIPv6(t *testing.T) {
	l := newLab(t, Config{})
	const onLink, elsewhere = "2001:db8:a63::11", "2001:db8:f::1"
	address6(t, l.at["a"], "eth0", onLink+"/64")
	address6(t, l.at["client"], "lo", elsewhere+"/128")
	serve(t, l.at["a"], "host-a", ":22")
	l.try("b1", "tcp", "["+onLink+"]:22", "host-a "+seesB)

	a := api.Clone(labNodes[0])
	a.SaidIps = []string{onLink, elsewhere}
	l.takeAll(&api.NetworkScope{Id: network.PeersScope("default"), PutPeers: []*api.NetworkPeer{a}})
	l.try("b1", "tcp", "["+onLink+"]:22", refused)
	l.try("b1", "tcp", "["+elsewhere+"]:7000", "client "+seesB)
}

// send6 sends a datagram from any source address. header is a routing or hop-by-hop header.
func send6(netns string, source netip.Addr, to string, option int, header string) error {
	return inside(netns, func() error {
		s, err := unix.Socket(unix.AF_INET6, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(s)
		if header != "" {
			err = unix.SetsockoptString(s, unix.IPPROTO_IPV6, option, header)
		}
		at := netip.MustParseAddrPort(to)
		return errors.Join(err, unix.SetsockoptInt(s, unix.IPPROTO_IPV6, unix.IPV6_FREEBIND, 1),
			unix.Bind(s, &unix.SockaddrInet6{Addr: source.As16()}),
			unix.Sendto(s, []byte("?"), 0, &unix.SockaddrInet6{Addr: at.Addr().As16(), Port: int(at.Port())}))
	})
}

func TestForgedSourcesOverIPv6(t *testing.T) {
	l := newLab(t, Config{})
	b1, b3 := ipv6.OfTask(netip.MustParseAddr("10.192.2.2")), ipv6.OfTask(netip.MustParseAddr("10.192.2.4"))
	outside := twinOf(t, "10.99.0.100:7000")
	arrives := func() bool { // a genuine datagram follows the forged one
		l.try("b", "udp", "10.99.0.1:80", "b1 sees 10.192.2.1")
		l.try("a1", "udp", "10.99.0.100:7000", "client sees 10.99.0.1")
		return l.servers["client"].sawFrom(twinOf(t, "10.99.0.2"))
	}
	const padding = "\x00\x00\x01\x04\x00\x00\x00\x00"
	segments := "\x00\x02\x04\x00\x00\x00\x00\x00" + strings.Repeat("\x00", 16)
	for what, err := range map[string]error{
		"an internal task with another task's address": send6(l.at["b2"], b1, outside, 0, ""),
		"a hop-by-hop header":                          send6(l.at["b3"], b3, outside, unix.IPV6_HOPOPTS, padding),
		"a routing header":                             send6(l.at["b3"], b3, outside, unix.IPV6_RTHDR, segments),
	} {
		if err != nil && !errors.Is(err, unix.EINVAL) { // a kernel may not send routing headers
			t.Errorf("%s: %v", what, err)
		}
	}
	if arrives() {
		t.Error("a forged datagram has left the node")
	}
	must(t, send6(l.at["b3"], b3, outside, 0, ""))
	testcluster.Until(t, "an honest datagram arrives", arrives)

	// A client claims an address of the cluster, or has a route to the tasks.
	l.publish(syslog, bothPorts(5514, 8080, ingress), l.serving("b3", syslog))
	within(t, l.at["client"], func() error { return routeTo(ipv6.Tasks.String(), twinOf(t, "10.99.0.2")) })
	for _, source := range []netip.Addr{b1, ipv6.Hidden} {
		must(t, send6(l.at["client"], source, twinOf(t, "10.99.0.2:5514"), 0, ""))
	}
	l.try("client", both, l.taskAt("10.192.2.4:8080"), silence)
	l.try("client", "udp", "10.99.0.2:5514", "b3 sees 10.99.0.100")
	if l.servers["b3"].sawFrom(ipv6.Hidden.String()) {
		t.Error("a client's datagram arrived as one from the cluster")
	}
}

// echoes sends a megabyte to an echo server, and reads it back.
func (l *lab) echoes(from, to string) {
	l.Helper()
	c := l.connect(from, "tcp", to)
	sent := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	must(l, c.SetDeadline(time.Now().Add(patience)))
	go func() { _, _ = c.Write(sent) }() // ends at the deadline
	got := make([]byte, len(sent))
	if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, sent) {
		l.Errorf("%s -> %s: the echo of a megabyte is wrong: %v", from, to, err)
	}
}

func TestSizesOverIPv6(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	setTunnels := func(mtu string) {
		for node := range l.hosts {
			program(t, l.at[node], "ip", "link", "set", "wdf0", "mtu", mtu)
			l.mend(node)
		}
	}
	for _, mtu := range []string{"1420", "1320", "1280"} {
		setTunnels(mtu)
		for _, from := range []string{"client", "a", "a1"} {
			l.echoes(from, "10.99.0.1:80")
		}
		l.echoes("b1", "10.99.0.100:7000")
	}
	setTunnels("1279")
	l.lacksIPv6("with small tunnels")
	if got := l.hosts["b"].IPv6Obstacle(); got != api.IPv6Obstacle_IPV6_OBSTACLE_MTU {
		t.Errorf("IPv6Obstacle() = %v, want the MTU", got)
	}
	setTunnels("1420")
	paths(l)
}

func TestTasksWithoutAnAddressOverIPv6(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	h := l.hosts["b"]
	for i, task := range []Local{
		{TaskID: "small", MTU: 1200},
		{TaskID: "off", Sysctls: map[string]string{"net.ipv6.conf.all.disable_ipv6": "1"}},
	} {
		task.Address, task.Networks = to4(0x0ac00210+uint32(i)).String(), []string{red}
		l.at[task.TaskID] = namespace(t)
		must(t, h.Attach(task, l.at[task.TaskID]))
		l.mend("b")
		l.try(task.TaskID, both, "10.192.2.1:80", "b1 sees 10.192.2.1")
		if a := h.TaskIPv6(task.TaskID); a.IsValid() {
			t.Errorf("TaskIPv6(%s) = %s, want none", task.TaskID, a)
		}
	}
	h.SetTaskMTU("small", 0)
	l.mend("b")
	l.try("small", both, "10.99.0.100:7000", "client sees 10.99.0.2")
}

func TestRepairsOverIPv6(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	h := l.hosts["b"]
	l.flush("b") // the table has no owner from now on
	l.restoreTable("b")
	serve(t, l.at["a"], "host-a", ":22")
	for _, command := range []string{"flush set ip6 warden nodes", "delete table ip6 warden"} {
		program(t, l.at["b"], "nft", command)
		l.restoreTable("b")
		l.try("b1", "tcp", "10.99.0.1:22", refused)
	}

	open := latchPolicy()
	open.Action = netlink.XFRM_POLICY_ALLOW
	for _, spoil := range []func(*netlink.XfrmPolicy) error{netlink.XfrmPolicyDel, netlink.XfrmPolicyUpdate} {
		within(t, l.at["b"], func() error { return spoil(open) })
		l.mend("b")
		l.flush("b")
		l.try("b1", both, "10.99.0.2:9999", silence)
		l.restoreTable("b")
	}

	within(t, l.at["b"], func() error {
		r := netlink.NewRule()
		r.Priority, r.Table, r.Dst = 100, 9, ipNet(ipv6.Private)
		return errors.Join(netlink.RuleAdd(r), netlink.RouteAdd(&netlink.Route{Table: 9, Gw: net.ParseIP(twinOf(t, "10.99.0.100"))}))
	})
	if f := h.Diverted(); !strings.Contains(f.GetText(), "policy rule 100") || !strings.Contains(f.GetHint(), "ip -6 rule") {
		t.Errorf("Diverted() = %v, want the rule for private addresses", f)
	}
}

// A node without BPF programs keeps a table that drops IPv6, but nothing else.
func TestSwitchWithoutBPFOverIPv6(t *testing.T) {
	l := newLab(t, Config{NoEgress: true, unwatched: true})
	l.allowIPv6("b", false)
	l.try("client", both, "10.99.0.2:80", refused)
	if left := program(t, l.at["b"], "sh", "-c", "ip -6 rule; ip xfrm policy"); strings.Contains(left, "proto 119") || strings.Contains(left, "block") {
		t.Errorf("the host still has:\n%s", left)
	}
	l.allowIPv6("b", true)
	within(t, l.at["b"], deleteOwnRules)
	l.mend("b")
	paths(l)
}
