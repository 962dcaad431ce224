package plane

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/internal/netns"
	"warden/network"
	"warden/test/guardtest"
	"warden/test/testcluster"
	"warden/test/wire"
)

const db = "db00000000000000000000000"

// signedZone is the Ledger of all guarded nodes in a test.
type signedZone struct {
	mu       sync.Mutex // guards the fields below
	zone     *guardtest.Zone
	watchers []func()
}

func (z *signedZone) Keys() *guard.Keys { return z.zone.Keys }

func (z *signedZone) Charter() *guard.Charter {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.zone.Charter
}

func (z *signedZone) Watch(f func()) func() {
	z.change(func(*guardtest.Zone) { z.watchers = append(z.watchers, f) })
	return func() {}
}

func (z *signedZone) change(sign func(*guardtest.Zone)) {
	z.mu.Lock()
	defer z.mu.Unlock()
	sign(z.zone)
	for _, f := range z.watchers {
		f()
	}
}

// guardedCluster has two guarded nodes, and a host outside that has no network process. The
// services web and db share a network, and only web publishes a port.
type guardedCluster struct {
	*cluster
	signed  *signedZone
	a, b    *node
	outside wire.Host
}

func newGuardedCluster(t *testing.T) *guardedCluster {
	z := guardtest.New(t, "default", "10.192.0.0/12")
	z.Sign(func(d *guard.Draft) { d.AddNetwork(&api.NetworkLine{Name: "red"}) })
	for name, ports := range map[string][]*api.PortConfig{"db": nil, "web": {{Protocol: api.Protocol_PROTOCOL_TCP, Target: 8080, Published: 80, Mode: api.PublishMode_PUBLISH_INGRESS}}} {
		spec := z.Spec(name, "/bin/true")
		spec.Ports, spec.Task.Network = ports, &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkName: "red"}}}
		z.Order(spec)
	}
	hosts := wire.Hosts(t, 3)
	c := &guardedCluster{cluster: &cluster{t: t, keys: map[int][]*api.TunnelKey{}, changed: make(chan struct{}), index: 1}, signed: &signedZone{zone: z}, outside: hosts[2]}
	c.addNodes(hosts[:2], c.signed)
	c.a, c.b = c.nodes[0], c.nodes[1]
	return c
}

// send changes the tables, and waits until both nodes have them.
func (c *guardedCluster) send(edit func(n *node, s *api.NetworkSet)) {
	var before uint64
	c.change(func() { c.edit, before = edit, c.index })
	for _, n := range c.nodes {
		testcluster.Until(c.t, "the node has the tables", func() bool {
			status, _ := n.client.remote.Hello(c.t.Context(), &api.PlaneHello{})
			return status.GetHave()[red] > before
		})
	}
}

// briefly is how long a test waits for a packet that must not arrive.
const briefly = 300 * time.Millisecond

func connects(from, to string, limit time.Duration) bool {
	return netns.Do(from, func() error {
		conn, err := net.DialTimeout("tcp4", to, limit)
		if err == nil {
			conn.Close()
		}
		return err
	}) == nil
}

func (c *guardedCluster) reaches(from, to, seenAs string) {
	c.t.Helper()
	if got := callWithin(c.t, from, to, time.Minute)(); !strings.HasSuffix(got, " sees "+seenAs) {
		c.t.Fatalf("call(%s) = %q, want a task that sees %s", to, got, seenAs)
	}
}

func (c *guardedCluster) misses(from, to, when string) {
	c.t.Helper()
	if connects(from, to, briefly) {
		c.t.Errorf("connects(%s) = true %s, want false", to, when)
	}
}

// leadPortTo makes the address the only backend of the published port.
func leadPortTo(s *api.NetworkSet, address string) { s.Scopes[2].PutTasks[0].Address = address }

