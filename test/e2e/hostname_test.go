package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestRenamedHost gives a host another name: the cluster, its constraints and references go by the
// new one, whatever its letter case.
func TestRenamedHost(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m, w := c.Host("m1"), c.Host("w1")
	m.Ctl("swarm", "init")
	w.Join(m.Token("--node-name", "W1", "worker"), m)
	m.Ctl("service", "create", "--name", "web", "--constraint", "node.hostname==Db.Example", "host", "sleep", "1000")

	w.Stop()
	w.Args = append(w.Args, "--hostname", "DB.example")
	w.Start()
	testcluster.Await(t, 30*time.Second, func() error {
		if out := m.Ctl("node", "ls", "--format", "{{.Hostname}}"); !strings.Contains(out, "DB.example\n") {
			return fmt.Errorf("node ls = %q, want DB.example", out)
		}
		return nil
	})
	if nodes := testcluster.AwaitRunning(t, m, "web", 1); nodes[0] != "DB.example" {
		t.Errorf("the service runs on %v, want DB.example", nodes)
	}
	if id := m.Line("node", "inspect", "--format", "{{.ID}}", "db.example"); id != w.ID() {
		t.Errorf("node inspect db.example = %s, want %s", id, w.ID())
	}
}
