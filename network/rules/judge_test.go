package rules

import (
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"testing"
	"time"

	"warden/api"
	"warden/internal/network/ipv6"
)

// trackingFirewall accepts everything, but keeps the kernel tracking connections.
const trackingFirewall = `table inet filter {
	chain forward { type filter hook forward priority 0; ct state established,related accept; }
}`

// flush reloads the firewall of a node whose table has no owner, as before Linux 6.9.
func (l *lab) flush(node string) {
	l.Helper()
	h := l.hosts[node]
	h.filter.flags = 0
	h.glance(0)
	h.cutter.wait()
	program(l, l.at[node], "nft", "flush ruleset; "+trackingFirewall)
}

// restoreTable loads the table of a node again, and waits until its connections are judged.
func (l *lab) restoreTable(node string) {
	l.hosts[node].glance(0)
	l.hosts[node].cutter.wait()
}

// connect returns a connection on which the server has answered.
func (l *lab) connect(from, protocol, to string) (c net.Conn) {
	l.Helper()
	within(l, l.at[from], func() (err error) {
		c, err = net.DialTimeout(protocol, twinOf(l, to), patience)
		return err
	})
	l.Cleanup(func() { c.Close() })
	if protocol == "tcp" && !hears(c, patience) || !exchanges(c, patience) {
		l.Fatalf("%s -> %s %s: no answer", from, protocol, to)
	}
	return c
}

func hears(c net.Conn, wait time.Duration) bool {
	_ = c.SetReadDeadline(time.Now().Add(wait))
	_, err := c.Read(make([]byte, 64))
	return err == nil
}

func exchanges(c net.Conn, wait time.Duration) bool {
	_, err := c.Write([]byte("?"))
	return err == nil && hears(c, wait)
}

// moment is how long a test waits for a packet that must not arrive.
const moment = 200 * time.Millisecond

// TestNothingPassesWithoutTheTable checks the latch. Not even a single datagram may arrive.
func TestNothingPassesWithoutTheTable(t *testing.T) {
	l := newLab(t, Config{unwatched: true}, func(l *lab) {
		within(t, l.at["b"], func() error {
			return setAll(sysctl{"ipv4/conf/all/rp_filter", 0}, sysctl{"ipv4/conf/default/rp_filter", 0})
		})
	})
	host, outside := serve(t, l.at["b"], "host", ":9000"), serve(t, l.at["client"], "outside", ":9000")
	honest := l.connect("b3", "tcp", "10.200.0.5:8080")
	// The task b1 has no latch at first, as if an older release had attached it.
	program(t, l.at["b"], "tc", "qdisc", "del", "dev", taskDevice(0x0ac00202), "clsact")
	_, err := l.hosts["b"].Mend(t.Context())
	must(t, err)
	l.flush("b")
	_, err = honest.Write([]byte("?"))
	must(t, err)
	var all sync.WaitGroup
	for _, call := range []struct {
		from, source, to string
		server           *server
	}{
		{"b1", "10.192.2.2", l.taskAt("172.30.5.3:8080"), l.servers["b2"]},
		{"b3", "10.192.2.4", "10.99.0.2:9000", host},
		{"b2", "172.30.5.3", "10.99.0.100:9000", outside},
		{"a", "10.192.1.1", "172.30.5.3:8080", l.servers["b2"]},
		{"a1", "10.192.1.2", "10.99.0.2:9000", host},
	} {
		if call.from == "a1" && familyUnder(t) == v6 {
			continue // its own node refuses the call
		}
		all.Go(func() {
			l.try(call.from, both, call.to, silence)
			if call.server.sawFrom(call.source) || call.server.sawFrom(ipv6.OfTask(netip.MustParseAddr(call.source)).String()) {
				t.Errorf("%s -> %s: a packet arrived", call.from, call.to)
			}
		})
	}
	all.Wait()
	l.try("client", both, "10.99.0.2:9000", "host sees 10.99.0.100")
	l.restoreTable("b")
	if !hears(honest, patience) {
		t.Error("an allowed connection broke")
	}
}

