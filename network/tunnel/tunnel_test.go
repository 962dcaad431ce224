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
	"warden/network"
	"warden/test/wire"
)

// host is a node with tunnels.
type host struct {
	wire.Host
	t     *testing.T
	dir   string
	died  chan struct{}
	isSix bool // the others reach it by IPv6

	dataPathPort uint32   // of the cluster, as this host is told
	seenAt       []string // where managers see the host; nil: at its own address
	said         []string // the addresses that it reports itself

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

func newHost(t *testing.T, w wire.Host) *host {
	h := &host{Host: w, t: t, dir: t.TempDir(), died: make(chan struct{}, 10)}
	h.begin()
	t.Cleanup(func() {
		h.in(func() error { return h.Remove() })
		wire.Until(t, "the processes end with their devices", func() bool { return processOf(h, devices[0])+processOf(h, devices[1]) == 0 })
	})
	return h
}

// begin starts the host's tunnels, as a process does that finds what another has left.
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

// tell has each host know the others as they are, as managers do.
func tell(hosts []*host, epoch uint64) { tellSome(hosts, hosts, epoch) }

// tellSome is tell for some of the hosts.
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

// mend is what the node's loop does every few seconds.
func (h *host) mend() {
	h.t.Helper()
	h.in(func() error {
		if _, err := h.Mend(); err != nil {
			return err
		}
		return h.route()
	})
}

// route does what package rules does: addresses, and routes to other nodes.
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

// firstTime is enough for two nodes that begin at the same moment, and so try again after 5 s.
const firstTime = 12 * time.Second

// meet returns when all hosts have sessions with one another. The first packet comes from the host that begins the handshake anyway. One from the
// other host would begin a second handshake: both fail if they cross, and the tries that follow every 5 s may cross again.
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

// connected returns hosts that have met.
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

// makeRoom lets a socket keep all that a test sends, however late its reader runs.
func makeRoom(c *net.UDPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20) })
}

// rate is how many datagrams flow sends a second: few enough for the queues on the way to hold those of a second in which a busy machine runs
// something else.
const rate = 200

// flow sends datagrams from one host to another until end is called, which returns how many were sent and how many
// came.
func flow(from, to *host) (end func() (sent, came int)) {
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
		_, _ = out.WriteTo([]byte("last"), in.LocalAddr()) // a tunnel keeps the order
		_ = in.SetReadDeadline(time.Now().Add(firstTime))
		for b := make([]byte, 10); came < sent; came++ {
			if n, _, err := in.ReadFrom(b); err != nil || string(b[:n]) == "last" {
				break
			}
		}
		return sent, came
	}
}

// speaks reports whether a datagram gets an answer within the time.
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

