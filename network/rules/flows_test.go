package rules

import (
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
	"warden/api"
	"warden/network"
)

const syslog = "syslog0000000000000000000"

// sender is a UDP client that keeps its socket.
type sender struct {
	l    *lab
	name string
	to   string
	conn net.Conn
}

func (l *lab) sender(from, to string) *sender {
	l.Helper()
	s := &sender{l: l, name: from + " -> " + to, to: to}
	within(l, l.at[from], func() (err error) { s.conn, err = net.Dial("udp", twinOf(l, to)); return err })
	l.Cleanup(func() { s.conn.Close() })
	return s
}

// nobody is the answer for datagrams that reach no server. The kernel limits ICMP errors, so a
// sender cannot tell a refusal from silence.
const nobody = "nobody"

// gets sends datagrams until it receives an answer that begins with want. It fails the test on a
// timeout.
func (s *sender) gets(when, want string) {
	s.l.Helper()
	want = answerOf(s.l, s.to, want)
	for b, end := make([]byte, 64), time.Now().Add(patience); ; {
		_, err := s.conn.Write([]byte("?"))
		if errors.Is(err, unix.ECONNREFUSED) { // the error belongs to an earlier datagram
			continue
		}
		_ = s.conn.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		got := nobody
		if n, err := s.conn.Read(b); err == nil {
			got = string(b[:n])
		}
		if len(got) >= len(want) && got[:len(want)] == want {
			return
		}
		if time.Now().After(end) {
			s.l.Fatalf("%s: the answer for %s is %q, want %q", when, s.name, got, want)
		}
	}
}

// publish gives all nodes a service with exactly these ports and tasks. If ports is nil, it removes
// the service.
func (l *lab) publish(service string, ports []*api.PortConfig, tasks ...*api.TaskEndpoint) {
	l.Helper()
	for node := range l.hosts {
		l.publishAt(node, service, ports, tasks...)
	}
}

// publishAt is like publish for one node.
func (l *lab) publishAt(node, service string, ports []*api.PortConfig, tasks ...*api.TaskEndpoint) {
	l.Helper()
	s := l.states[node]
	in := &api.NetworkScope{Id: network.PortsScope(s.Settings.GetZone()), PutTasks: tasks, RemoveServices: []string{service}}
	if ports != nil {
		in.PutServices = []*api.ServiceEndpoint{{ServiceId: service, Ports: ports}}
	}
	for id, t := range s.Ports().Tasks {
		if t.GetServiceId() == service {
			in.RemoveTasks = append(in.RemoveTasks, id)
		}
	}
	l.take(node, &api.NetworkSet{Scopes: []*api.NetworkScope{in}})
}

// serving makes a task of the lab a ready task of a service.
func (l *lab) serving(id, service string) *api.TaskEndpoint {
	l.Helper()
	for _, task := range labTasks {
		if task.TaskID == id {
			task.Service = service
			must(l.T, l.hosts[task.node].Attach(task.Local, l.at[id]))
			e := &api.TaskEndpoint{TaskId: id, ServiceId: service, Address: task.Address, Ready: true}
			l.takeAll(&api.NetworkScope{Id: red, PutTasks: []*api.TaskEndpoint{e}})
			return e
		}
	}
	panic(id)
}

// bothPorts publishes a port for TCP and UDP.
func bothPorts(published, target uint32, mode api.PublishMode) []*api.PortConfig {
	return []*api.PortConfig{
		{Protocol: api.Protocol_PROTOCOL_TCP, Published: published, Target: target, Mode: mode},
		{Protocol: api.Protocol_PROTOCOL_UDP, Published: published, Target: target, Mode: mode},
	}
}

const (
	ingress  = api.PublishMode_PUBLISH_INGRESS
	hostMode = api.PublishMode_PUBLISH_HOST
)

// TestSteadySenders checks that UDP clients that keep their socket follow every change of a
// published port. The clients are outside hosts, nodes and tasks. The serving tasks stay in their
// network, so no flow is deleted merely because its task is gone.
func TestSteadySenders(t *testing.T) {
	l := newLab(t, Config{})
	const other = "other00000000000000000000"
	b3, c1 := l.serving("b3", syslog), l.serving("c1", syslog)
	serve(t, l.at["c1"], "second", ":8081")
	senders := []*sender{l.sender("client", "10.99.0.2:5514"), l.sender("b", "127.0.0.1:5514"), l.sender("c", "10.99.0.2:5514"),
		l.sender("a1", "10.99.0.2:5514"), l.sender("b1", "10.99.0.2:5514")}
	all := func(when, want string) {
		t.Helper()
		for _, s := range senders {
			s.gets(when, want)
		}
	}
	port := bothPorts(5514, 8080, ingress)
	all("before the port is published", nobody)
	l.publish(syslog, port, b3)
	all("when the port is published", "b3")
	l.publish(syslog, port)
	all("without tasks", nobody)
	l.publish(syslog, port, c1)
	all("with a task on another node", "c1")
	l.publish(syslog, bothPorts(5514, 8081, ingress), c1)
	all("with another target", "second")
	l.publish(syslog, bothPorts(5514, 8080, hostMode), b3, c1)
	if familyUnder(t) == v6 { // a1 cannot call such a port of another node
		senders = slices.Delete(senders, 3, 4)
	}
	all("with mode host", "b3")
	l.publish(syslog, nil)
	all("when the port is withdrawn", nobody)
	c1 = l.serving("c1", other)
	l.publish(other, port, c1)
	all("when another service has the port", "c1")

	program := serve(t, l.at["b"], "program", ":5514")
	must(t, l.hosts["b"].Taken([]*api.HostPort{{Protocol: api.Protocol_PROTOCOL_UDP, Port: 5514}}))
	senders[0].gets("when a program of the host has the port", "program")
	program.stop() // A late answer would begin a new flow from the port.
	must(t, l.hosts["b"].Taken(nil))
	all("when the program has let the port go", "c1")
}

