package e2e

import (
	"strings"
	"testing"

	"warden/test/bed"
)

// TestQuotas: a new cluster has default quotas, a refusal names the quota and the use, and a full
// zone still updates its tasks.
func TestQuotas(t *testing.T) {
	t.Parallel()
	m := bed.New(t).Hosts([]string{"m1"})[0]
	m.Ctl("swarm", "init", "--availability", "active")
	shows := func(want string) {
		t.Helper()
		if got := strings.TrimSpace(m.Ctl("zone", "ls", "--format", "{{.Quotas}}")); got != want {
			t.Errorf("zone ls shows the quotas %q, want %q", got, want)
		}
	}
	shows("tasks 0/250000, stored 0B/1GiB")
	m.Ctl("zone", "update", "--quota", "tasks=2", "default")
	m.Ctl("service", "create", "--detach=false", "--name", "web", "--replicas", "2", "host", "sleep", "1000")
	const refusal = "the quota tasks=2 of zone default is exceeded: the use is 2, and the change needs 1 more"
	if _, text, code := m.Try("service", "scale", "web=3"); code != 1 || !strings.Contains(text, refusal) {
		t.Errorf("service scale = exit %d, %q, want %q", code, text, refusal)
	}
	m.Ctl("service", "update", "--detach=false", "--force", "--update-order", "start-first", "--update-parallelism", "0",
		"--update-monitor", "1s", "web")
	m.Ctl("swarm", "update", "--default-quota", "stored=none")
	shows("tasks 2/2, stored 2KiB")
}