// TestForbiddenConnectionsEndWithTheReload opens connections on a node that has neither its table
// nor a latch.
func TestForbiddenConnectionsEndWithTheReload(t *testing.T) {
	l := newLab(t, Config{unwatched: true, NoEgress: true})
	within(t, l.at["client"], func() error { return routeTo("172.30.5.0/26", "10.99.0.2") })
	calls := [][2]string{
		{"b1", l.taskAt("172.30.5.3:8080")}, {"client", l.taskAt("172.30.5.3:8080")}, {"b2", "10.99.0.100:7000"},
	}
	if familyUnder(t) == v6 {
		within(t, l.at["client"], func() error { return routeTo(ipv6.Tasks.String(), twinOf(t, "10.99.0.2")) })
		calls = append(calls, [2]string{"b1", "10.99.0.2:9999"})
	} else { // these calls need the plain tunnel
		calls = append(calls, [][2]string{{"a", "172.30.5.3:8080"}, {"a", "10.192.2.1:9999"}, {"a1", "10.99.0.2:9999"}, {"b1", "10.192.2.1:9999"}}...)
	}
	l.flush("b")
	open := map[string]net.Conn{}
	for _, call := range calls {
		for _, protocol := range []string{"tcp", "udp"} {
			open[fmt.Sprint(protocol, call)] = l.connect(call[0], protocol, call[1])
		}
	}
	honest := l.connect("b3", "tcp", "10.192.2.2:8080")
	l.restoreTable("b")
	for name, c := range open {
		if exchanges(c, moment) {
			t.Errorf("%s is still open", name)
		}
	}
	if !exchanges(honest, patience) {
		t.Error("an allowed connection broke")
	}
}

// TestHostCannotReopenAForbiddenFlow lets the host's program send first after the reload.
func TestHostCannotReopenAForbiddenFlow(t *testing.T) {
	l := newLab(t, Config{unwatched: true, NoEgress: true})
	l.flush("b")
	dial := func(name string, from, to *net.UDPAddr) (c net.Conn) {
		within(t, l.at[name], func() (err error) {
			c, err = net.DialUDP("udp4", from, to)
			return err
		})
		t.Cleanup(func() { c.Close() })
		return c
	}
	arrives := func(from, to net.Conn, wait time.Duration) bool {
		// Reading SO_ERROR clears a pending ICMP error, which would fail the next read.
		raw, err := to.(*net.UDPConn).SyscallConn()
		must(t, err)
		must(t, raw.Control(func(fd uintptr) { _, err = syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_ERROR) }))
		must(t, err)
		_, _ = from.Write([]byte("?"))
		return hears(to, wait)
	}
	taskAt, hostAt := &net.UDPAddr{IP: net.IP{10, 192, 2, 2}, Port: 4000}, &net.UDPAddr{IP: net.IP{10, 192, 2, 1}, Port: 9000}
	task, host := dial("b1", taskAt, hostAt), dial("b", hostAt, taskAt)
	if !arrives(task, host, patience) {
		t.Fatal("the flow did not begin")
	}
	l.restoreTable("b")
	if arrives(host, task, moment) || arrives(task, host, moment) {
		t.Error("the flow is still open")
	}

	settings := api.Clone(l.states["b"].Settings)
	settings.HostPorts = []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_UDP, Port: 9000}}
	l.take("b", &api.NetworkSet{Settings: settings})
	l.hosts["b"].cutter.wait()
	if !arrives(host, task, patience) || !arrives(task, host, patience) {
		t.Error("the flow stays barred although the zone has opened the port")
	}
}

// TestOutdatedTableLeavesNoConnection loads a saved table from when a port was still published.
func TestOutdatedTableLeavesNoConnection(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	l.flush("b")
	l.restoreTable("b")
	path, _ := l.save("b")
	l.take("b", &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: l.hosts["b"].cluster.ports, Whole: true}}})
	program(t, l.at["b"], "nft", "-f", path)
	direct, passed := l.connect("client", "tcp", "10.99.0.2:80"), l.connect("client", "tcp", "10.99.0.1:80")
	l.restoreTable("b")
	if exchanges(direct, moment) || exchanges(passed, moment) {
		t.Error("a connection to the former port is still open")
	}
}

// TestGuardedNodeJudgesAfterAttach restarts the process of a guarded node while its table is
// missing. The new process learns the networks of its tasks only from Attach.
func TestGuardedNodeJudgesAfterAttach(t *testing.T) {
	l := newLab(t, Config{unwatched: true, NoEgress: true, Signed: true})
	honest := l.connect("b3", "tcp", "10.200.0.5:8080")
	l.flush("b")
	forbidden := l.connect("b1", "tcp", "172.30.5.3:8080")
	l.restart("b")
	for _, task := range labTasks[1:4] {
		must(t, l.hosts["b"].Attach(task.Local, l.at[task.TaskID]))
		l.hosts["b"].cutter.wait()
		if !exchanges(honest, patience) {
			t.Fatalf("an allowed connection broke after Attach(%s)", task.TaskID)
		}
	}
	if exchanges(forbidden, moment) {
		t.Error("the forbidden connection is still open")
	}
}

// judgeAgrees fails the test if isRefused is true for a connection that the kernel has admitted.
func (l *lab) judgeAgrees() {
	l.Helper()
	for name, h := range l.hosts {
		within(l, l.at[name], func() error {
			host, err := hostAddresses()
			if err != nil {
				return err
			}
			return connections(func(c connection) {
				if h.isRefused(c, host) {
					l.Errorf("node %s: isRefused(%s -> %s:%d) = true, want false", name, c.from, c.to, c.toPort)
				}
			})
		})
	}
}