func TestGuardedPortsFollowOrders(t *testing.T) {
	c := newGuardedCluster(t)
	client, atA, atB := c.outside.Netns, c.a.IP()+":80", c.b.IP()+":80"
	c.start(c.a, 2, web)
	private := c.start(c.a, 3, db)
	c.send(nil)
	c.reaches(client, atA, c.outside.IP())
	c.reaches(client, atB, c.outside.IP())
	c.reaches(c.b.Netns, "127.0.0.1:80", own(2))
	c.reaches(private.ns, atB, own(1))
	// Managers withhold the signed name db. A forwarded query would end with another error.
	testcluster.Until(t, "the name db is reserved", func() bool { return strings.Contains(lookup(private.ns, "db"), "no such host") })

	// These tables take the client for a node, and node b for a task.
	confused := func(_ *node, s *api.NetworkSet) {
		s.Scopes[0].PutPeers[0].SaidIps = []string{c.outside.IP()}
		s.Scopes[1].PutTasks = append(s.Scopes[1].PutTasks, &api.TaskEndpoint{TaskId: db, Address: own(2)})
	}
	c.send(confused)
	c.reaches(client, atB, "169.254.3.1")
	for _, edit := range []func(*node, *api.NetworkSet){confused, func(*node, *api.NetworkSet) {}} {
		c.send(func(n *node, s *api.NetworkSet) {
			edit(n, s)
			leadPortTo(s, private.record.Address)
			s.Scopes[2].PutServices[0].ServiceId, s.Scopes[2].PutTasks[0].ServiceId = db, db
		})
		c.misses(client, atA, "while the port leads to a task of db")
		c.misses(client, atB, "while the port leads to a task of db")
	}

	// Settings without an address do not freeze the rules.
	c.send(func(_ *node, s *api.NetworkSet) { s.Settings.Address = "" })
	c.reaches(client, atA, c.outside.IP())

	// Node b has no daemon, so only the task's own node learns of the removal.
	c.send(nil)
	c.b.end()
	c.reaches(client, atB, c.outside.IP())
	c.signed.change(func(z *guardtest.Zone) {
		z.Sign(func(d *guard.Draft) { d.RemoveOrder(z.Charter.Orders("web")[0]) })
	})
	testcluster.Until(t, "the removed order has no port", func() bool { return !connects(client, atA, briefly) })
	c.misses(client, atB, "after the removal of the order")
}

// TestGuardedPoolsStayInside gives a node a route that leads a part of the pool to another host.
func TestGuardedPoolsStayInside(t *testing.T) {
	c := newGuardedCluster(t)
	const stray = "10.195.0.9"
	route := func(h wire.Host, to, via string, source net.IP) {
		h.Do(t, func() error {
			return netlink.RouteAdd(&netlink.Route{Dst: netlink.NewIPNet(net.ParseIP(to).To4()), Gw: net.ParseIP(via), Src: source})
		})
	}
	route(c.a.Host, stray, c.outside.IP(), nil)
	var l net.Listener
	c.outside.Do(t, func() error { return wire.Address("lo", stray+"/32") })
	c.outside.Do(t, func() (err error) { l, err = net.Listen("tcp4", stray+":8080"); return err })
	defer l.Close()
	route(c.outside, own(1), c.a.IP(), nil)
	route(c.outside, "10.192.1.2", c.a.IP(), net.ParseIP(stray))
	task := c.start(c.a, 2, web)
	c.send(func(_ *node, s *api.NetworkSet) {
		leadPortTo(s, stray)
		s.Scopes[1].PutTasks[0].Address = stray
	})
	if !connects(c.a.Netns, stray+":8080", time.Minute) {
		t.Error("the host has lost its own route")
	}
	for _, from := range []string{task.ns, c.a.Netns} {
		if connects(from, c.a.IP()+":80", briefly) {
			t.Error("a call to the published port has left the zone")
		}
	}
	var in net.PacketConn
	task.in(func() (err error) { in, err = net.ListenPacket("udp4", ":9000"); return err })
	defer in.Close()
	c.outside.Do(t, func() error {
		conn, err := net.Dial("udp4", "10.192.1.2:9000")
		if err == nil {
			defer conn.Close()
			_, err = conn.Write([]byte("x"))
		}
		return err
	})
	_ = in.SetDeadline(time.Now().Add(briefly))
	if _, from, err := in.ReadFrom(make([]byte, 1)); err == nil {
		t.Errorf("the task got a datagram from %s outside the tunnel", from)
	}
}

func TestGuardedProcessFailsClosed(t *testing.T) {
	c := newGuardedCluster(t)
	server, caller := c.start(c.a, 2, web), c.start(c.b, 2, db)
	const address = "10.192.1.2:8080"
	c.send(func(_ *node, s *api.NetworkSet) { s.Scopes[2].PutServices[0].Ports[0].Published = 81 })
	works := func(when string) {
		t.Helper()
		c.reaches(caller.ns, address, caller.record.Address)
		c.misses(c.outside.Netns, c.a.IP()+":81", when)
	}
	works("at first")

	// A client without a ledger starts the next process.
	c.a.end()
	tasks := c.a.tasks
	c.a.ledger, c.a.tasks = nil, nil
	c.a.begin()
	c.a.kill("internal-network")
	c.send(c.edit)
	if _, err := c.a.client.remote.Attach(t.Context(), &api.AttachRequest{Task: server.record, Netns: strings.Replace(server.ns, "self", strconv.Itoa(os.Getpid()), 1)}); warden.CodeOf(api.FromError(err)) != warden.CodeUnavailable {
		t.Errorf("Attach() without a charter = %v, want unavailable", err)
	}
	works("without a charter")

	c.a.end()
	c.a.ledger = c.signed
	c.a.begin()
	c.send(c.edit)
	c.misses(caller.ns, address, "while only the tables name the task's network")
	c.a.mu.Lock()
	c.a.tasks = tasks
	c.a.mu.Unlock()
	c.a.kill("internal-network")
	works("after a restart")

	next, err := c.signed.Keys().Rotated()
	if err != nil {
		t.Fatal(err)
	}
	c.signed.change(func(z *guardtest.Zone) { z.Rules(func(r *api.CharterRules) { r.Key = next.Public() }) })
	testcluster.Until(t, "the nodes report the missing key", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *node) bool {
			n.mu.Lock()
			defer n.mu.Unlock()
			return !strings.Contains(n.last.GetReport().GetTrouble(), "zone key")
		})
	})
	c.misses(caller.ns, address, "without the zone key")
}

