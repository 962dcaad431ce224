package bed_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestShortDisk follows a worker whose disk fills up. The status warns early, new tasks go
// elsewhere or wait, and the running task stays. The status is well again when the disk has room.
func TestShortDisk(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	ms, ws := b.Cluster(1, 2, bed.WithDisk(64<<20))
	m, w := ms[0], ws[0]
	says := func(h *bed.Host, want string, args ...string) {
		t.Helper()
		testcluster.Await(t, limit, func() error {
			if out, stderr, _ := h.Try(args...); !strings.Contains(out, want) {
				return fmt.Errorf("wardenctl %q on %s does not say %q:\n%s%s", args, h.Name, want, out, stderr)
			}
			return nil
		})
	}
	create := func(name string, flags ...string) {
		m.Ctl(append(append([]string{"service", "create", "--detach", "--name", name}, flags...), "host", "sleep", "3600")...)
	}
	places := func(name string) []string {
		return []string{"service", "ps", "--no-trunc", "--format", "{{.Node}} {{.CurrentState}} {{.Error}}", name}
	}
	ballast := filepath.Join(w.State(), "large")
	if err := os.WriteFile(ballast, make([]byte, 50<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	says(m, "has less than 16 MiB of 64 MiB free", "status")
	says(w, "has less than 16 MiB of 64 MiB free", "status")
	create("web", "--replicas", "2")
	says(m, "only if no other node fits: the disk of", "service", "explain", "web")
	create("all", "--mode", "global")
	says(m, w.Name+" Running", places("all")...)
	if out := m.Ctl(places("web")...); strings.Contains(out, w.Name) {
		t.Errorf("the node with the short disk got a task that fits elsewhere:\n%s", out)
	}

	w.Fill()
	says(m, "is full, so the node gets no new tasks", "status")
	create("late", "--constraint", "node.hostname=="+w.Name)
	says(m, "1 node without disk space", places("late")...)

	w.Free()
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	says(m, w.Name+" Running", places("late")...)
	testcluster.Await(t, limit, func() error {
		if out, stderr, code := m.Try("status"); code != 0 {
			return fmt.Errorf("the status is not well:\n%s%s", out, stderr)
		}
		return nil
	})
	if out := m.Ctl(places("all")...); strings.Count(out, "\n") != 2 || strings.Count(out, " Running") != 2 {
		t.Errorf("the global service has not kept its two tasks:\n%s", out)
	}
}
