package rules

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/network/egress"
	"warden/network"
	"warden/test/testcluster"
	"warden/test/wire"
)

// list gives the zone of a node an egress list.
func (l *lab) list(node string, entries ...string) {
	l.Helper()
	settings := api.Clone(l.states[node].Settings)
	settings.EgressListed, settings.EgressAllowed = true, nil
	for _, entry := range entries {
		settings.EgressAllowed = append(settings.EgressAllowed, withTwin(l, entry)...)
	}
	l.take(node, &api.NetworkSet{Settings: settings})
}

// pings reports whether an address answers a ping. It waits for the answer or for the refusal.
func (l *lab) pings(from, to string) bool {
	l.Helper()
	var c net.PacketConn
	within(l, l.at[from], func() (err error) {
		c, err = net.ListenPacket("ip4:icmp", "0.0.0.0")
		return err
	})
	defer c.Close()
	// The kernel sends only one ICMP error a second, so the request is repeated.
	for b, end := make([]byte, 128), time.Now().Add(patience); time.Now().Before(end); {
		_, err := c.WriteTo([]byte{8, 0, 0xf7, 0xff, 0, 0, 0, 0}, &net.IPAddr{IP: net.ParseIP(to)})
		must(l, errors.Join(err, c.SetReadDeadline(time.Now().Add(100*time.Millisecond))))
		if n, _, _ := c.ReadFrom(b); n > 0 {
			return b[0] == 0
		}
	}
	l.Fatalf("the ping from %s to %s got neither an answer nor a refusal", from, to)
	return false
}

// outsideLab has outside servers on the ports 7000 and 7001 of 10.99.0.100, and on
// 10.99.0.101:7002.
func outsideLab(t *testing.T, cfg Config) *lab {
	l := newLab(t, cfg, func(l *lab) {
		within(t, l.at["b"], func() error { return setAll(sysctl{"ipv4/icmp_ratelimit", 0}, sysctl{"ipv6/icmp/ratelimit", 0}) })
	})
	address(t, l.at["client"], "eth0", "10.99.0.101/24")
	serve(t, l.at["client"], "client", ":7001")
	serve(t, l.at["client"], "client", "10.99.0.101:7002")
	return l
}

const outsider = "client sees 10.99.0.2"

// A task reaches only the outside addresses, ports and protocols on its zone's egress list.
// Changing the list does not reload the table.
func TestEgressList(t *testing.T) {
	l := outsideLab(t, Config{})
	h := l.hosts["b"]
	calls := []struct{ protocol, to string }{
		{"tcp", "10.99.0.100:7000"}, {"udp", "10.99.0.100:7000"}, {"tcp", "10.99.0.100:7001"}, {"tcp", "10.99.0.101:7001"},
		{"udp", "10.99.0.101:7002"}, {"icmp", "10.99.0.100"},
	}
	for _, c := range []struct {
		entries []string
		want    string // for each call, + if it is allowed
	}{
		{nil, "------"},
		{[]string{"10.99.0.100:7000"}, "+-----"},
		{[]string{"10.99.0.100:7000/udp", "10.99.0.100/icmp", pick(familyUnder(t), "::/0", "fc00::/7")}, "-+---+"},
		{[]string{"0.0.0.0/0:7001", "10.99.0.0/24:7001-7005", "10.99.0.100:6000-8000", "10.99.0.100:7000"}, "+-++--"},
		{[]string{"10.99.0.101", "10.99.0.101:7001", "10.99.0.102/31", "255.255.255.255"}, "---++-"},
		{[]string{"10.99.0.100/31", "10.99.0.101", "0.0.0.0/0:7000"}, "++++++"},
		{[]string{"10.99.0.0/16/udp", "malformed"}, "-+--+-"},
	} {
		h.mu.Lock()
		sum := h.filter.sum
		h.mu.Unlock()
		l.list("b", c.entries...)
		h.cutter.wait() // Each ping belongs to the same flow as the one before.
		for i, call := range calls {
			want := map[byte]string{'+': outsider, '-': refused}[c.want[i]]
			got := refused
			if call.protocol != "icmp" {
				got, want = ask(l.at["b1"], call.protocol, twinOf(t, call.to), patience), twinOf(t, want)
			} else if l.pings("b1", call.to) {
				got = outsider
			}
			if got != want {
				t.Errorf("with the list %q, %s %s = %q, want %q", c.entries, call.protocol, call.to, got, want)
			}
		}
		h.mu.Lock()
		if same, err := h.filter.isIntact(h.elements, true); !same || err != nil || sum != h.filter.sum {
			t.Errorf("with the list %q, isIntact = %t, %v; want the elements in the table as it was loaded", c.entries, same, err)
		}
		h.mu.Unlock()
	}

	// The list opens nothing that other rules refuse.
	l.list("b", "0.0.0.0/0")
	paths(l)

	// An empty list closes nothing inside the cluster, and no published port.
	l.list("b")
	l.try("b1", both, "10.192.1.2:8080", "a1 sees 10.192.2.2")
	l.try("b3", both, "10.200.0.5:8080", "b1 sees 10.192.2.4")
	l.try("b3", both, "10.99.0.1:80", "b1 sees 10.192.2.1")
	l.try("client", both, "10.99.0.2:80", "b1 sees 10.99.0.100")
	l.try("b", both, "10.99.0.100:7000", outsider)

	// The list outlasts the process, and holds in the node's next zone only if that zone has it
	// too.
	must(t, h.Close())
	l.try("b1", both, "10.99.0.100:7000", refused)
	next, err := New(Config{Netns: l.at["b"]})
	must(t, err)
	defer next.Close()
	_, err = next.Mend(t.Context())
	must(t, err)
	l.try("b1", both, "10.99.0.100:7000", refused)
	settings := api.Clone(l.states["b"].Settings)
	l.hosts["b"], settings.Zone, settings.EgressListed = next, "open", false
	l.take("b", &api.NetworkSet{Settings: settings})
	l.try("b1", both, "10.99.0.100:7000", outsider)
}

