package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden/test/testcluster"
)

// Tasks leave a drained node and a node that is down, and stay in their zone although another zone
// has an idle node. A task with a volume waits for the node that has its data. A failing task is
// replaced after a growing delay.
func TestTasksMove(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := &six{Cluster: testcluster.New(t)}
	m := c.Host("m1")
	m.Ctl("swarm", "init")
	token := m.Token("worker")
	var w []*testcluster.Host
	for i := range 3 {
		h := c.Host(fmt.Sprintf("w%d", i+1))
		h.Join(token, m)
		w = append(w, h)
	}
	m.Ctl("zone", "create", "other")
	c.Host("idle").Join(m.Token("--zone", "other", "worker"), m)
	c.awaitReady(t, m, 5)
	m.CtlIn(canary, "secret", "create", "s", "-")
	mark := fmt.Sprintf("moves-%d", os.Getpid())
	m.Ctl("service", "create", "--name", "app", "--replicas", "3", "--secret", "s", "host", "sh", "-c", "while :; do sleep 1000; done", mark)
	nodes := testcluster.AwaitRunning(t, m, "app", 3)
	slices.Sort(nodes)
	if fmt.Sprint(nodes) != "[w1 w2 w3]" {
		t.Errorf("three tasks run on %v, want them spread over three nodes", nodes)
	}

	m.Ctl("volume", "create", "--node", "w1", "data")
	m.Ctl("service", "create", "--name", "db", "--mount", "source=data,target=/data", "host", "sh", "-c", "echo line >>/data/file; wc -l </data/file; exec sleep 1000")
	testcluster.AwaitRunning(t, m, "db", 1)
	// The task must have written its line before the drain stops it.
	testcluster.AwaitOutput(t, m, `\| 1\n`, "service", "logs", "db")

	m.Ctl("node", "update", "--availability", "drain", "w1")
	testcluster.Await(t, 40*time.Second, func() error {
		if nodes := testcluster.AwaitRunning(t, m, "app", 3); slices.Contains(nodes, "w1") {
			return fmt.Errorf("tasks on %v", nodes)
		}
		return nil
	})

	testcluster.Await(t, 40*time.Second, func() error {
		if out := m.Ctl("service", "ps", "db", "--no-trunc", "--filter", "desired-state=running"); !strings.Contains(out, `volume "data" is on node w1; 1 node paused or drained`) {
			return errors.New(out)
		}
		return nil
	})

	// The daemon of w2 hangs: its tasks keep running, but it reports nothing. They are replaced,
	// and end when the daemon is back.
	w[1].Signal(syscall.SIGSTOP)
	testcluster.Await(t, 60*time.Second, func() error {
		if nodes := testcluster.AwaitRunning(t, m, "app", 3); slices.Contains(nodes, "w2") {
			return fmt.Errorf("tasks on %v", nodes)
		}
		return nil
	})
	if out := m.Ctl("node", "ps", "--format", "{{.Name}}", "idle"); strings.TrimSpace(out) != "" {
		t.Fatalf("node ps idle = %q, want no task in the other zone", out)
	}
	w[1].Signal(syscall.SIGCONT)
	c.awaitReady(t, m, 5)
	testcluster.Await(t, 40*time.Second, func() error {
		n := 0
		for _, pid := range taskPid(mark) {
			if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); err == nil && strings.TrimSpace(string(b)) == "sh" {
				n++
			}
		}
		if n != 3 {
			return fmt.Errorf("%d programs of the service run on this machine, want 3", n)
		}
		return nil
	})

	m.Ctl("node", "update", "--availability", "active", "w1")
	if nodes := testcluster.AwaitRunning(t, m, "db", 1); nodes[0] != "w1" {
		t.Errorf("the task with data on w1 came back on %v", nodes)
	}
	if _, stderr, code := m.Try("volume", "rm", "data"); code != 3 || !strings.Contains(stderr, "service db uses it") {
		t.Errorf("removing a volume that is used = exit %d, %s", code, stderr)
	}
	testcluster.AwaitOutput(t, m, `\| 2`, "service", "logs", "db")
	data := filepath.Join(w[0].State, "tasks", ".volumes", "data")
	if _, err := os.Stat(data); err != nil {
		t.Error(err)
	}
	m.Ctl("service", "rm", "db")
	testcluster.Await(t, 40*time.Second, func() error {
		if _, stderr, code := m.Try("volume", "rm", "data"); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	if _, err := os.Stat(data); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the data of a removed volume is still there: %v", err)
	}

	m.Ctl("service", "scale", "app=1")
	testcluster.AwaitRunning(t, m, "app", 1)
	m.Ctl("service", "rm", "app")
	testcluster.Await(t, 40*time.Second, func() error {
		if pids := taskPid(mark); len(pids) > 0 {
			return fmt.Errorf("processes %v outlive their service", pids)
		}
		return nil
	})
	m.Ctl("secret", "rm", "s")

	wantGrowingDelay(t, m)
}

