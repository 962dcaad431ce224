package plane

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/netns"
	"warden/network/tunnel"
	"warden/test/testcluster"
	"warden/test/wire"
)

func TestWhichPathsARoundProbes(t *testing.T) {
	var mu sync.Mutex // guards probed
	var probed []string
	results := map[string]outcome{"a": unchanged, "b": unchanged, "c": unanswered}
	p := prober{known: map[string]tunnel.Path{}, probe: func(id string, _ tunnel.Path) outcome {
		mu.Lock()
		defer mu.Unlock()
		probed = append(probed, id)
		was := results[id]
		results[id] = unchanged
		return was
	}}
	paths := map[string]tunnel.Path{"a": {MTU: jumbo}, "b": {MTU: jumbo}, "c": {MTU: jumbo}}
	pass := func(when, want string) {
		t.Helper()
		probed = nil
		p.pass(paths)
		if slices.Sort(probed); strings.Join(probed, "") != want {
			t.Errorf("a pass %s probes %q, want %s", when, probed, want)
		}
	}
	pass("with new paths", "abc")
	pass("after c did not answer", "ac")
	for _, id := range []string{"b", "c", "a"} {
		pass("without news", id)
	}
	results["b"] = resized
	pass("that finds a change", "abc")
	paths["a"] = tunnel.Path{MTU: 4000}
	pass("after a has got another link", "ac")
	paths["c"] = tunnel.Path{MTU: jumbo, SentMiB: 1}
	pass("after c has carried traffic", "ac")
	paths["c"], results["c"] = tunnel.Path{MTU: jumbo, SentMiB: 2}, resized
	pass("that finds a second change soon after the first", "bc")
	for range restPasses - 3 {
		p.pass(paths)
	}
	pass("after the rest, for that change on a busy path", "abc")
}

// jumbo is the MTU of a tunnel over links of 9000 bytes.
const jumbo = 8920

// awaitPath waits until the route to another node has an MTU of want, or up to slack bytes less.
func (n *node) awaitPath(to *node, want, slack int) {
	n.c.t.Helper()
	testcluster.Await(n.c.t, 2*time.Minute, func() error {
		return netns.Do(n.Netns, func() error {
			routes, err := netlink.RouteGet(net.ParseIP(own(to.Number)))
			if err != nil || routes[0].MTU <= want && routes[0].MTU >= want-slack {
				return err
			}
			return fmt.Errorf("the route from host %d to host %d has MTU %d, want %d", n.Number, to.Number, routes[0].MTU, want)
		})
	})
}

// dial opens a connection from a namespace. It stays open until the test ends.
func dial(t *testing.T, ns, protocol, address string) (conn net.Conn) {
	t.Helper()
	testcluster.Await(t, 2*time.Minute, func() error {
		return netns.Do(ns, func() (err error) { conn, err = net.DialTimeout(protocol, address, time.Second); return err })
	})
	t.Cleanup(func() { conn.Close() })
	return conn
}

