package rules

import (
	"fmt"
	"testing"

	"warden/api"
	"warden/network"
)

// TestTaskCallsHostModePort checks that a task's connection to a host-mode port reaches a task on
// the addressed node, and never a program of that host.
func TestTaskCallsHostModePort(t *testing.T) {
	l := newLab(t, Config{})
	b3, c1 := l.serving("b3", syslog), l.serving("c1", syslog)
	l.publish(syslog, bothPorts(9100, 8080, hostMode), b3, c1)
	l.try("b1", both, "10.99.0.3:9100", l.onlyInIPv4("c1 sees 10.192.3.1"))
	l.try("b1", both, "10.99.0.2:9100", "b3 sees 10.192.2.1")
	l.try("a1", both, "10.99.0.2:9100", l.onlyInIPv4("b3 sees 10.192.2.1"))
	l.try("c1", both, "10.99.0.2:9100", l.onlyInIPv4("b3 sees 10.192.2.1"))

	// A task whose networks are all internal is refused, and no task may connect to a node's
	// address in the pools.
	l.try("b2", both, "10.99.0.3:9100", refused)
	l.try("b1", both, "10.192.3.1:9100", refused)

	// Node a has no task of the service. A program of its host has the same port.
	program := serve(t, l.at["a"], "program", ":9100")
	l.try("client", both, "10.99.0.1:9100", "program sees 10.99.0.100")
	l.try("b1", both, "10.99.0.1:9100", refused)
	if program.sawFrom(twinOf(t, "10.99.0.2")) || program.sawFrom("10.192.2.2") {
		t.Error("a task has reached a program of another host")
	}
}

// TestTaskCallsAnotherZone puts node c into its own zone, which publishes port 80 for a different
// service.
func TestTaskCallsAnotherZone(t *testing.T) {
	l := newLab(t, Config{})
	c1 := l.serving("c1", syslog)
	var peers []*api.NetworkPeer
	for _, p := range labNodes {
		p = api.Clone(p)
		if p.Zone = "default"; p.GetNodeId() == "c" {
			p.Zone = "pci"
		}
		peers = append(peers, p)
	}
	l.takeAll(&api.NetworkScope{Id: network.PeersScope("default"), PutPeers: peers})
	settings := api.Clone(l.states["c"].Settings)
	settings.Zone, settings.HostPorts = "pci", []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 22}}
	l.take("c", &api.NetworkSet{Settings: settings, Scopes: []*api.NetworkScope{
		{Id: network.PeersScope("default"), Dropped: true}, {Id: network.PortsScope("default"), Dropped: true}, {Id: network.PeersScope("pci"), PutPeers: peers},
	}})
	l.publishAt("c", syslog, append(append(bothPorts(80, 8080, ingress), bothPorts(81, 8080, ingress)...), bothPorts(22, 8080, ingress)...), c1)
	serve(t, l.at["c"], "sshd", ":22")
	must(t, l.hosts["c"].Taken([]*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 22}, {Protocol: api.Protocol_PROTOCOL_UDP, Port: 22}}))

	l.try("a1", both, "10.99.0.3:81", l.onlyInIPv4("c1 sees 10.192.3.1"))
	l.try("a1", both, "10.99.0.3:80", l.onlyInIPv4("c1 sees 10.192.3.1"))
	l.try("a1", both, "10.99.0.2:80", "b1 sees 10.192.1.1")
	// node a passes the call on to node b
	l.try("c1", both, "10.99.0.1:80", l.onlyInIPv4("b1 sees 10.192.1.1"))
	l.try("b2", both, "10.99.0.3:81", refused)
	l.try("b1", both, "10.99.0.1:81", refused)

	// Port 22 is published, and is open to the tasks of its zone, but a program of the host uses
	// it.
	l.try("client", both, "10.99.0.3:22", "sshd sees 10.99.0.100")
	l.try("a1", both, "10.99.0.3:22", refused)
	l.try("c1", both, "10.99.0.2:9999", refused)
	l.try("a1", "udp", fmt.Sprint("10.99.0.3:", passPort), l.onlyInIPv4(silence))
}

// TestSharedNodeAddress checks which node a task reaches at an address that several nodes share.
func TestSharedNodeAddress(t *testing.T) {
	const shared = "192.0.2.1"
	peer := func(number uint32, said ...string) *api.NetworkPeer {
		return &api.NetworkPeer{NodeId: fmt.Sprint(number), Number: number, Address: fmt.Sprintf("10.192.%d.1", number), Ips: []string{shared, shared}, SaidIps: said}
	}
	s := &network.State{Settings: &api.NetworkSettings{Zone: "default", Number: 1}}
	n := newNodeCalls(newElements())
	ip, _ := parse4(shared)
	for _, step := range []struct {
		name   string
		put    *api.NetworkPeer
		remove string
		want   string
	}{
		{"one node behind a NAT", peer(2), "", "10.192.2.1"},
		{"two nodes behind it", peer(3), "", "nobody"},
		{"one of them has the address on a device", peer(2, shared), "", "10.192.2.1"},
		{"its host has joined again", peer(4, shared), "", "10.192.4.1"},
		{"this node has the address, too", peer(1), "", "itself"},
		{"this node has it no more", nil, "1", "10.192.4.1"},
		{"the newest node is removed", nil, "4", "10.192.2.1"},
	} {
		in := &api.NetworkScope{Id: network.PeersScope("default"), RemovePeers: []string{step.remove}}
		if step.put != nil {
			in.PutPeers = []*api.NetworkPeer{step.put}
		}
		d, err := s.Take(&api.NetworkSet{Scopes: []*api.NetworkScope{in}})
		must(t, err)
		n.apply(s, d.Peers)
		got := "nobody"
		if v, ok := n.e.has[setNodeGateways][key{ip}]; ok {
			got = to4(v[0]).String()
		} else if _, ok := n.e.has[setOwnIPs][key{ip}]; ok {
			got = "itself"
		}
		if got != step.want {
			t.Errorf("%s: the call goes to %s, want %s", step.name, got, step.want)
		}
	}
}
