package tunnel

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/sandbox"
	"warden/network"
	"warden/test/testcluster"
	"warden/test/wire"
)

// host is a node with tunnels.
type host struct {
	wire.Host
	t     testing.TB
	dir   string
	died  chan struct{}
	isSix bool // the other hosts reach this one over IPv6

	dataPathPort uint32   // the cluster's port, as sent to this host
	seenAt       []string // the host's addresses according to managers; nil for its real address
	said         []string // the addresses that the host reports for itself

	*Tunnels
	state network.State
}

func (h *host) in(f func() error) {
	h.t.Helper()
	h.Do(h.t, f)
}

func (h *host) id() string    { return fmt.Sprint("node", h.Number) }
func (h *host) own() string   { return fmt.Sprintf("10.192.%d.1", h.Number) }
func (h *host) block() string { return fmt.Sprintf("10.192.%d.0/26", h.Number) }

// newHosts returns hosts without tunnels to one another yet.
func newHosts(t *testing.T, count int) (hosts []*host) {
	for _, w := range wire.Hosts(t, count) {
		hosts = append(hosts, newHost(t, w))
	}
	return hosts
}

func newHost(t testing.TB, w wire.Host) *host {
	h := &host{Host: w, t: t, dir: t.TempDir(), died: make(chan struct{}, 10)}
	h.begin()
	t.Cleanup(func() {
		h.in(func() error { return h.Remove() })
		testcluster.Until(t, "the processes end with their devices", func() bool { return processOf(h, devices[0])+processOf(h, devices[1]) == 0 })
	})
	return h
}

// begin creates the host's Tunnels, as a newly started network process does.
func (h *host) begin() {
	h.in(func() (err error) {
		h.Tunnels, err = New(Config{Dir: h.dir, Logger: slog.New(slog.NewTextHandler(h.t.Output(), nil)), Died: func() {
			select {
			case h.died <- struct{}{}:
			default:
			}
		}})
		return err
	})
}

// tell sends every host the current addresses and keys of all hosts, as managers do.
func tell(hosts []*host, epoch uint64) { tellSome(hosts, hosts, epoch) }

// tellSome is like tell, but sends only to the hosts in some.
func tellSome(some, hosts []*host, epoch uint64) {
	for _, h := range some {
		peers := &api.NetworkScope{Id: network.PeersScope("default"), Whole: true}
		for _, p := range hosts {
			ip := p.IP()
			if p.isSix {
				ip = p.IPv6()
			}
			ips := p.seenAt
			if ips == nil {
				ips = []string{ip}
			}
			peers.PutPeers = append(peers.PutPeers, &api.NetworkPeer{NodeId: p.id(), Number: uint32(p.Number), Address: p.own(), Blocks: []string{p.block()},
				Ips: ips, SaidIps: p.said, Keys: p.Keys()})
		}
		h.take(&api.NetworkSet{Settings: &api.NetworkSettings{Zone: "default", Number: uint32(h.Number), Address: h.own(), Epoch: epoch,
			DataPathPort: h.dataPathPort}, Scopes: []*api.NetworkScope{peers}})
	}
}

func (h *host) take(set *api.NetworkSet) {
	h.t.Helper()
	d, err := h.state.Take(set)
	if err != nil {
		h.t.Fatal(err)
	}
	h.in(func() error {
		if _, err := h.Apply(&h.state, d); err != nil {
			return err
		}
		return h.route()
	})
}

// mend calls Mend and updates the routes, as the network process does every few seconds.
func (h *host) mend() {
	h.t.Helper()
	h.in(func() error {
		if _, err := h.Mend(); err != nil {
			return err
		}
		return h.route()
	})
}

