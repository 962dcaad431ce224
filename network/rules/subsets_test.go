package rules

import (
	"net"
	"testing"
	"time"

	"warden/api"
	"warden/network"
)

// TestTaskLeavesTheSubset takes a running task out of the subset of node a.
func TestTaskLeavesTheSubset(t *testing.T) {
	for name, last := range map[string]*api.NetworkScope{
		"then its node is removed": {Id: network.PeersScope("default"), RemovePeers: []string{"b"}},
		"then its port is closed":  {Id: network.PortsScope("default"), RemoveServices: []string{syslog}},
	} {
		t.Run(name, func(t *testing.T) { leaveSubset(t, last, false) })
		t.Run("a restart, "+name, func(t *testing.T) { leaveSubset(t, last, true) })
	}
}

func leaveSubset(t *testing.T, last *api.NetworkScope, restarts bool) {
	l := newLab(t, Config{})
	b3, c1 := l.serving("b3", syslog), l.serving("c1", syslog)
	ports, scope := bothPorts(81, 8080, ingress), network.PortsScope("default")
	l.publish(syslog, ports, b3)
	tell := func(in *api.NetworkScope) {
		l.take("a", &api.NetworkSet{Scopes: []*api.NetworkScope{in}})
		l.hosts["a"].cutter.wait()
	}
	if !restarts {
		tell(&api.NetworkScope{Id: red, Dropped: true})
	}
	var tcp net.Conn
	within(t, l.at["client"], func() (err error) { tcp, err = net.DialTimeout("tcp4", "10.99.0.1:81", patience); return err })
	defer tcp.Close()
	must(t, tcp.SetDeadline(time.Now().Add(5*patience)))
	talk := func(text string) (string, error) {
		answer := make([]byte, 64)
		_, _ = tcp.Write([]byte(text))
		n, err := tcp.Read(answer)
		return string(answer[:n]), err
	}
	if got, err := talk(""); got != "b3 sees 10.99.0.100" {
		t.Fatalf("the connection began with %q, %v", got, err)
	}
	udp := l.sender("client", "10.99.0.1:81")
	udp.gets("at first", "b3")

	tell(&api.NetworkScope{Id: scope, PutServices: []*api.ServiceEndpoint{{ServiceId: syslog, Ports: ports, Subsets: 2}},
		RemoveTasks: []string{"b3"}, PutTasks: []*api.TaskEndpoint{c1}})
	if restarts {
		l.restart("a")
		tell(&api.NetworkScope{Id: red, Dropped: true})
	}
	if got, err := talk("echo"); got != "echo" {
		t.Errorf("the open connection answers %q, %v; want it kept", got, err)
	}
	udp.gets("after the task has left", "c1")
	l.try("client", "tcp", "10.99.0.1:81", "c1 sees 10.99.0.100")

	tell(last)
	if l.isConnected("a", b3) {
		t.Error("a connection to the task is still open")
	}
}

func TestExcludedPortGetsNoCalls(t *testing.T) {
	l := newLab(t, Config{})
	b3 := api.Clone(l.serving("b3", syslog))
	b3.Checked, b3.ExcludedPorts = true, []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 8080}}
	l.publish(syslog, bothPorts(81, 8080, ingress), b3)
	l.try("client", "udp", "10.99.0.1:81", "b3 sees 10.99.0.100")
	l.try("client", "tcp", "10.99.0.1:81", refused)
}