// pour sends a long line to a task, waits for the answer, and returns the size of the packets.
func pour(t *testing.T, conn net.Conn) (size int) {
	t.Helper()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Minute))
	fmt.Fprintln(conn, strings.Repeat("x", 60_000))
	if _, err := bufio.NewReader(conn).ReadString('\n'); err != nil {
		t.Fatalf("sending a long line to %s: %v", conn.RemoteAddr(), err)
	}
	raw, _ := conn.(*net.TCPConn).SyscallConn()
	_ = raw.Control(func(fd uintptr) { size, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
	return size + 20 + 32 // the headers of IP, and of TCP with timestamps
}

// sends waits until a new connection has packets of this size. An overloaded host may lose a probe.
func sends(t *testing.T, ns, address string, want int) (conn net.Conn) {
	t.Helper()
	testcluster.Await(t, 2*time.Minute, func() error {
		conn = dial(t, ns, "tcp4", address)
		if got := pour(t, conn); got != want {
			conn.Close()
			// The namespace would remember a smaller path for ten minutes.
			_ = netns.Do(ns, func() error { return os.WriteFile("/proc/sys/net/ipv4/route/flush", []byte("1"), 0) })
			return fmt.Errorf("packets to %s have %d bytes, want %d", address, got, want)
		}
		return nil
	})
	return conn
}

// TestLargePackets has two nodes and a client with large links, and a node with an ordinary link.
func TestLargePackets(t *testing.T) {
	t.Parallel()
	hosts := wire.Hosts(t, 4)
	for i, mtu := range []int{9000, 9000, 1500, 9000} {
		hosts[i].SetMTU(t, mtu, mtu)
	}
	c := &cluster{t: t, keys: map[int][]*api.TunnelKey{}, changed: make(chan struct{}), index: 1}
	c.addNodes(hosts[:3], nil)
	a, b, small, client := c.nodes[0], c.nodes[1], c.nodes[2], hosts[3]
	caller := c.start(a, 2, "")
	c.start(b, 2, web)
	c.start(small, 2, "")
	const virtual = "10.200.0.5:8080"
	a.awaitPath(b, jumbo, 0)
	b.awaitPath(a, jumbo, 0)
	sends(t, caller.ns, virtual, jumbo)
	sends(t, caller.ns, "10.192.3.2:8080", 1420)
	sends(t, client.Netns, b.IP()+":80", 1420)
	sends(t, client.Netns, a.IP()+":80", 1370)
	sends(t, a.Netns, a.IP()+":80", 1420)
	testcluster.Until(t, "the check names the small path, and finds no problem", func() bool {
		reply, _ := a.client.Check(t.Context(), &api.CheckNetworkRequest{})
		return len(reply.GetFindings()) == 0 && strings.Contains(fmt.Sprint(reply.GetNotes()), "8920 bytes to the node at "+small.IP())
	})

	// The first probe of a path must not count as a change. Otherwise each new node would cause all
	// paths to be probed again.
	if log, err := os.ReadFile(filepath.Join(a.dir, folder, logFile)); err != nil {
		t.Error(err)
	} else if strings.Contains(string(log), "before=0") {
		t.Error("a first probe is logged as a change")
	}

	c.change(func() { c.epoch++ })
	testcluster.Await(t, 2*time.Minute, func() error {
		return netns.Do(a.Netns, func() error {
			next, err := netlink.LinkByName("wdf1")
			routes, _ := netlink.RouteGet(net.ParseIP(own(b.Number)))
			if err != nil || len(routes) == 0 || routes[0].LinkIndex != next.Attrs().Index {
				return fmt.Errorf("the routes %v do not use the new key: %v", routes, err)
			}
			return nil
		})
	})
	sends(t, caller.ns, virtual, jumbo)
}

// TestNetworkSetsTheMTU has one task start before its node knows the network's MTU, and one after.
func TestNetworkSetsTheMTU(t *testing.T) {
	t.Parallel()
	c := newGuardedCluster(t)
	early := c.start(c.a, 2, db)
	c.start(c.b, 2, web)
	c.send(func(_ *node, s *api.NetworkSet) { s.Scopes[1].Network.Mtu = 1300 })
	if got := pour(t, dial(t, c.start(c.a, 3, db).ns, "tcp4", "10.192.2.2:8080")); got != 1300 {
		t.Errorf("a new task sends packets of %d bytes, want 1300", got)
	}
	sends(t, early.ns, "10.192.2.2:8080", 1300)
}

// TestAPathShrinks makes the switch between two guarded nodes drop large packets silently.
func TestAPathShrinks(t *testing.T) {
	t.Parallel()
	c := newGuardedCluster(t)
	c.a.SetMTU(t, 9000, 9000)
	c.b.SetMTU(t, 9000, 9000)
	caller := c.start(c.a, 2, db)
	c.start(c.b, 2, web)
	const server = "10.192.2.2:8080"
	c.a.awaitPath(c.b, jumbo, 0)
	c.b.awaitPath(c.a, jumbo, 0)
	conn := sends(t, caller.ns, server, jumbo)

	c.a.end() // or the daemon would replace the stopped process
	stopped := c.a.process("internal-network")
	if stopped == 0 {
		t.Fatal("no network process runs")
	}
	func() {
		_ = unix.Kill(stopped, unix.SIGSTOP)
		defer unix.Kill(stopped, unix.SIGCONT)
		c.b.SetMTU(t, 9000, 4000)
		if got := pour(t, conn); got > 4000 {
			t.Errorf("packets of %d bytes have passed a switch for 4000 bytes", got)
		}
	}()
	c.b.awaitPath(c.a, 3950, 2000) // a lost ping lowers the result
}