// route stands in for package rules. It sets the devices' addresses and the routes to other nodes.
func (h *host) route() error {
	for id, p := range h.state.Peers().Peers {
		way := h.Way(id)
		if way == "" {
			continue
		}
		link, err := netlink.LinkByName(way)
		if err != nil {
			continue // not open yet
		}
		if err := wire.Address(way, h.own()+"/32"); err != nil {
			return err
		}
		_, block, err := net.ParseCIDR(p.GetBlocks()[0])
		if err != nil {
			return err
		}
		if err := os.WriteFile("/proc/sys/net/ipv4/conf/"+way+"/rp_filter", []byte("2"), 0); err != nil {
			return err
		}
		if err := netlink.RouteReplace(&netlink.Route{LinkIndex: link.Attrs().Index, Dst: block, Src: net.ParseIP(h.own())}); err != nil {
			return err
		}
	}
	return nil
}

func (h *host) open() { h.in(func() error { return errors.Join(h.Open(), h.route()) }) }

// firstTime is the timeout for a first packet. It allows for two nodes whose handshakes collide
// several times, and are retried every 5 s.
const firstTime = 40 * time.Second

// meet waits until all hosts have sessions with one another. It sends the first packet from the
// host that starts the handshake anyway. A packet from the other host would start a second
// handshake. Colliding handshakes both fail, and their retries every 5 s may collide again.
func meet(hosts []*host) {
	for i, higher := range hosts {
		higher.t.Helper()
		for _, lower := range hosts[:i] {
			if !speaks(higher, lower, firstTime) {
				higher.t.Fatalf("node %d does not reach node %d", higher.Number, lower.Number)
			}
		}
	}
}

// connected returns hosts that have sessions with one another.
func connected(t *testing.T, count int) []*host {
	t.Helper()
	hosts := newHosts(t, count)
	tell(hosts, 0)
	for _, h := range hosts {
		h.open()
	}
	meet(hosts)
	return hosts
}

// makeRoom enlarges a socket's receive buffer, so that no datagram is lost if the reader runs late.
func makeRoom(c *net.UDPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20) })
}

// rate is the number of datagrams that flow sends per second. It is low enough for the queues on
// the path to absorb a one-second stall of a busy machine.
const rate = 200

// flow sends datagrams from one host to another until end is called. end returns how many were sent
// and how many arrived. end waits up to firstTime for missing datagrams, because a datagram on a
// new device can overtake those that are queued on the old device.
func flow(from, to *host) (end func() (sent, came int)) { return startFlow(from, to, false) }

// lossyFlow is like flow for a path that is expected to lose datagrams and keeps its device. Its
// end does not wait for the missing datagrams.
func lossyFlow(from, to *host) (end func() (sent, came int)) { return startFlow(from, to, true) }