// Managers can keep a new process from touching the rules of its predecessor.
func TestAnOutdatedFilterShowsAsLag(t *testing.T) {
	c := newGuardedCluster(t)
	lags := func(want string) {
		t.Helper()
		testcluster.Until(t, "the lag is "+strconv.Quote(want), func() bool { return c.a.client.CharterLag(t.Context()) == want })
	}
	c.start(c.a, 2, web)
	c.send(func(_ *node, s *api.NetworkSet) { s.Settings.Address = "" })
	lags("")
	c.a.mu.Lock()
	c.a.tasks = nil
	c.a.mu.Unlock()
	c.a.kill("internal-network")
	lags("the node has not loaded the current packet filter")
	c.send(nil)
	lags("")
	newer := &Client{cfg: Config{Version: "newer"}, remote: c.a.client.remote}
	if got := newer.CharterLag(t.Context()); !strings.Contains(got, "another version") {
		t.Errorf("CharterLag(an older process) = %q, want a lag", got)
	}
}

// The first setup fails while another device has the VXLAN device's ID and port.
func TestChangesDuringAFailedSetupAreNotLost(t *testing.T) {
	c := newGuardedCluster(t)
	c.start(c.a, 2, web)
	c.send(func(_ *node, s *api.NetworkSet) { s.Scopes[2].PutTasks = nil })
	rival := &netlink.Vxlan{LinkAttrs: netlink.LinkAttrs{Name: "rival"}, VxlanId: 7001, Port: warden.PassPort}
	stopped, _ := os.FindProcess(c.b.process("internal-network"))
	c.b.Do(t, func() error {
		return errors.Join(stopped.Signal(syscall.SIGSTOP), netlink.LinkDel(&netlink.Vxlan{LinkAttrs: netlink.LinkAttrs{Name: "wdx0"}}), netlink.LinkAdd(rival))
	})
	c.b.kill("internal-network")
	testcluster.Until(t, "the setup fails", func() bool { return strings.Contains(c.b.client.CharterLag(t.Context()), "not loaded") })
	c.send(nil)
	c.b.Do(t, func() error { return netlink.LinkDel(rival) })
	testcluster.Until(t, "the port leads to the task", func() bool { return connects(c.outside.Netns, c.b.IP()+":80", briefly) })
}

func TestAnAbandonedCharterIsIgnored(t *testing.T) {
	rc := &reconciler{guarded: &guarded{}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := rc.setCharter(ctx, &api.PlaneCharter{Zone: "old"}); err == nil || rc.guarded.charter != nil {
		t.Errorf("setCharter(a cancelled call) = %v, want an error and no charter", err)
	}
}

func TestGuardedNodeReplacesAnUnguardedProcess(t *testing.T) {
	n := newCluster(t, 1).nodes[0]
	n.c.start(n, 2, web) // keeps the process alive
	if _, err := n.client.remote.Guard(t.Context(), &api.PlaneCharter{}); err == nil {
		t.Error("Guard() at an unguarded process = nil, want an error")
	}
	n.end()
	n.ledger, n.tasks = &signedZone{zone: guardtest.New(t, "default")}, nil
	n.begin()
	if status, err := n.client.remote.Hello(t.Context(), &api.PlaneHello{}); !status.GetGuarded() {
		t.Errorf("Hello() = %v, %v, want a guarded process", status, err)
	}
	n.end()
	n.ledger = nil
	if err := Disconnect(context.Background(), n.config()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(n.dir, folder, guardedFile)); err == nil {
		t.Error("the folder is still guarded after Disconnect")
	}
}

func TestManagersCannotUseUpTheSockets(t *testing.T) {
	self := &api.NetworkPeer{}
	for i := range 200 {
		self.Ips = append(self.Ips, "127.0.1."+strconv.Itoa(i))
	}
	at, p := port{api.Protocol_PROTOCOL_TCP, 80}, ports{held: map[port][]int{}}
	defer p.close()
	s := &network.State{Scopes: map[string]*network.Scope{network.PeersScope(""): {Peers: map[string]*api.NetworkPeer{"n": self}},
		network.PortsScope(""): {Services: map[string]*api.ServiceEndpoint{web: {Ports: []*api.PortConfig{{Protocol: at.protocol, Published: at.number}}}}}}}
	wire.Hosts(t, 1)[0].Do(t, func() error { p.hold(s, nil); return nil })
	if got := len(p.held[at]); got != addressesMax {
		t.Errorf("hold(200 addresses) opens %d sockets, want %d", got, addressesMax)
	}
}
