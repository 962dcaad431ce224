package plane

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"warden/api"
	"warden/internal/netns"
	"warden/internal/sandbox"
	"warden/network"
	"warden/test/testcluster"
	"warden/test/wire"
)

const (
	red = "red0000000000000000000000"
	web = "web0000000000000000000000"
)

// cluster stands in for the managers. After every change, it sends each node the whole state.
type cluster struct {
	t     *testing.T
	nodes []*node

	mu      sync.Mutex // guards the fields below
	index   uint64
	epoch   uint64
	tasks   []*api.TaskEndpoint
	keys    map[int][]*api.TunnelKey
	edit    func(*node, *api.NetworkSet) // if set, changes each set before it is sent
	changed chan struct{}                // closed at the next change
}

// node is a host with a network process and a simulated daemon.
type node struct {
	wire.Host
	c      *cluster
	dir    string
	client *Client
	ledger Ledger // nil unless the node is guarded
	end    context.CancelFunc

	mu    sync.Mutex // guards the fields below
	last  *api.PlaneStatus
	ready map[string]bool
	tasks map[string]*task
}

// task is a network namespace with a server that replies with the client's address.
type task struct {
	record *api.Task
	ns     string
	node   *node
}

func newCluster(t *testing.T, nodes int) *cluster {
	c := &cluster{t: t, keys: map[int][]*api.TunnelKey{}, changed: make(chan struct{}), index: 1}
	c.addNodes(wire.Hosts(t, nodes), nil)
	return c
}

func (c *cluster) addNodes(hosts []wire.Host, ledger Ledger) {
	for _, h := range hosts {
		n := &node{Host: h, c: c, ledger: ledger, dir: c.t.TempDir(), ready: map[string]bool{}, tasks: map[string]*task{}}
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		n.begin()
		c.t.Cleanup(n.leave)
	}
}

func (n *node) config() Config {
	return Config{StateDir: n.dir, Version: "1", Guard: n.ledger, Logger: slog.New(slog.NewTextHandler(n.c.t.Output(), nil)).With("host", n.Number),
		at: func(f func() error) error { return netns.Do(n.Netns, f) }}
}

// leave disconnects the node as if it left its cluster, and checks that nothing of its network
// remains.
func (n *node) leave() {
	n.end()
	testcluster.ShowLog(n.c.t, fmt.Sprint("host ", n.Number), filepath.Join(n.dir, folder, logFile))
	if err := Disconnect(context.Background(), n.config()); err != nil {
		n.c.t.Error(err)
	}
	if found := n.ours(); len(found) > 0 {
		n.c.t.Errorf("host %d has %v after Disconnect", n.Number, found)
	}
	testcluster.Until(n.c.t, "its processes have ended", func() bool { return n.process("internal-") == 0 })
}

// begin simulates the start of a daemon.
func (n *node) begin() {
	ctx, cancel := context.WithCancel(context.Background())
	client, err := Start(ctx, n.config())
	if err != nil {
		n.c.t.Fatal(err)
	}
	n.client = client
	var running sync.WaitGroup
	running.Go(func() { // ends with ctx
		for ctx.Err() == nil {
			_ = client.Feed(&stream{n: n, ctx: ctx})
		}
	})
	// ends with ctx
	running.Go(func() { client.Watch(ctx, func(s *api.PlaneStatus) { n.hear(ctx, s) }) })
	n.end = func() { cancel(); running.Wait() }
}