func TestEgressListCutsConnections(t *testing.T) {
	l := outsideLab(t, Config{})
	kept := []*talks{l.talk(2, "b1", "10.99.0.100:7001"), l.talk(2, "b1", "10.192.1.2:8080"), l.talk(2, "client", "10.99.0.2:80"),
		l.talk(2, "b", "10.99.0.100:7000")}
	cut := l.talk(1, "b1", "10.99.0.100:7000")
	var flow net.Conn
	within(t, l.at["b1"], func() (err error) {
		flow, err = net.Dial("udp", twinOf(t, "10.99.0.100:7001"))
		return err
	})
	defer flow.Close()
	send := func() error {
		_, err := flow.Write([]byte("?"))
		if must(t, flow.SetReadDeadline(time.Now().Add(100*time.Millisecond))); err == nil {
			_, err = flow.Read(make([]byte, 64))
		}
		return err
	}
	testcluster.Until(t, "the UDP flow has an answer", func() bool { return send() == nil })

	l.list("b", "10.99.0.100:7001/tcp")
	testcluster.Until(t, "the TCP connection is cut", func() bool { return len(cut.broken) > 0 })
	if err := <-cut.broken; !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("the forbidden connection ends with %v, want a reset", err)
	}
	testcluster.Until(t, "the UDP flow is refused", func() bool { return errors.Is(send(), pick(familyUnder(t), unix.EHOSTUNREACH, unix.EACCES)) })
	l.hosts["b"].cutter.wait()
	for _, talks := range kept {
		talks.goOn(l, "after the list has changed")
	}
}

// The managers of a guarded node choose the addresses of peers and tasks within the signed pools.
func TestPeersOpenNoWayOut(t *testing.T) {
	l := outsideLab(t, Config{Signed: true})
	l.list("b")
	l.ways = func(string) string { return "" } // A node without the zone key gets no tunnel.
	l.take("b", &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: network.PeersScope("default"), PutPeers: []*api.NetworkPeer{
		{NodeId: "x", Number: 9, Address: "10.192.9.1", Blocks: []string{"10.192.9.0/26"}, Ips: []string{"10.99.0.100"}, Zone: "default"},
		{NodeId: "y", Number: 2, Address: "10.192.2.1", Ips: []string{"10.99.0.101"}},
	}}}})
	serve(t, l.at["client"], "client", ":80")
	for _, to := range []string{"10.99.0.100:7000", "10.99.0.101:7001", "10.192.9.1:7000"} {
		l.try("b3", both, to, refused)
	}
	for _, to := range []string{"10.99.0.100:80", "10.99.0.101:80"} {
		if got := ask(l.at["b3"], "tcp", twinOf(t, to), 300*time.Millisecond); got == twinOf(t, outsider) {
			t.Errorf("the published port at %s leads out of the cluster", to)
		}
	}
}

