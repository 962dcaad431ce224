package plane

import (
	"io"
	"net"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/netns"
	"warden/network"
	"warden/test/testcluster"
	"warden/test/wire"
)

// TestTakenPort checks that a service does not take a port away from a program on the host. The
// service gets the port when the program has ended and the port is released, and then keeps it.
func TestTakenPort(t *testing.T) {
	c := newCluster(t, 3)
	a, b, client := c.nodes[0], c.nodes[1], c.nodes[2]
	listen := func() (l net.Listener, err error) {
		err = netns.Do(a.Netns, func() (err error) { l, err = net.Listen("tcp", ":80"); return err })
		return l, err
	}
	program, err := listen()
	if err != nil {
		t.Fatal(err)
	}
	go func() { // ends with the program
		for {
			conn, err := program.Accept()
			if err != nil {
				return
			}
			go func() { // ends when the client disconnects
				defer conn.Close()
				_, _ = io.Copy(io.Discard, io.TeeReader(conn, writer(func(p []byte) { _, _ = conn.Write([]byte("the program\n")) })))
			}()
		}
	}()
	for _, n := range c.nodes {
		testcluster.Until(t, "the nodes have keys", func() bool { n.mu.Lock(); defer n.mu.Unlock(); return len(n.last.GetReport().GetKeys()) == 1 })
	}
	c.start(b, 2, web)
	testcluster.Until(t, "the other node answers the published port", func() bool {
		return strings.HasPrefix(call(t, client.Netns, b.IP()+":80")(), "task22 sees ")
	})
	for _, from := range []string{client.Netns, a.Netns} {
		if got := call(t, from, a.IP()+":80")(); got != "the program" {
			t.Errorf("a call to the port that a program of the host had first = %q", got)
		}
	}
	testcluster.Until(t, "the node says who has the port", func() bool {
		reply, err := a.client.Check(t.Context(), &api.CheckNetworkRequest{})
		return err == nil && len(reply.GetFindings()) == 1 && strings.Contains(reply.GetFindings()[0].GetText(), "port 80/tcp, so service web")
	})
	release := func() error {
		return Release(t.Context(), a.config(), []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 80}})
	}
	if err := release(); warden.CodeOf(err) != warden.CodeInUse {
		t.Errorf("Release() while the program listens = %v, want code %s", err, warden.CodeInUse)
	}
	program.Close()
	testcluster.Until(t, "the node keeps the port for the program", func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		withheld := a.last.GetReport().GetWithheld()
		return len(withheld) == 1 && withheld[0].GetHolder() == api.PortHolder_PORT_HOLDER_ABSENT_PROGRAM
	})
	if got := call(t, client.Netns, a.IP()+":80")(); !strings.Contains(got, "refused") {
		t.Errorf("a call while the program restarts = %q, want a refusal", got)
	}
	if err := release(); err != nil {
		t.Fatal(err)
	}
	testcluster.Until(t, "the service has the port", func() bool { return strings.HasPrefix(call(t, client.Netns, a.IP()+":80")(), "task22 sees ") })
	if l, err := listen(); err == nil {
		l.Close()
		t.Error("a program of the host can have the port of a service")
	}
}

// TestPassPortStaysFree checks that a service that publishes the VXLAN port does not keep the node
// from opening that port itself.
func TestPassPortStaysFree(t *testing.T) {
	wire.NeedRoot(t)
	var s network.State
	service := &api.ServiceEndpoint{ServiceId: web, Name: "web", Ports: []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_UDP, Target: 53, Published: warden.PassPort, Mode: api.PublishMode_PUBLISH_INGRESS}}}
	if _, err := s.Take(&api.NetworkSet{Index: 1, Settings: address, Scopes: []*api.NetworkScope{{Id: network.PortsScope(address.Zone), Whole: true, PutServices: []*api.ServiceEndpoint{service}}}}); err != nil {
		t.Fatal(err)
	}
	p := ports{held: map[port][]int{}}
	defer p.close()
	p.hold(&s, nil)
	// Open the port as the kernel does for the VXLAN device.
	conn, err := net.ListenUDP("udp4", &net.UDPAddr{Port: warden.PassPort})
	if err != nil {
		t.Fatalf("the node itself cannot open the port: %v", err)
	}
	conn.Close()
	if found := p.findings(); len(found) != 1 || !strings.Contains(found[0].GetText(), "service web does not answer") {
		t.Errorf("findings = %v, want one about service web", found)
	}
}

// TestRangeLeavesRoomForOtherPorts checks that ports are still reserved after a long range.
func TestRangeLeavesRoomForOtherPorts(t *testing.T) {
	wire.NeedRoot(t)
	var s network.State
	p := ports{held: map[port][]int{}}
	defer p.close()
	publish := func(id string, first, n uint32) {
		service := &api.ServiceEndpoint{ServiceId: id}
		for i := range n {
			service.Ports = append(service.Ports, &api.PortConfig{Protocol: api.Protocol_PROTOCOL_UDP, Target: 1, Published: first + i, Mode: api.PublishMode_PUBLISH_INGRESS})
		}
		if _, err := s.Take(&api.NetworkSet{Index: 1, Settings: address, Scopes: []*api.NetworkScope{{Id: network.PortsScope(address.Zone), PutServices: []*api.ServiceEndpoint{service}}}}); err != nil {
			t.Fatal(err)
		}
	}
	publish("range", 10000, warden.PortsMax)
	p.hold(&s, nil)
	publish(web, 9999, 1)
	p.hold(&s, nil)
	if len(p.held[port{api.Protocol_PROTOCOL_UDP, 9999}]) == 0 {
		t.Error("a port that is published after a range is not reserved")
	}
}

func TestTakenRangeIsOneFinding(t *testing.T) {
	p := ports{taken: map[port]withheld{}, names: map[string]string{web: "web"}}
	for i := range uint32(1000) {
		p.taken[port{api.Protocol_PROTOCOL_UDP, 10000 + i}] = withheld{web, api.PortHolder_PORT_HOLDER_PROGRAM}
	}
	const want = "10007/udp and 992 more, so service web does not answer"
	if found := p.findings(); len(found) != 1 || !strings.Contains(found[0].GetText(), want) {
		t.Errorf("findings() = %d findings, first %v; want one with %q", len(found), found[:min(len(found), 1)], want)
	}
}

type writer func(p []byte)

func (w writer) Write(p []byte) (int, error) { w(p); return len(p), nil }

// TestPortsOfOneNode checks that a task is refused if another program uses one of its host-mode
// ports.
func TestPortsOfOneNode(t *testing.T) {
	p := ports{taken: map[port]withheld{{api.Protocol_PROTOCOL_TCP, 80}: {web, api.PortHolder_PORT_HOLDER_PROGRAM}}}
	on := func(mode api.PublishMode, number uint32) []*api.PortConfig {
		return []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Published: number, Mode: mode}}
	}
	if err := p.refusal(on(api.PublishMode_PUBLISH_HOST, 80)); err == nil || !strings.Contains(err.Error(), "port 80/tcp") {
		t.Errorf("refusal = %v", err)
	}
	for _, fine := range [][]*api.PortConfig{on(api.PublishMode_PUBLISH_HOST, 81), on(api.PublishMode_PUBLISH_INGRESS, 80)} {
		if err := p.refusal(fine); err != nil {
			t.Errorf("refusal(%v) = %v", fine, err)
		}
	}
}
