package e2e

import (
	"fmt"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestDataPath: a worker's own program has the cluster's UDP port. No task fails, and the operator
// moves the cluster to other ports. The tasks then follow a smaller MTU of their hosts.
func TestDataPath(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	client := b.Client("client")
	hosts := b.Hosts([]string{"m", "w"})
	m, w := hosts[0], hosts[1]
	b.Echo(m, w, client)
	w.Serve("vpn", "4000")
	callers(t, w, "udp", w.IP+":4000", 1, w.IP) // The server vpn must bind the port first.
	m.Ctl("swarm", "init", "--data-path-port", "4000", "--availability", "active")
	w.Join(m.Token("worker"), m)
	says := func(want string, args ...string) {
		t.Helper()
		testcluster.Await(t, limit, func() error {
			if out, stderr, _ := m.Try(args...); !strings.Contains(out, want) {
				return fmt.Errorf("%v lacks %q:\n%s%s", args, want, out, stderr)
			}
			return nil
		})
	}
	const conflict = "another program on this host uses UDP port 4000"
	says("cannot run on w: "+conflict, "status")
	says("node w: "+conflict, "network", "check")
	m.Ctl("service", "create", "--detach", "--name", "web", "--constraint", "node.hostname==w", "-p", "80:80", "-p", "80:80/udp", "host", bed.EchoPath, "serve", "web", "80")
	says(conflict, "service", "ps", "--no-trunc", "web")

	m.Ctl("swarm", "update", "--data-path-port", "5000")
	says("UDP ports 5000 and 5001", "status")
	callers(t, client, "tcp", m.IP+":80", 1, client.IP)
	if out := m.Ctl("service", "ps", "--quiet", "web"); len(strings.Fields(out)) != 1 {
		t.Errorf("the service has had the tasks %q, want one", out)
	}

	b.MTU(1280, m, w)
	testcluster.Await(t, limit, func() error {
		for _, h := range hosts {
			if out, err := h.Run("ip", "-o", "link", "show", "wdx0"); !strings.Contains(out, "mtu 1150") {
				return fmt.Errorf("%s has not followed the MTU: %v\n%s", h.Name, err, out)
			}
		}
		if out, err := m.Run(bed.EchoPath, "pour", m.IP+":80", "1000000"); err != nil {
			return fmt.Errorf("a large transfer: %w\n%s", err, out)
		}
		return nil
	})
}