// manyEntries returns a list with prefixes, single ports and ranges of ports. Its last entry allows
// a port of the lab's client.
func manyEntries(n int, port int) (entries []string) {
	forms := []string{"10.%d.%d.0/24:443", "10.%d.%d.7:5432", "10.%d.%d.8:8000-8100/udp", "10.%d.%d.9"}
	for i := range n - 1 {
		entries = append(entries, fmt.Sprintf(forms[i%len(forms)], 1+i>>8, i&255))
	}
	return append(entries, fmt.Sprint("10.99.0.100:", port))
}

func TestLongestEgressList(t *testing.T) {
	l := outsideLab(t, Config{})
	l.list("b", manyEntries(egress.EntriesMax, 7001)...)
	l.try("b1", "tcp", "10.99.0.100:7001", outsider)
	l.try("b1", "tcp", "10.99.0.100:7000", refused)
	h := l.hosts["b"]
	h.mu.Lock() // The host checks its filter in the background too.
	defer h.mu.Unlock()
	if same, err := h.filter.isIntact(h.elements, true); !same || err != nil {
		t.Errorf("isIntact = %t, %v; want true", same, err)
	}
}

// BenchmarkEgressList compares a task of an open zone with one whose zone lists 1,000 entries. Each
// has a node of its own, and both call the same outside server in turn. An operation is one turn of
// each. The metric %-slower is the median over the turns, which a busy machine disturbs least.
func BenchmarkEgressList(b *testing.B) {
	wire.NeedRoot(b)
	outside, at := namespace(b), [2]string{}
	bridge(b, outside)
	address(b, outside, "br0", "10.99.0.100/24")
	for i := range at {
		node, port := namespace(b), fmt.Sprint("p", i)
		cable(b, outside, port, node, "eth0")
		enslave(b, outside, port)
		address(b, node, "eth0", fmt.Sprintf("10.99.0.%d/24", i+1))
		h, err := New(Config{Netns: node})
		must(b, err)
		defer h.Close()
		s := &network.State{Settings: &api.NetworkSettings{Zone: "default", Number: 1, Address: "10.192.1.1", Blocks: []string{"10.192.1.0/26"},
			Pools: []string{"10.192.0.0/12"}, EgressListed: i == 1, EgressAllowed: manyEntries(1000, 7000)}}
		must(b, h.Apply(s, s.Everything(), nil))
		at[i] = namespace(b)
		must(b, h.Attach(Local{TaskID: "t", Address: "10.192.1.2"}, at[i]))
	}
	var server net.Listener
	within(b, outside, func() (err error) {
		server, err = net.Listen("tcp4", ":7000")
		return err
	})
	defer server.Close()
	// call opens a connection and sends the chunks. One thread plays both ends, so that the
	// scheduler adds no noise.
	chunk := make([]byte, 32<<10)
	call := func(chunks int) error {
		c, err := net.Dial("tcp4", "10.99.0.100:7000")
		if err != nil {
			return err
		}
		defer c.Close()
		accepted, err := server.Accept()
		if err != nil {
			return err
		}
		defer accepted.Close()
		for ; chunks > 0 && err == nil; chunks-- {
			if _, err = c.Write(chunk); err == nil {
				_, err = io.ReadFull(accepted, chunk)
			}
		}
		return errors.Join(err, accepted.(*net.TCPConn).SetLinger(0))
	}
	for _, load := range []struct {
		name          string
		calls, chunks int
	}{{"stream", 1, 128}, {"connections", 20, 0}} {
		b.Run(load.name, func(b *testing.B) {
			var ratios []float64
			for b.Loop() {
				var took [2]time.Duration
				for _, i := range [2]int{len(ratios) % 2, 1 - len(ratios)%2} {
					within(b, at[i], func() (err error) {
						began := time.Now()
						for n := 0; n < load.calls && err == nil; n++ {
							err = call(load.chunks)
						}
						took[i] = time.Since(began)
						return err
					})
				}
				ratios = append(ratios, float64(took[1])/float64(took[0]))
			}
			slices.Sort(ratios)
			b.ReportMetric(100*(ratios[len(ratios)/2]-1), "%-slower")
		})
	}
}
