package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestLogs follows a service from before its first task to its end: over a task that starts later, and a node that dies, which is told.
func TestLogs(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m, w := c.Host("m1"), c.Host("w1")
	m.Ctl("swarm", "init", "--availability", "active")
	m.Ctl("service", "create", "--name", "chat", "--constraint", "node.labels.ready==yes", "--container-label", "tier=web", "host", "sh", "-c", "while :; do echo said; sleep 0.2; done")
	followed := make(chan string, 1)
	go func() { followed <- first(m.Try("service", "logs", "-f", "chat")) }() // ends with the service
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
	got := <-followed
	for _, host := range []string{"m1", "w1"} {
		if !strings.Contains(got, "@"+host+"    | said\n") {
			t.Errorf("what was followed has no lines of %s: %.500q", host, got)
		}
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