// hear handles a status as the agent does: it records readiness and keys, and attaches the tasks
// again after the process has restarted.
func (n *node) hear(ctx context.Context, s *api.PlaneStatus) {
	n.mu.Lock()
	begins := s.GetVersion() != "" && n.last.GetVersion() == ""
	n.last = s
	for _, r := range s.GetTasks() {
		n.ready[r.GetTaskId()] = r.GetReady()
	}
	var again []*task
	for _, t := range n.tasks {
		if begins {
			again = append(again, t)
		}
	}
	n.mu.Unlock()
	n.c.change(func() {
		if len(s.GetReport().GetKeys()) > 0 {
			n.c.keys[n.Number] = s.GetReport().GetKeys()
		}
	})
	for _, t := range again {
		if err := n.client.Attach(ctx, t.record, t.ns); err != nil && ctx.Err() == nil {
			n.c.t.Error(err)
		}
	}
}

func (n *node) isReady(task string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ready[task]
}

func (c *cluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	c.index++
	close(c.changed)
	c.changed = make(chan struct{})
}

// set returns the whole network state for a node, and a channel that is closed at the next change.
func (c *cluster) set(n *node) (*api.NetworkSet, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &api.NetworkSet{Index: c.index, Settings: &api.NetworkSettings{Zone: "default", Number: uint32(n.Number), Address: own(n.Number), Blocks: []string{block(n.Number)},
		Pools: []string{"10.192.0.0/12"}, Epoch: c.epoch}}
	peers := &api.NetworkScope{Id: network.PeersScope("default"), Index: c.index, Whole: true}
	for _, p := range c.nodes {
		if len(c.keys[p.Number]) > 0 {
			peers.PutPeers = append(peers.PutPeers, &api.NetworkPeer{NodeId: fmt.Sprint("node", p.Number), Number: uint32(p.Number), Address: own(p.Number),
				Blocks: []string{block(p.Number)}, Ips: []string{p.IP()}, Keys: c.keys[p.Number]})
		}
	}
	service := &api.ServiceEndpoint{ServiceId: web, Name: "web", VirtualIp: "10.200.0.5", Ports: []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Target: 8080, Published: 80, Mode: api.PublishMode_PUBLISH_INGRESS}}}
	members := &api.NetworkScope{Id: red, Index: c.index, Whole: true, Network: &api.Network{Id: red, Name: "red", Zones: []string{"default"}}, PutTasks: c.tasks, PutServices: []*api.ServiceEndpoint{service}}
	ports := &api.NetworkScope{Id: network.PortsScope("default"), Index: c.index, Whole: true}
	for _, t := range c.tasks {
		if t.GetServiceId() == web {
			ports.PutTasks, ports.PutServices = append(ports.PutTasks, t), []*api.ServiceEndpoint{service}
		}
	}
	s.Scopes = []*api.NetworkScope{peers, members, ports}
	if c.edit != nil {
		s = api.Clone(s)
		c.edit(n, s)
	}
	return s, c.changed
}

func own(number int) string   { return fmt.Sprintf("10.192.%d.1", number) }
func block(number int) string { return fmt.Sprintf("10.192.%d.0/26", number) }

// stream is a fake of a manager's stream to one node.
type stream struct {
	grpc.ServerStream
	n       *node
	ctx     context.Context
	changed <-chan struct{}
}

func (s *stream) Context() context.Context { return s.ctx }
func (s *stream) Recv() (set *api.NetworkSet, err error) {
	if s.changed != nil {
		select {
		case <-s.changed:
		case <-s.ctx.Done():
			return nil, s.ctx.Err()
		}
	}
	set, s.changed = s.n.c.set(s.n)
	return set, nil
}
func (s *stream) Send(*api.NetworkAck) error { return nil }

