package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// TestTasksFindTheirData: a reader that was created first joins its writer, and follows a move onto
// its own former volume. Then the data loses its owner. The operator pastes the first hints.
func TestTasksFindTheirData(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "age")
	c := testcluster.New(t)
	m, w := c.Host("m"), c.Host("w")
	m.Ctl("swarm", "init")
	m.Ctl(append(strings.Fields("service create --network host --stop-grace-period 1s --mount source=data,target=/mnt,readonly --name reader"),
		"--mount", "source=saved,target=/srv", "host", "sh", "-c", "while sleep 0.2; do echo saw $(wc -l </mnt/runs); done")...)
	saw := func(runs int) {
		t.Helper()
		testcluster.Await(t, limit, func() error {
			if out, _, _ := m.Try("service", "logs", "--tail", "3", "reader"); !strings.Contains(out, fmt.Sprint("saw ", runs)) {
				return fmt.Errorf("the reader says %q, want %d runs", out, runs)
			}
			return nil
		})
	}
	paste := func(pattern string, well bool) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.Join(awaitStatus(t, m, well, pattern+"[^`]*`([^`]*)`"), " "))
		cmd.Dir = t.TempDir()
		cmd.Env = append(os.Environ(), "WARDEN_HOST=unix://"+m.Sock, "PATH="+testcluster.Bin(t)+string(filepath.ListSeparator)+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s = %v, %s", cmd, err, out)
		}
	}
	m.Ctl("node", "update", "--availability", "active", "m")
	testcluster.AwaitRunning(t, m, "reader", 1) // Otherwise it may start on w.
	w.Join(m.Token("worker"), m)
	m.Ctl(countsRuns("db", "--constraint", "node.hostname==w")...)
	paste("service reader got an empty volume data", true)
	saw(1)
	reader := strings.Fields("service create --dry-run --network host --mount source=data,target=/mnt,readonly host true")
	if out := m.Ctl(reader...); !strings.Contains(out, "is on node w") {
		t.Errorf("the dry run of a reader says:\n%s", out)
	}
	if _, said, _ := m.Try(countsRuns("second", "--dry-run")...); !strings.Contains(said, "will not share") {
		t.Errorf("the dry run of a second writer says:\n%s", said)
	}
	m.Ctl("service", "update", "--mount-rm", "/srv", "reader")
	m.Ctl("service", "update", "--detach", "--constraint-rm", "node.hostname==w", "db")
	if err := os.WriteFile(volumePath(m, "data/put by hand"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, said, code := m.Try("volume", "move", "--to", "m", "data"); code != 0 || !strings.Contains(said, "revert --list --node m data`") {
		t.Fatalf("a move onto files ends with %d, want 0 and the way to those files:\n%s", code, said)
	}
	if kept, _ := filepath.Glob(volumePath(m, "../.replaced/data/*/data/put by hand")); len(kept) != 1 {
		t.Errorf("the node keeps %q, want the file that the move has replaced", kept)
	}
	saw(2)
	m.Ctl("node", "update", "--availability", "drain", "m")
	paste("paused or drained", false)
	saw(3)
	m.Ctl("node", "update", "--availability", "active", "m")
	m.Ctl("service", "rm", "db", "reader")

	m.Ctl("zone", "update", "--lost-volume", "wait", "default")
	m.Ctl(countsRuns("careful", "--constraint", "node.hostname==m")...)
	paste("service careful waits for volume data", false)
	awaitRuns(t, m, 4)
	m.Ctl("service", "rm", "careful")

	m.Ctl("zone", "update", "--lost-volume", "empty", "default")
	m.Ctl(countsRuns("hasty", "--constraint", "node.hostname==w")...)
	paste("service hasty got an empty volume data on node w", true)
	awaitRuns(t, w, 5)
	if out, _, _ := m.Try("status"); strings.Contains(out, "got an empty volume") {
		t.Errorf("after the restore, status says:\n%s", out)
	}
}
