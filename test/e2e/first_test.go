package e2e

import (
	"regexp"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// TestFirstService does what `swarm init` says: until then no task runs, and a command that waits
// for one says why.
func TestFirstService(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m, w := c.Host("m1"), c.Host("w1")
	advice := m.Ctl("swarm", "init")
	// The timeout must allow for two commits and a list. No node fits, so the command always runs
	// until the timeout.
	_, stderr, code := m.Try("--timeout", "12s", "service", "create", "--detach=false", "--name", "web", "host", "sleep", "1000")
	if code != 1 || !strings.Contains(stderr, "no suitable node (1 node paused or drained): zone default has no worker") ||
		!strings.Contains(stderr, "`wardenctl node update --availability active m1` runs tasks on a manager") {
		t.Errorf("service create on a fresh cluster = exit %d, %s, want 1 and the reason", code, stderr)
	}

	join := regexp.MustCompile(`(?m)^ +wardenctl (swarm join --token .*)$`).FindStringSubmatch(advice)
	if join == nil {
		t.Fatalf("swarm init says %q, want the command that adds a worker", advice)
	}
	w.Ctl(strings.Fields(join[1])...)
	if nodes := testcluster.AwaitRunning(t, m, "web", 1); nodes[0] != "w1" {
		t.Errorf("the service runs on %v, want w1", nodes)
	}

	take := regexp.MustCompile(`(?m)^ +wardenctl (node update .*)$`).FindStringSubmatch(advice)
	if take == nil {
		t.Fatalf("swarm init says %q, want the command that lets this node take tasks", advice)
	}
	m.Ctl(strings.Fields(take[1])...)
	m.Ctl("service", "create", "--detach=false", "--name", "here", "--constraint", "node.role==manager", "host", "sleep", "1000")

	// What falls over within the monitor time is not up.
	_, stderr, code = m.Try("service", "create", "--detach=false", "--name", "falls", "--update-monitor", "30s", "--restart-condition", "none", "host", "sh", "-c", "sleep 1; exit 7")
	if code != 1 || !strings.Contains(stderr, "0 of 1 tasks run: failed: exit code 7") || !strings.Contains(stderr, "wardenctl service logs falls") {
		t.Errorf("service create of what ends after 1 s = exit %d, %s, want 1 and the reason", code, stderr)
	}
}