func startFlow(from, to *host, isLossy bool) (end func() (sent, came int)) {
	var in, out net.PacketConn
	to.in(func() (err error) { in, err = net.ListenPacket("udp4", to.own()+":9000"); return err })
	from.in(func() (err error) { out, err = net.ListenPacket("udp4", from.own()+":0"); return err })
	if err := makeRoom(in.(*net.UDPConn)); err != nil {
		to.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(from.t.Context())
	done := make(chan int, 1)
	go func() { // ends with ctx
		tick := time.NewTicker(time.Second / rate)
		defer tick.Stop()
		for n := 0; ; n++ {
			select {
			case <-ctx.Done():
				done <- n
				return
			case <-tick.C:
				_, _ = out.WriteTo([]byte("x"), in.LocalAddr())
			}
		}
	}()
	return func() (sent, came int) {
		defer in.Close()
		defer out.Close()
		stop()
		sent = <-done
		if isLossy {
			// This marker arrives last, because one device preserves the order of packets.
			_, _ = out.WriteTo([]byte("last"), in.LocalAddr())
		}
		_ = in.SetReadDeadline(time.Now().Add(firstTime))
		for b := make([]byte, 10); came < sent; came++ {
			if n, _, err := in.ReadFrom(b); err != nil || string(b[:n]) == "last" {
				break
			}
		}
		return sent, came
	}
}

// speaks reports whether a datagram from one host to another is answered within the timeout.
func speaks(from, to *host, within time.Duration) bool {
	var in, out net.PacketConn
	to.in(func() (err error) { in, err = net.ListenPacket("udp4", to.own()+":9001"); return err })
	from.in(func() (err error) { out, err = net.ListenPacket("udp4", from.own()+":0"); return err })
	defer in.Close()
	defer out.Close()
	go func() { // ends with in
		b := make([]byte, 10)
		for {
			n, at, err := in.ReadFrom(b)
			if err != nil {
				return
			}
			_, _ = in.WriteTo(b[:n], at)
		}
	}()
	for end := time.Now().Add(within); time.Now().Before(end); {
		_, _ = out.WriteTo([]byte("x"), in.LocalAddr())
		_ = out.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		if _, _, err := out.ReadFrom(make([]byte, 10)); err == nil {
			return true
		}
	}
	return false
}

// processOf returns the PID of the process of a host's device, or 0 if there is none.
func processOf(h *host, device string) int {
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range all {
		b, _ := os.ReadFile(path)
		pid := strings.Split(path, "/")[2]
		if !strings.Contains(string(b), sandbox.Tunnel.Verb+"\x00"+device) {
			continue
		}
		own, err := os.Stat(h.Netns)
		theirs, err2 := os.Stat("/proc/" + pid + "/ns/net")
		if err == nil && err2 == nil && os.SameFile(own, theirs) {
			n, _ := strconv.Atoi(pid)
			return n
		}
	}
	return 0
}

// TestBurst checks that no packet is lost when thousands of packets are sent while the tunnel's
// process is not running.
func TestBurst(t *testing.T) {
	const burst = 3000
	hosts := connected(t, 2)
	from, to := hosts[0], hosts[1]
	var in, out *net.UDPConn
	to.in(func() (err error) {
		in, err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(to.own())})
		return err
	})
	defer in.Close()
	from.in(func() (err error) { out, err = net.DialUDP("udp4", nil, in.LocalAddr().(*net.UDPAddr)); return err })
	defer out.Close()
	err := makeRoom(in)
	if err != nil {
		t.Fatal(err)
	}
	process := processOf(from, devices[0])
	if err := unix.Kill(process, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for range burst {
		_, err = out.Write([]byte("x"))
		if err != nil {
			break
		}
	}
	if err := errors.Join(err, unix.Kill(process, unix.SIGCONT)); err != nil {
		t.Fatal(err)
	}
	came := 0
	_ = in.SetReadDeadline(time.Now().Add(firstTime))
	for b := make([]byte, 1); came < burst; came++ {
		if _, err := in.Read(b); err != nil {
			t.Fatalf("%d of %d packets came: %v", came, burst, err)
		}
	}
}

// No device exists before Open. Nodes then reach each other, and removing one peer cuts only that
// peer's tunnel.
func TestTunnels(t *testing.T) {
	hosts := newHosts(t, 3)
	a, b, c := hosts[0], hosts[1], hosts[2]
	tell(hosts, 0)
	a.in(func() error {
		if _, err := netlink.LinkByName(devices[0]); err == nil {
			return errors.New("a device was made before Open")
		}
		return nil
	})
	for _, h := range hosts {
		h.open()
	}
	meet(hosts)
	for _, pair := range [][2]*host{{a, b}, {b, a}, {a, c}, {c, b}} {
		if !speaks(pair[0], pair[1], firstTime) {
			t.Errorf("node %d does not reach node %d", pair[0].Number, pair[1].Number)
		}
	}

	// A node that is removed from the state is cut off at once, even if it keeps sending.
	a.take(&api.NetworkSet{Scopes: []*api.NetworkScope{{Id: network.PeersScope("default"), RemovePeers: []string{b.id()}}}})
	if speaks(b, a, 500*time.Millisecond) {
		t.Error("a node that was taken out still reaches another")
	}
	if !speaks(c, a, firstTime) {
		t.Error("the others' tunnel ended with that of one node")
	}
}

