package rules

import (
	"net/netip"
	"testing"

	"warden/api"
)

var port80 = []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 80}, {Protocol: api.Protocol_PROTOCOL_UDP, Port: 80}}

// TestProgramKeepsItsPort has a program on the published port 80 of a node.
func TestProgramKeepsItsPort(t *testing.T) {
	l := newLab(t, Config{})
	address(t, l.at["a"], "eth0", "10.99.0.11/24")
	serve(t, l.at["a"], "host-a", "10.99.0.11:80")
	second := netip.MustParseAddr(twinOf(t, "10.99.0.11"))
	must(t, l.hosts["a"].Withhold(nil, []Place{{second, port80[0]}, {second, port80[1]}}))
	l.try("client", both, "10.99.0.11:80", "host-a sees 10.99.0.100")
	l.try("a", both, "10.99.0.11:80", pick(familyUnder(t), "host-a sees 10.99.0.1", "host-a sees 10.99.0.11"))
	l.try("client", both, "10.99.0.1:80", "b1 sees 10.99.0.100")

	// Tasks reach the program only if their zone allows that port of the host.
	serve(t, l.at["c"], "host-c", "10.192.3.1:80")
	must(t, l.hosts["c"].Withhold(port80, nil))
	l.try("c1", both, "10.192.3.1:80", "b1 sees 10.192.3.1")
	settings := api.Clone(l.states["c"].Settings)
	settings.HostPorts = port80
	l.take("c", &api.NetworkSet{Settings: settings})
	l.try("c1", both, "10.192.3.1:80", "host-c sees 10.192.3.2")
}

// TestPortIsWithheldFromAnEarlierTable starts a process that has no network state yet.
func TestPortIsWithheldFromAnEarlierTable(t *testing.T) {
	l := newLab(t, Config{})
	serve(t, l.at["a"], "host-a", ":80")
	must(t, l.hosts["a"].Close())
	h, err := New(Config{Netns: l.at["a"]})
	must(t, err)
	defer h.Close()
	l.try("client", "tcp", "10.99.0.1:80", "b1 sees 10.99.0.100")
	must(t, h.Withhold(port80, nil))
	l.try("client", "tcp", "10.99.0.1:80", "host-a sees 10.99.0.100")
}