// start starts a task on a node. service is web, or empty for a task without a service.
func (c *cluster) start(n *node, number int, service string) *task {
	c.t.Helper()
	id := fmt.Sprintf("task%d%d", n.Number, number)
	if n.ledger != nil { // a guarded node ignores malformed IDs
		id += red[len(id):]
	}
	t := &task{ns: wire.Space(c.t), node: n, record: &api.Task{Id: id, ServiceId: service, ServiceName: strings.TrimRight(service, "0"), Address: fmt.Sprintf("10.192.%d.%d", n.Number, number), Spec: &api.TaskSpec{
		Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkId: red, NetworkName: "red"}}}}}}
	if n.ledger != nil {
		t.record.Spec = api.Clone(n.ledger.Charter().Orders(t.record.ServiceName)[0].Spec.Task)
		t.record.Spec.Network.Networks[0].NetworkId = red
	}
	endpoint := &api.TaskEndpoint{TaskId: id, ServiceId: service, Address: t.record.Address}
	c.change(func() {
		c.tasks = append(slices.Clone(c.tasks), endpoint)
		t.record.Meta = &api.Meta{Index: c.index + 1}
	})
	if err := n.client.Attach(c.t.Context(), t.record, t.ns); err != nil {
		c.t.Fatal(err)
	}
	n.mu.Lock()
	n.tasks[id] = t
	n.mu.Unlock()
	var l net.Listener
	t.in(func() (err error) { l, err = net.Listen("tcp4", ":8080"); return err })
	c.t.Cleanup(func() { l.Close() })
	go func() { // ends with l
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			// The client's close may never arrive, so close the connection when the test ends.
			context.AfterFunc(c.t.Context(), func() { conn.Close() })
			go func() { // ends with conn
				defer conn.Close()
				from, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
				for lines := bufio.NewScanner(conn); lines.Scan(); {
					fmt.Fprintln(conn, id, "sees", from)
				}
			}()
		}
	}()
	testcluster.Until(c.t, "the task is ready", func() bool { return n.isReady(id) })
	// Copy the slice, because messages that were already sent must not change.
	c.change(func() {
		c.tasks = slices.Clone(c.tasks)
		c.tasks[slices.Index(c.tasks, endpoint)] = &api.TaskEndpoint{TaskId: id, ServiceId: service, Address: endpoint.Address, Ready: true}
	})
	return t
}

func (t *task) in(f func() error) {
	t.node.c.t.Helper()
	if err := netns.Do(t.ns, f); err != nil {
		t.node.c.t.Fatalf("task %s: %v", t.record.GetId(), err)
	}
}

// call connects from a namespace; the connection stays open until the test ends.
func call(t *testing.T, ns, address string) (ask func() string) {
	// If two nodes start a handshake at the same moment, both retry after 5 s.
	return callWithin(t, ns, address, 12*time.Second)
}

// callWithin is like call, with the given timeout for connecting.
func callWithin(t *testing.T, ns, address string, timeout time.Duration) (ask func() string) {
	var conn net.Conn
	err := netns.Do(ns, func() (err error) { conn, err = net.DialTimeout("tcp4", address, timeout); return err })
	if err != nil {
		return func() string { return err.Error() }
	}
	t.Cleanup(func() { conn.Close() })
	lines := bufio.NewReader(conn)
	return func() string {
		// TCP backs off exponentially while a tunnel restarts.
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprintln(conn, "who")
		line, err := lines.ReadString('\n')
		if err != nil {
			return err.Error()
		}
		return strings.TrimSpace(line)
	}
}

// lookup resolves a name from a task's namespace.
func lookup(ns, name string) string {
	var answer []net.IP
	err := netns.Do(ns, func() error {
		conn, err := net.DialTimeout("udp4", "127.0.0.11:53", time.Second)
		if err != nil {
			return err
		}
		r := net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		answer, err = r.LookupIP(ctx, "ip4", name+".")
		return err
	})
	if err != nil {
		return err.Error()
	}
	return strings.Trim(fmt.Sprint(answer), "[]")
}