// TestDeath checks that tunnels recover, with the same key, from the death of a tunnel's process
// and from the death of the network process.
func TestDeath(t *testing.T) {
	hosts := connected(t, 2)
	a, b := hosts[0], hosts[1]
	limits, err := os.ReadFile(fmt.Sprintf("/proc/%d/limits", processOf(a, devices[0])))
	if want := fmt.Sprintf("Max data size             %d", 2<<30); err != nil || !strings.Contains(string(limits), want) {
		t.Errorf("limits of the process = %s, %v; want %q", limits, err, want)
	}
	key := a.Keys()[0].String()
	for range 3 {
		end := lossyFlow(b, a)
		if err := unix.Kill(processOf(a, devices[0]), unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
		<-a.died
		a.mend()
		if !speaks(a, b, firstTime) {
			t.Error("no way after the tunnel's process was killed")
		}
		sent, came := end()
		t.Logf("process killed: %d of %d datagrams lost at %d a second", sent-came, sent, rate)
	}
	if got := a.Keys()[0].String(); got != key {
		t.Errorf("key after the process's death = %s, want %s", got, key)
	}

	a.Close() // simulates the death of the network process, which closes its files
	end := flow(b, a)
	a.begin()
	if got := a.Keys()[0].String(); got != key {
		t.Errorf("key that the next process finds = %s, want %s", got, key)
	}
	a.state = network.State{}
	tell(hosts, 0)
	a.mend()
	if sent, came := end(); came != sent {
		t.Errorf("%d of %d datagrams were lost while the process that keeps the tunnels was replaced", sent-came, sent)
	}
}

// TestKeptOpen checks that both ends of a tunnel send keepalives. The firewall of either host may
// admit only replies, and forget idle flows quickly.
func TestKeptOpen(t *testing.T) {
	hosts := connected(t, 2)
	for _, h := range hosts {
		h.mu.Lock()
		h.looked = time.Time{}
		h.newest().opened = h.newest().opened.Add(-silence)
		for _, p := range h.peers {
			p.since = p.since.Add(-silence)
		}
		h.mu.Unlock()
		h.mend()
	}
	for i, h := range hosts {
		h.in(func() error {
			now, err := h.newest().engine.read()
			if err == nil && now.Peers[0].PersistentKeepaliveInterval != keepalive {
				t.Errorf("node %d keeps the tunnel to node %d open each %s, want %s", h.Number, hosts[1-i].Number, now.Peers[0].PersistentKeepaliveInterval, keepalive)
			}
			return err
		})
	}
}

// TestRotation checks that a key rotation loses no packet, and that the old key is removed.
func TestRotation(t *testing.T) {
	defer func(d time.Duration) { quietTime = d }(quietTime)
	quietTime = 3 * time.Second // a busy machine may send nothing for a second
	hosts := newHosts(t, 3)
	for _, h := range hosts {
		h.open()
	}
	tell(hosts, 0)
	a, b, c := hosts[0], hosts[1], hosts[2]
	meet(hosts)
	ends := []func() (int, int){flow(a, b), flow(b, c), flow(c, a)}
	old := a.Keys()[0].String()
	tell(hosts, 1) // every node creates a key
	tell(hosts, 1) // every node learns the new keys
	testcluster.Until(t, "the old keys go", func() bool {
		done := true
		for _, h := range hosts {
			h.mend()
			done = done && len(h.Keys()) == 1
		}
		tell(hosts, 1)
		return done
	})
	if now := a.Keys()[0]; now.String() == old || now.GetEpoch() != 1 {
		t.Errorf("key in epoch 1 = %v, want a new one", now)
	}
	for i, end := range ends {
		if sent, came := end(); sent != came {
			t.Errorf("flow %d: %d of %d datagrams were lost while keys changed", i, sent-came, sent)
		}
	}
}

// TestRoutesMoveFirst checks that an old device stays until the routes have left it and its queued
// packets are sent. A node that only sends receives nothing on its old device, so the device looks
// idle.
func TestRoutesMoveFirst(t *testing.T) {
	hosts := connected(t, 2)
	a, b := hosts[0], hosts[1]
	tell(hosts, 1) // both nodes create a key
	tell(hosts, 1) // both nodes learn the new keys
	old, next := a.devices[0], a.devices[1]
	testcluster.Until(t, "the nodes have spoken by the new devices", func() bool {
		a.in(func() error { return errors.Join(old.look(), next.look()) })
		return !next.shook[keyOf(a.peers[b.id()], 1)].IsZero()
	})
	old.quiet, next.made = old.quiet.Add(-quietTime), next.made.Add(-quietTime)
	for i := range 2 {
		a.mend()
		if way, keys := a.Way(b.id()), len(a.Keys()); way != next.name() || keys != 2 {
			t.Fatalf("after call %d of Mend: way %s and %d keys, want %s and 2", i+1, way, keys, next.name())
		}
	}
}

// TestRotationsInARow starts a second key rotation before all nodes have completed the first. A
// node that joins in the meantime must reach the others, and a node that hears only of the second
// rotation must keep working. All nodes must end with one key, and no packet may be lost.
func TestRotationsInARow(t *testing.T) {
	defer func(d time.Duration) { quietTime = d }(quietTime)
	quietTime = 3 * time.Second
	all := newHosts(t, 4)
	old := all[:3]
	a, b, c, joins := all[0], all[1], all[2], all[3]
	for _, h := range old {
		h.open()
	}
	tell(old, 0)
	meet(old)
	ends := []func() (int, int){flow(a, b), flow(b, c), flow(c, a)}
	tellSome(old[:1], old, 1) // the other nodes skip epoch 1
	tellSome(old[1:], old, 2)
	tellSome(all[3:], all, 2)
	joins.open()
	tell(all, 2) // every node creates the key that it lacks
	tell(all, 2) // every node learns the new keys
	for _, h := range old {
		if !speaks(joins, h, firstTime) {
			t.Errorf("the node that joined does not reach node %d: it has the keys %v, the other %v", h.Number, joins.Keys(), h.Keys())
		}
	}
	until := func(what string, holds func(keys []*api.TunnelKey) bool) {
		t.Helper()
		testcluster.Until(t, what, func() bool {
			done := true
			for _, h := range all {
				h.mend()
				done = done && holds(h.Keys())
			}
			tell(all, 2)
			return done
		})
	}
	until("the first keys go", func(keys []*api.TunnelKey) bool { return keys[0].GetEpoch() > 0 })
	until("all have one key, of the last change", func(keys []*api.TunnelKey) bool { return len(keys) == 1 && keys[0].GetEpoch() == 2 })
	for i, end := range ends {
		if sent, came := end(); sent != came {
			t.Errorf("flow %d: %d of %d datagrams were lost while keys changed", i, sent-came, sent)
		}
	}
	if !speaks(joins, a, firstTime) {
		t.Error("the node that joined does not reach another in the end")
	}
}

// TestEpochGoesBack simulates a restored backup, which lowers the cluster's epoch. A node with a
// later epoch must reach a newly joined node, and must drop a peer that is missing from the backup.
func TestEpochGoesBack(t *testing.T) {
	all := newHosts(t, 3)
	forgotten, stays, joins := all[0], all[1], all[2]
	tell(all[:2], 3) // both nodes assign their first key to epoch 3
	tell(all[:2], 3) // both nodes learn the keys
	forgotten.open()
	stays.open()
	meet(all[:2])

	joins.open()
	tell(all[1:], 0)
	tell(all[1:], 0)
	meet(all[1:])
	if _, kept := stays.newest().has[forgotten.newest().key.PublicKey()]; kept {
		t.Error("the node keeps a peer that the state does not name")
	}
	if tell(all[1:], 1); len(stays.Keys()) != 2 {
		t.Errorf("after the next rotation the node has the keys %v, want a new one", stays.Keys())
	}
}

// TestTheNextProcessKeepsTheMTU checks that a process that knows no peers gives a new device the
// MTU that an earlier process has measured.
func TestTheNextProcessKeepsTheMTU(t *testing.T) {
	const measured = 1300
	hosts := newHosts(t, 1)
	h := hosts[0]
	h.Tunnels.open, h.mtu = true, measured
	h.open()
	h.Close()
	h.begin()
	tell(hosts, 1)
	h.in(func() error {
		link, err := netlink.LinkByName(devices[1])
		if err == nil && link.Attrs().MTU != measured {
			t.Errorf("the device of the next key has MTU %d, want %d", link.Attrs().MTU, measured)
		}
		return err
	})
}

// TestIPv6 checks that tunnels work between nodes that have only IPv6 addresses.
func TestIPv6(t *testing.T) {
	hosts := newHosts(t, 2)
	for _, h := range hosts {
		h.isSix = true
		h.open()
		h.in(func() error { // remove the IPv4 address
			link, err := netlink.LinkByName("eth0")
			if err != nil {
				return err
			}
			a, err := netlink.ParseAddr(h.IP() + "/24")
			if err != nil {
				return err
			}
			return netlink.AddrDel(link, a)
		})
	}
	tell(hosts, 0)
	if !speaks(hosts[1], hosts[0], firstTime) {
		t.Error("no tunnel over IPv6")
	}
}

// TestEngine checks that the kernel's WireGuard is tried first, and that wireguard-go is the
// fallback.
func TestEngine(t *testing.T) {
	h := newHosts(t, 1)[0]
	h.in(func() error {
		var asked netlink.Link
		has := factory{dir: h.dir, addLink: func(l netlink.Link) error { asked = l; return nil }}
		e, err := has.engine(h.newest(), mtuMax)
		if _, ok := e.(*kernel); !ok || asked.Type() != "wireguard" || asked.Attrs().Name != devices[0] {
			return fmt.Errorf("engine of a kernel that made a device of type %s = %T, %v, want the kernel's", asked.Type(), e, err)
		}
		e.close()
		probe := netlink.NewLinkAttrs()
		probe.Name = "probe"
		if err := netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: probe}); err == nil {
			return nil // this kernel has WireGuard, so the other tests have covered it
		} else if !errors.Is(err, unix.EOPNOTSUPP) {
			return fmt.Errorf("a kernel without WireGuard answers %v, want %v", err, unix.EOPNOTSUPP)
		}
		if err := h.Open(); err != nil || h.Kind() != "userspace" {
			return fmt.Errorf("Open() = %v with the engine %q, want userspace", err, h.Kind())
		}
		return nil
	})
}

// TestCheck checks that Check reports a peer whose UDP port is closed, and accepts a peer that
// answers.
func TestCheck(t *testing.T) {
	hosts := newHosts(t, 3)
	a, b, c := hosts[0], hosts[1], hosts[2]
	a.open()
	b.open()
	tell(hosts, 0)
	meet(hosts[:2])
	var toB, toC *api.NetworkFinding
	a.in(func() error { toB, toC = a.Check(t.Context(), b.id()), a.Check(t.Context(), c.id()); return nil })
	if toB != nil {
		t.Errorf("Check(a node that answers) = %v, want nil", toB)
	}
	if toC.GetClass() != api.FindingSilent || !strings.Contains(toC.GetText(), "10.99.0.3:51820") {
		t.Errorf("Check(a node that does not) = %v, want its address", toC)
	}
}
