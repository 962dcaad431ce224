package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// follow starts `service logs -f`. It returns a function that reads the output so far, and a
// channel that is closed when the command has ended.
func follow(t *testing.T, at *testcluster.Host, service string) (output func() string, ended <-chan struct{}) {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "followed"))
	succeed(t, err)
	defer file.Close()
	cmd := exec.CommandContext(t.Context(), filepath.Join(testcluster.Bin(t), "wardenctl"), "--host", "unix://"+at.Sock, "service", "logs", "-f", service)
	cmd.Stdout = file
	succeed(t, cmd.Start())
	done := make(chan struct{})
	go func() { _ = cmd.Wait(); close(done) }() // ends with the service, or with the test
	t.Cleanup(func() { <-done })
	return func() string {
		b, err := os.ReadFile(file.Name())
		succeed(t, err)
		return string(b)
	}, done
}

// TestLogs follows a service from before its first task to its end: over a task that starts later,
// and a node that dies, which is told.
func TestLogs(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m, w := c.Host("m1"), c.Host("w1")
	m.Ctl("swarm", "init", "--availability", "active")
	m.Ctl("service", "create", "--name", "chat", "--constraint", "node.labels.ready==yes", "--container-label", "tier=web", "host", "sh", "-c", "while :; do echo said; sleep 0.2; done")
	followed, ended := follow(t, m, "chat")
	m.Ctl("node", "update", "--label-add", "ready=yes", "m1")
	testcluster.AwaitRunning(t, m, "chat", 1)
	w.Join(m.Token("worker"), m)
	m.Ctl("node", "update", "--label-add", "ready=yes", "w1")
	testcluster.Await(t, time.Minute, func() error { // or both tasks go to m1
		if out := m.Ctl("node", "ls", "--format", "{{.Hostname}} {{.Status}}"); !strings.Contains(out, "w1 Ready") {
			return fmt.Errorf("nodes: %s", out)
		}
		return nil
	})
	m.Ctl("service", "scale", "chat=2")
	testcluster.AwaitRunning(t, m, "chat", 2)
	on := func(host string) int {
		out, _, _ := m.Try("service", "logs", "--since", "1h", "chat")
		return strings.Count(out, "@"+host+" ")
	}
	testcluster.Await(t, time.Minute, func() error {
		if here, there := on("m1"), on("w1"); here < 3 || there < 3 {
			return fmt.Errorf("%d lines from m1 and %d from w1", here, there)
		}
		return nil
	})
	if out := m.Ctl("service", "logs", "-n", "1", "--details", "-t", "chat"); strings.Count(out, "Z tier=web said\n") != 2 {
		t.Errorf("the last line of each task, with details: %q", out)
	}
	// The subscriber asks for the log of a starting task only once a second.
	testcluster.Await(t, time.Minute, func() error {
		for _, host := range []string{"m1", "w1"} {
			if got := followed(); !strings.Contains(got, "@"+host+"    | said\n") {
				return fmt.Errorf("what was followed has no lines of %s: %.500q", host, got)
			}
		}
		return nil
	})
	w.Kill()
	testcluster.Await(t, time.Minute, func() error {
		out, errs, code := m.Try("service", "logs", "-n", "1", "chat")
		if code != 0 || !strings.Contains(out, "@m1 ") || !strings.Contains(errs, "warning: node w1 has been unreachable since ") {
			return fmt.Errorf("logs = exit %d, %q, %q, want the lines of m1 and a warning about w1", code, out, errs)
		}
		return nil
	})
	m.Ctl("service", "rm", "chat")
	w.Start() // what is followed there ends with it
	select {
	case <-ended:
	case <-time.After(90 * time.Second):
		t.Error("service logs -f outlives its service")
	}

	const write = `i=0; while [ $i -lt 3000 ]; do i=$((i+1)); printf '%016d' $i; done; printf '\n\377\000\n\nend'`
	m.Ctl("service", "create", "--detach=false", "--name", "file", "--restart-condition", "on-failure", "host", "sh", "-c", write)
	want := ""
	for i := range 3000 {
		want += fmt.Sprintf("%016d", i+1)
	}
	if got := m.Ctl("service", "logs", "--raw", "file"); got != want+"\n\xff\x00\n\nend" {
		t.Errorf("logs --raw = %d bytes, %.50q…, want what was written", len(got), got)
	}
}

// TestLogsOutliveManager follows a log while its manager is killed and the next one is stopped.
func TestLogsOutliveManager(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	w := c.Host("w1")
	c.m[0].Ctl("zone", "create", "prod")
	w.Join(c.m[0].Token("worker", "--zone", "prod"), c.m[0])
	alice := c.m[0].Invite("alice", "--role", "deployer", "--zone", "prod")
	alice.Ctl("service", "create", "--no-resolve-image", "--name", "count", "host", "sh", "-c",
		"i=1; while :; do seq $i $((i+2)); i=$((i+3)); sleep 0.2; done")
	testcluster.AwaitRunning(t, alice, "count", 1)
	logs := alice.Start("service", "logs", "-f", "--raw", "count")
	seen := 0
	goesOn := func() {
		t.Helper()
		before := seen
		testcluster.Until(t, "more lines", func() bool {
			seen = 0
			for line := range strings.Lines(logs.Output()) {
				if n, err := strconv.Atoi(strings.TrimSpace(line)); err == nil {
					if seen++; n != seen {
						t.Fatalf("line %d = %d:\n%s", seen, n, logs.Output())
					}
				}
			}
			return seen > before+30
		})
	}
	goesOn()
	for i, end := range []func(*testcluster.Host){(*testcluster.Host).Kill, (*testcluster.Host).Stop} {
		// A context remembers its last manager.
		name := alice.Line("whoami", "--format", "{{.Manager}}")
		m := c.m[name[1]-'1']
		end(m)
		goesOn()
		if got := strings.Count(logs.Output(), "were interrupted"); got <= i {
			t.Fatalf("%d warnings after the end of %s:\n%s", got, name, logs.Output())
		}
		m.Start()
		testcluster.AwaitCount(t, m, "Reachable", 2, "node", "ls")
	}
	logs.Interrupt()
	if code := logs.Wait(); code != 0 {
		t.Errorf("service logs -f = exit %d, %s", code, logs.Output())
	}

	// Lines that were written together have the same time, so --until may include lines after line
	// 6.
	all := strings.Split(alice.Ctl("service", "logs", "--raw", "-t", "count"), "\n")
	until, _, _ := strings.Cut(all[5], " ")
	n := 6
	for strings.HasPrefix(all[n], until+" ") {
		n++
	}
	want := fmt.Sprintf("%d\n%d\n%d\n%d\n", n-3, n-2, n-1, n)
	if got := alice.Ctl("service", "logs", "--raw", "--until", until, "--tail", "4", "count"); got != want {
		t.Errorf("service logs --until --tail 4 = %q, want %q", got, want)
	}
}
