package rules

import (
	"testing"

	"warden/api"
)

// TestSilentPortGetsNoCalls checks that a published port leads only to tasks that listen on its
// target port or have a health check.
func TestSilentPortGetsNoCalls(t *testing.T) {
	l := newLab(t, Config{})
	b3, c1 := l.serving("b3", syslog), l.serving("c1", syslog)
	serve(t, l.at["c1"], "second", ":8081")
	b3 = api.Clone(b3)
	b3.Silent = []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 8081}, {Protocol: api.Protocol_PROTOCOL_UDP, Port: 8081}}
	ports := append(bothPorts(81, 8080, ingress), bothPorts(82, 8081, ingress)...)
	l.publish(syslog, ports, b3, c1)
	for range 20 {
		l.try("client", both, "10.99.0.1:82", "second sees 10.99.0.100")
	}
	l.publish(syslog, ports, b3)
	l.try("client", both, "10.99.0.1:81", "b3 sees 10.99.0.100")
	serve(t, l.at["b3"], "unseen", ":8081")
	l.try("client", "tcp", "10.99.0.1:82", refused)
	b3 = api.Clone(b3)
	b3.Checked = true
	l.publish(syslog, ports, b3)
	l.try("client", both, "10.99.0.1:82", "unseen sees 10.99.0.100")
}

// TestSharedHostPort lets two services publish the same host-mode port, with one task each on the
// same node. The port must keep working after one of the tasks has left.
func TestSharedHostPort(t *testing.T) {
	l := newLab(t, Config{})
	port := bothPorts(9100, 8080, hostMode)
	l.publish(web, port, l.serving("b1", web))
	l.publish(syslog, port, l.serving("b3", syslog))
	l.publish(syslog, port)
	l.try("client", both, "10.99.0.2:9100", "b1 sees 10.99.0.100")
}