// ours lists Warden's devices, policy rules and tables on the host.
func (n *node) ours() (found []string) {
	n.Do(n.c.t, func() error {
		links, err := netlink.LinkList()
		if err != nil {
			return err
		}
		for _, l := range links {
			if strings.HasPrefix(l.Attrs().Name, "wd") {
				found = append(found, "device "+l.Attrs().Name)
			}
		}
		rules, err := netlink.RuleList(netlink.FAMILY_V4)
		if err != nil {
			return err
		}
		if len(rules) > 3 {
			found = append(found, fmt.Sprint(len(rules)-3, " policy rules"))
		}
		conn, err := nftables.New()
		if err != nil {
			return err
		}
		tables, err := conn.ListTables()
		for _, t := range tables {
			found = append(found, "table "+t.Name)
		}
		return err
	})
	return found
}

// process returns the PID of the node's process whose command line contains kind, or 0 if there is
// none.
func (n *node) process(kind string) int {
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range all {
		b, _ := os.ReadFile(path)
		id := strings.Split(path, "/")[2]
		here, err := os.Stat(n.Netns)
		there, err2 := os.Stat("/proc/" + id + "/ns/net")
		if strings.Contains(string(b), kind) && err == nil && err2 == nil && os.SameFile(here, there) {
			number, _ := strconv.Atoi(id)
			return number
		}
	}
	return 0
}

func (n *node) kill(kind string) {
	n.c.t.Helper()
	was := n.process(kind)
	if was == 0 { // kill(2) with PID 0 would signal the whole process group
		n.c.t.Fatalf("no process %s runs", kind)
	}
	if err := unix.Kill(was, unix.SIGKILL); err != nil {
		n.c.t.Fatalf("killing %s, process %d: %v", kind, was, err)
	}
	testcluster.Until(n.c.t, kind+" is there again", func() bool { now := n.process(kind); return now != 0 && now != was })
}