// wantGrowingDelay lets a task fail three times. The first replacement must wait for a second, and
// the next one twice as long.
func wantGrowingDelay(t *testing.T, m *testcluster.Host) {
	t.Helper()
	m.Ctl("service", "create", "--name", "crash", "--restart-max-attempts", "2", "host", "sh", "-c", "echo started; exit 3")
	testcluster.Await(t, 60*time.Second, func() error {
		out := m.Ctl("service", "ps", "crash", "--format", "{{.CurrentState}} {{.Error}}")
		if strings.Count(out, "Failed") < 3 {
			return errors.New(out)
		}
		return nil
	})
	testcluster.AwaitOutput(t, m, "started", "service", "logs", "crash")

	var tasks []struct {
		Restarts int
		Status   struct{ ExitCode int }
		States   []struct {
			State     string
			Timestamp time.Time
		}
	}
	out := m.Ctl(strings.Fields("task inspect " + m.Ctl("service", "ps", "-q", "crash"))...)
	if err := json.Unmarshal([]byte(out), &tasks); err != nil {
		t.Fatal(err)
	}
	// by the number of earlier failures
	assigned, failed := map[int]time.Time{}, map[int]time.Time{}
	for _, task := range tasks {
		if task.Status.ExitCode != 3 {
			t.Errorf("the exit code of a task = %d, want 3", task.Status.ExitCode)
		}
		for _, s := range task.States {
			switch s.State {
			case "assigned":
				assigned[task.Restarts] = s.Timestamp
			case "failed":
				failed[task.Restarts] = s.Timestamp
			}
		}
	}
	for i, want := range []time.Duration{time.Second, 2 * time.Second} {
		if got := assigned[i+1].Sub(failed[i]); got < want || failed[i].IsZero() {
			t.Errorf("the delay after failure %d = %s, want at least %s:\n%s", i+1, got, want, out)
		}
	}
}

// TestI7SecretsLiveAsLongAsTheTask follows one secret through the death of its task's daemon,
// supervisor and program.
func TestI7SecretsLiveAsLongAsTheTask(t *testing.T) {
	t.Parallel()
	c, m, w := newPair(t)
	m.CtlIn(canary, "secret", "create", "s", "-")
	mark := fmt.Sprintf("lives-%d", os.Getpid())
	m.Ctl("service", "create", "--name", "app", "--restart-condition", "none", "--secret", "s", "host", "sh", "-c", "while :; do sleep 1000; done", mark)
	testcluster.AwaitRunning(t, m, "app", 1)
	awaitPids(t, mark, 1)
	// as root on the host can: through the task's own mount namespace
	secret := func() (string, bool) {
		for _, pid := range taskPid(mark) {
			if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/root/run/secrets/s", pid)); err == nil {
				return string(b), true
			}
		}
		return "", false
	}
	if s, ok := secret(); !ok || s != canary {
		t.Fatalf("the task's secret = %q, %v", s, ok)
	}
	w.Kill()
	if s, ok := secret(); !ok || s != canary {
		t.Fatalf("the task's secret after its daemon was killed = %q, %v", s, ok)
	}
	w.Start()
	c.awaitReady(t, m, 2)
	if s, ok := secret(); !ok || s != canary {
		t.Fatalf("the task's secret after the daemon came back = %q, %v", s, ok)
	}
	t.Run("Refresh", func(t *testing.T) { refreshUnderLoad(t, c, m, w) })
	t.Run("Templates", func(t *testing.T) { templates(t, m, w) })
	for _, pid := range taskPid(mark) {
		syscall.Kill(pid, syscall.SIGKILL)
	}
	testcluster.Await(t, 40*time.Second, func() error {
		out := m.Ctl("service", "ps", "app", "--format", "{{.CurrentState}}")
		if !strings.Contains(out, "Failed") {
			return errors.New(out)
		}
		if _, ok := secret(); ok {
			return errors.New("the secret outlives its task")
		}
		return nil
	})
	// No process of any task holds a mount of secrets any more.
	testcluster.Await(t, 40*time.Second, func() error {
		mounts, _ := filepath.Glob("/proc/[0-9]*/mounts")
		for _, path := range mounts {
			if b, err := os.ReadFile(path); err == nil && strings.Contains(string(b), " /run/secrets ") {
				cmd, _ := os.ReadFile(filepath.Join(filepath.Dir(path), "cmdline"))
				if strings.Contains(string(cmd), c.Dir) || strings.Contains(string(cmd), mark) {
					return fmt.Errorf("%s still has the mount: %q", path, cmd)
				}
			}
		}
		return nil
	})
}

// TestNodeChangesZone moves a node: its certificate follows, and only then do tasks and secrets of
// the new zone come.
func TestNodeChangesZone(t *testing.T) {
	t.Parallel()
	_, m, w := newPair(t)
	m.Ctl("zone", "create", "pci")
	m.CtlIn(canary, "secret", "create", "--zone", "pci", "s", "-")
	m.Ctl("service", "create", "--name", "here", "host", "sleep", "1000")
	m.Ctl("service", "create", "--name", "there", "--zone", "pci", "--secret", "s", "host", "sh", "-c", "test -s /run/secrets/s && exec sleep 1000")
	testcluster.AwaitRunning(t, m, "here", 1)
	if _, stderr, code := m.Try("node", "update", "--zone", "pcl", "w1"); code == 0 || !strings.Contains(stderr, "[not-found]") {
		t.Errorf("moving a node to a zone that nobody declared = exit %d, %s", code, stderr)
	}
	m.Ctl("node", "update", "--zone", "pci", "w1")
	testcluster.AwaitRunning(t, m, "there", 1)
	if zone := w.Line("swarm", "status", "--format", "{{.Zone}}"); zone != "pci" {
		t.Errorf("the node's certificate names zone %q", zone)
	}
	testcluster.AwaitRunning(t, m, "here", 0)
	if _, stderr, code := m.Try("zone", "rm", "pci"); code != 3 || !strings.Contains(stderr, "[in-use]") {
		t.Errorf("removing a zone that is used = exit %d, %s", code, stderr)
	}
}