// TestSteadySenderToVirtualIP checks that a UDP flow follows a virtual IP when the address moves to
// another service.
func TestSteadySenderToVirtualIP(t *testing.T) {
	l := newLab(t, Config{})
	s := l.sender("a1", "10.200.0.5:8080")
	s.gets("at first", "b1")
	l.takeAll(&api.NetworkScope{Id: red, PutServices: []*api.ServiceEndpoint{{ServiceId: web}}})
	s.gets("when the service has no virtual IP", nobody)
	l.takeAll(&api.NetworkScope{Id: red, PutServices: []*api.ServiceEndpoint{{ServiceId: syslog, VirtualIp: "10.200.0.5"}}})
	s.gets("when the virtual IP has no task", nobody)
	l.serving("c1", syslog)
	s.gets("when another service has the virtual IP", "c1")
}

// TestSteadySenderBecomesANode checks that a UDP flow keeps working when the sender's host joins
// the cluster, and when it is removed again.
func TestSteadySenderBecomesANode(t *testing.T) {
	l := newLab(t, Config{})
	s := l.sender("client", "10.99.0.1:80")
	s.gets("as a client", "b1 sees 10.99.0.100")
	peers := network.PeersScope("default")
	l.takeAll(&api.NetworkScope{Id: peers, PutPeers: []*api.NetworkPeer{{NodeId: "d", Number: 4, Address: "10.192.4.1", Ips: []string{"10.99.0.100"}}}})
	s.gets("as a node", "b1 sees 10.192.1.1")
	l.takeAll(&api.NetworkScope{Id: peers, RemovePeers: []string{"d"}})
	s.gets("as a client again", "b1 sees 10.99.0.100")
}

// TestSteadySenderAfterAFlush checks that a UDP flow that begins while Warden's rules are missing
// reaches its task once they are restored. Another firewall keeps connection tracking active in the
// meantime.
func TestSteadySenderAfterAFlush(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	h := l.hosts["a"]
	within(t, l.at["a"], func() error {
		c := &nftables.Conn{}
		of := c.AddTable(&nftables.Table{Family: familyUnder(t).table().Family, Name: "other"})
		chain := hook("nat", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, 0)
		chain.Table = of
		c.AddRule(&nftables.Rule{Table: of, Chain: c.AddChain(chain), Exprs: rule(state(open), accept())})
		return c.Flush()
	})
	h.cutter.wait()
	must(t, h.filter.remove())
	s := l.sender("client", "10.99.0.1:80")
	s.gets("without rules", nobody)
	_, err := h.Mend(t.Context())
	must(t, err)
	s.gets("with the rules back", "b1")
}

// TestSteadyPeerOfAProgram checks that a UDP client reaches a newly published port, although a host
// program has earlier sent to the client from that port.
func TestSteadyPeerOfAProgram(t *testing.T) {
	l := newLab(t, Config{})
	s := l.sender("client", "10.99.0.1:5514")
	within(t, l.at["a"], func() error {
		program, err := net.DialUDP("udp", &net.UDPAddr{Port: 5514}, s.conn.LocalAddr().(*net.UDPAddr))
		if err != nil {
			return err
		}
		defer program.Close()
		_, err = program.Write([]byte("program"))
		return err
	})
	s.gets("at first", "program")
	l.publish(syslog, bothPorts(5514, 8080, ingress), l.serving("c1", syslog))
	s.gets("when the service has the port", "c1")
}

// TestGoodFlowsStay checks that flows that agree with the rules are not stale, including the flows
// of a task that is about to stop.
func TestGoodFlowsStay(t *testing.T) {
	l := newLab(t, Config{})
	b3, c1 := l.serving("b3", syslog), l.serving("c1", syslog)
	l.publish(syslog, bothPorts(5514, 8080, hostMode), b3, c1)
	for _, h := range l.hosts {
		h.cutter.wait()
	}
	paths(l)
	l.try("a1", "udp", "10.99.0.3:5514", l.onlyInIPv4("c1 sees 10.192.3.1"))
	l.try("client", "udp", "10.99.0.2:5514", "b3 sees 10.99.0.100")
	check := func(when string) {
		for node, h := range l.hosts {
			within(t, l.at[node], func() error {
				host, err := hostAddresses()
				return errors.Join(err, connections(func(c connection) {
					if c.protocol == unix.IPPROTO_UDP && h.isStale(c, host) {
						t.Errorf("%s, node %s would cut the flow from %s to %s:%d", when, node, c.from, c.called, c.calledPort)
					}
				}))
			})
		}
	}
	check("while all tasks are ready")
	parting := []*api.TaskEndpoint{{TaskId: "b1", ServiceId: web, Address: "10.192.2.2"}}
	l.takeAll(&api.NetworkScope{Id: red, PutTasks: parting}, &api.NetworkScope{Id: network.PortsScope("default"), PutTasks: parting})
	check("while a task is about to stop")
	n := 0
	for node, h := range l.hosts {
		h.cutter.wait()
		within(t, l.at[node], func() error {
			return connections(func(c connection) {
				if c.protocol == unix.IPPROTO_UDP && c.calledPort == 80 && c.from.String() == twinOf(t, "10.99.0.100") {
					n++
				}
			})
		})
	}
	if n != 3 {
		t.Errorf("%d flows of the client to the task that is about to stop are left, want 3", n)
	}
}
