package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// If the address pools are used up, tasks go to the nodes that still have addresses. The other
// nodes are reported with a command, after which the waiting tasks run and are reachable on all
// nodes.
func TestAddressPoolsUsedUp(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	client := b.Client("client")
	hosts := b.Hosts([]string{"m1", "w1", "w2"})
	b.Echo(append(slices.Clone(hosts), client)...)
	m := hosts[0]
	m.Ctl("swarm", "init", "--availability", "active", "--default-addr-pool", "10.199.0.0/28", "--default-addr-pool-mask-length", "29")
	// one after the other: two nodes get a block of 8 addresses, and the last one none
	for i, h := range hosts[1:] {
		h.Join(m.Token("worker"), m)
		b.AwaitReady(m, i+2)
	}
	const room = 6 + 7 // each node has one address itself, and none ends in 0
	m.Ctl("service", "create", "--name", "web", "--replicas", fmt.Sprint(room+1), "-p", "80:80", "host", bed.EchoPath, "serve", "web", "80")
	const remedy = "wardenctl swarm update --addr-pool-add"
	testcluster.Await(t, limit, func() error {
		ps := m.Ctl("service", "ps", "--format", "{{.Name}}: {{.CurrentState}} {{.Error}}", "web")
		if strings.Count(ps, ": Running ") != room || strings.Count(ps, remedy) != 1 {
			return fmt.Errorf("want %d tasks that run, and the command for the other:\n%s", room, ps)
		}
		return nil
	})
	out, _, code := m.Try("network", "check")
	for _, h := range hosts {
		if code != 1 || !strings.Contains(out, "node "+h.Name+": ") || strings.Count(out, remedy) != len(hosts) {
			t.Errorf("network check = exit %d, want the command for %s:\n%s", code, h.Name, out)
		}
	}
	m.Ctl("swarm", "update", "--addr-pool-add", "10.198.0.0/24")
	for _, h := range hosts {
		callers(t, client, "tcp", h.IP+":80", room+1, client.IP)
	}
	awaitNoProblems(t, m)
}