// processOf returns the process of a host's device; 0: none.
func processOf(h *host, device string) int {
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range all {
		b, _ := os.ReadFile(path)
		pid := strings.Split(path, "/")[2]
		if !strings.Contains(string(b), verb+"\x00"+device) {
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

// TestBurst: when thousands of connections send at once, and the process that encrypts is not running at this moment, all their packets wait for it.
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

	// A node that is gone from the state is cut off at once, whatever it does itself.
	a.take(&api.NetworkSet{Scopes: []*api.NetworkScope{{Id: network.PeersScope("default"), RemovePeers: []string{b.id()}}}})
	if speaks(b, a, 500*time.Millisecond) {
		t.Error("a node that was taken out still reaches another")
	}
	if !speaks(c, a, firstTime) {
		t.Error("the others' tunnel ended with that of one node")
	}
}

// TestDeath holds that the death of a tunnel's process, and of the one that keeps the tunnels, is mended, and costs no key.
func TestDeath(t *testing.T) {
	hosts := connected(t, 2)
	a, b := hosts[0], hosts[1]
	limits, err := os.ReadFile(fmt.Sprintf("/proc/%d/limits", processOf(a, devices[0])))
	if want := fmt.Sprintf("Max data size             %d", memoryMax); err != nil || !strings.Contains(string(limits), want) {
		t.Errorf("limits of the process = %s, %v; want %q", limits, err, want)
	}
	key := a.Keys()[0].String()
	for range 3 {
		end := flow(b, a)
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

	a.Close() // as the death of the process that keeps them: its files are closed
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

// TestKeptOpen holds that both ends of a tunnel keep it open: firewalls of both hosts may let in nothing but answers, and forget a flow soon.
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

// TestRotation holds that a change of keys loses nothing, and that the old key goes.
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
	tell(hosts, 1) // all make a key
	tell(hosts, 1) // all know it
	wire.Until(t, "the old keys go", func() bool {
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

// TestRoutesMoveFirst: a node that only sends hears nothing on its old device. The device stays until the routes have left it, and what waits in it is sent.
func TestRoutesMoveFirst(t *testing.T) {
	hosts := connected(t, 2)
	a, b := hosts[0], hosts[1]
	tell(hosts, 1) // both make a key
	tell(hosts, 1) // both know it
	old, next := a.devices[0], a.devices[1]
	wire.Until(t, "the nodes have spoken by the new devices", func() bool {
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

// TestRotationsInARow: when keys change again before all nodes have made the last ones, a node that joins meanwhile reaches the others, a node that has heard of the last
// change alone goes on, and all end with one key, without a loss.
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
	tellSome(old[:1], old, 1) // the others hear of two changes at once
	tellSome(old[1:], old, 2)
	tellSome(all[3:], all, 2)
	joins.open()
	tell(all, 2) // all make a key that they lack
	tell(all, 2) // all know it
	for _, h := range old {
		if !speaks(joins, h, firstTime) {
			t.Errorf("the node that joined does not reach node %d: it has the keys %v, the other %v", h.Number, joins.Keys(), h.Keys())
		}
	}
	until := func(what string, holds func(keys []*api.TunnelKey) bool) {
		t.Helper()
		wire.Until(t, what, func() bool {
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

// A restored backup sets the cluster's epoch back. Nodes that have a later one must reach a node that joins, and not one that the backup lacks.
func TestEpochGoesBack(t *testing.T) {
	all := newHosts(t, 3)
	forgotten, stays, joins := all[0], all[1], all[2]
	tell(all[:2], 3) // both take their first key for this epoch
	tell(all[:2], 3) // both know it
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

// A process that knows no peers gives a new device the MTU that an earlier process has measured.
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

// TestIPv6 holds that nodes may reach each other by IPv6.
func TestIPv6(t *testing.T) {
	hosts := newHosts(t, 2)
	for _, h := range hosts {
		h.isSix = true
		h.open()
		h.in(func() error { // nothing but IPv6 passes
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

// TestEngine holds that the kernel is asked for WireGuard first, and what follows from its answer.
func TestEngine(t *testing.T) {
	h := newHosts(t, 1)[0]
	h.in(func() error {
		var asked netlink.Link
		has := maker{dir: h.dir, addLink: func(l netlink.Link) error { asked = l; return nil }}
		e, err := has.engine(h.newest(), mtuMax)
		if _, ok := e.(*kernel); !ok || asked.Type() != "wireguard" || asked.Attrs().Name != devices[0] {
			return fmt.Errorf("engine of a kernel that made a device of type %s = %T, %v, want the kernel's", asked.Type(), e, err)
		}
		e.close()
		probe := netlink.NewLinkAttrs()
		probe.Name = "probe"
		if err := netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: probe}); err == nil {
			return nil // this kernel has it, and the other tests have run with it
		} else if !errors.Is(err, unix.EOPNOTSUPP) {
			return fmt.Errorf("a kernel without WireGuard answers %v, want %v", err, unix.EOPNOTSUPP)
		}
		if err := h.Open(); err != nil || h.Kind() != "userspace" {
			return fmt.Errorf("Open() = %v with the engine %q, want userspace", err, h.Kind())
		}
		return nil
	})
}

// TestCheck holds that a closed UDP port is found.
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