// TestHosts checks that tasks on several hosts reach each other, and that their connections survive
// the death of the network process, the tunnel process and the daemon.
func TestHosts(t *testing.T) {
	c := newCluster(t, 4)
	a, b, client := c.nodes[0], c.nodes[1], c.nodes[3]
	for _, n := range c.nodes {
		testcluster.Until(t, "the nodes have keys", func() bool { n.mu.Lock(); defer n.mu.Unlock(); return len(n.last.GetReport().GetKeys()) == 1 })
		if found := n.ours(); !slices.Equal(found, []string{"device wdlock"}) {
			t.Errorf("host %d has %v before there is a task, want only the lock", n.Number, found)
		}
	}
	c.start(b, 2, web)
	caller := c.start(a, 2, "")
	// Warm up the tunnel with a throwaway connection. The first connection may wait 5 s for the
	// handshake. TCP takes that as the round-trip time, and would wait 15 s before retransmitting a
	// lost packet. The timeout allows for handshakes that collide several times.
	if got := callWithin(t, caller.ns, "10.192.2.2:8080", time.Minute)(); got != "task22 sees 10.192.1.2" {
		t.Errorf("the first call from task to task = %q", got)
	}
	direct := call(t, caller.ns, "10.192.2.2:8080")
	if got := direct(); got != "task22 sees 10.192.1.2" {
		t.Errorf("a call from task to task = %q", got)
	}
	testcluster.Until(t, "the service has its name", func() bool { return lookup(caller.ns, "web") == "10.200.0.5" })
	virtual := call(t, caller.ns, "10.200.0.5:8080")
	if got := virtual(); got != "task22 sees 10.192.1.2" {
		t.Errorf("a call by virtual IP = %q", got)
	}
	testcluster.Until(t, "a node without tasks answers the published port", func() bool {
		return strings.HasPrefix(call(t, client.Netns, c.nodes[2].IP()+":80")(), "task22 sees ")
	})
	outside := call(t, client.Netns, c.nodes[2].IP()+":80")
	if got := outside(); !strings.HasPrefix(got, "task22 sees ") {
		t.Errorf("a call to the published port of a node without tasks = %q", got)
	}
	still := func(after string) {
		t.Helper()
		for what, ask := range map[string]func() string{"a direct connection": direct, "one by virtual IP": virtual, "one from outside": outside} {
			if got := ask(); !strings.HasPrefix(got, "task22 sees ") {
				t.Errorf("%s after %s: %s", what, after, got)
			}
		}
	}

	for _, n := range []*node{a, b, c.nodes[2]} {
		n.kill("internal-network")
	}
	still("the death of the planes")
	testcluster.Until(t, "names are back", func() bool { return lookup(caller.ns, "web") == "10.200.0.5" })
	testcluster.Until(t, "new calls pass", func() bool { return call(t, caller.ns, "10.200.0.5:8080")() == "task22 sees 10.192.1.2" })
	for _, n := range c.nodes {
		testcluster.Until(t, "the planes are back", func() bool { _, err := n.client.remote.Hello(t.Context(), &api.PlaneHello{}); return err == nil })
	}
	still("the planes' return")

	checkPrivileges(t, b.process("internal-network"))
	b.kill("internal-tunnel")
	still("the death of a tunnel's process")
	if err := sandbox.Tunnel.Check(b.process("internal-tunnel")); err != nil {
		t.Errorf("the network process lacks a privilege that its child needs: %v", err)
	}

	hung := a.process("internal-network")
	if err := unix.Kill(hung, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	a.client.kill(time.Minute)
	testcluster.Until(t, "another process is there for one that hung", func() bool { now := a.process("internal-network"); return now != 0 && now != hung })
	still("the replacement of a plane that hung")
	testcluster.Until(t, "names are back", func() bool { return lookup(caller.ns, "web") == "10.200.0.5" })

	plane := a.process("internal-network")
	a.end()
	still("the end of the daemon")
	testcluster.Until(t, "names work without a daemon", func() bool { return lookup(caller.ns, "web") == "10.200.0.5" })
	a.begin()
	if now := a.process("internal-network"); now != plane {
		t.Errorf("the next daemon has the plane %d, want %d", now, plane)
	}

	check := func(address string) (classes []string) {
		t.Helper()
		reply, err := a.client.Check(t.Context(), &api.CheckNetworkRequest{TaskId: caller.record.GetId(), Address: address})
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range reply.GetFindings() {
			classes = append(classes, f.GetClass())
			t.Log(f)
		}
		return classes
	}
	if found := check("10.192.2.2"); len(found) != 0 {
		t.Errorf("Check() finds %v where nothing is wrong", found)
	}
	if found := check("10.192.2.9"); !slices.Equal(found, []string{"dropped"}) {
		t.Errorf("Check(an address that no task has) = %v, want dropped", found)
	}
	gone := c.start(b, 3, "")
	ask := func() error {
		return netns.Do(b.Netns, func() error {
			conn, err := net.DialTimeout("tcp4", "10.192.2.3:8080", time.Second)
			if err == nil {
				conn.Close()
			}
			return err
		})
	}
	testcluster.Until(t, "a task answers its host", func() bool { return ask() == nil })
	if err := b.client.Detach(t.Context(), gone.record.GetId()); err != nil || ask() == nil {
		t.Errorf("Detach() = %v, want nil and no more answers of the task", err)
	}

	// Add an operator's firewall that drops all incoming packets.
	b.Do(t, func() error {
		conn, err := nftables.New()
		if err != nil {
			return err
		}
		table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "closed"})
		drop := nftables.ChainPolicyDrop
		conn.AddChain(&nftables.Chain{Name: "input", Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityRaw, Policy: &drop})
		t.Cleanup(func() { b.Do(t, func() error { conn.DelTable(table); return conn.Flush() }) })
		return conn.Flush()
	})
	// The result is tunnel-one-way if node b has sent a packet in the meantime.
	if found := check("10.192.2.2"); !slices.Equal(found, []string{"tunnel-closed"}) && !slices.Equal(found, []string{"tunnel-one-way"}) {
		t.Errorf("Check() behind a closed UDP port = %v, want tunnel-closed or tunnel-one-way", found)
	}

}
