package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

const day = 24 * time.Hour

// pass lets so much time pass while these hosts are off, and starts those that are to go on.
func pass(total time.Duration, off []*bed.Host, on ...*bed.Host) {
	for _, h := range on {
		h.Stop()
	}
	for _, h := range append(off, on...) {
		h.Skew(total)
	}
	for _, h := range on {
		h.Start()
	}
}

// A worker whose certificate expired more than 90 days ago gets no work until it is approved, and
// then keeps its identity. A worker that was removed meanwhile stays out.
func TestNodeBackAfterAYear(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	managers, workers := b.Cluster(1, 2)
	m, w, removed := managers[0], workers[0], workers[1]
	m.Ctl("node", "update", "--label-add", "disk=ssd", w.Name)
	if _, stderr, code := m.Try("node", "approve", w.Name); code == 0 || !strings.Contains(stderr, "its certificate is valid until") {
		t.Errorf("approving a node that is there = exit %d, %s", code, stderr)
	}
	id := strings.TrimSpace(m.Ctl("node", "ls", "-q", "--filter", "name="+w.Name))
	w.Stop()
	removed.Stop()
	// the manager renews each time, as it was off for 80 days after the end of its certificate
	for passed := 170 * day; passed < 400*day; passed += 170 * day {
		pass(passed, workers, m)
		testcluster.Await(t, limit, func() error {
			if out, _, _ := m.Try("node", "ls", "--format", "{{.Hostname}} {{.Status}}"); !strings.Contains(out, m.Name+" Ready") {
				return errors.New(out)
			}
			return nil
		})
	}
	m.Ctl("node", "rm", "--force", removed.Name)
	if _, stderr, code := m.Try("node", "approve", w.Name); code == 0 || !strings.Contains(stderr, "it is not connected to any manager") {
		t.Errorf("approving a node that is off = exit %d, %s", code, stderr)
	}

	m.Ctl("service", "create", "--name", "app", "--constraint", "node.labels.disk==ssd", "host", "sleep", "1000")
	w.StartOnly()
	removed.StartOnly()
	command := "wardenctl node approve " + id
	testcluster.Await(t, limit, func() error {
		for _, h := range []*bed.Host{m, w} {
			if out, _, _ := h.Try("status"); !strings.Contains(out, command) {
				return fmt.Errorf("status on %s does not say what to do:\n%s", h.Name, out)
			}
		}
		return nil
	})
	if stdout, stderr, _ := m.Try("node", "ls"); !strings.Contains(stdout, "Waiting") || !strings.Contains(stderr, command) {
		t.Errorf("node ls = %s%s, want the node as waiting, and the command", stdout, stderr)
	}
	if log, err := os.ReadFile(w.Log); err != nil || !strings.Contains(string(log), command) {
		t.Errorf("the node's log does not say what it waits for: %v", err)
	}
	if out := m.Ctl("service", "ps", "--format", "{{.Node}}", "app"); strings.Contains(out, w.Name) {
		t.Errorf("a node that waits has a task: %s", out)
	}
	testcluster.Await(t, limit, func() error {
		if out, _, _ := removed.Try("status"); !strings.Contains(out, "uninitialized") && !strings.Contains(out, "evicted") {
			return fmt.Errorf("the removed node was not told so:\n%s", out)
		}
		return nil
	})

	m.Ctl("node", "approve", w.Name)
	testcluster.AwaitRunning(t, m, "app", 1)
	if now := strings.TrimSpace(m.Ctl("node", "ls", "-q", "--filter", "name="+w.Name)); now != id {
		t.Errorf("the node has ID %s, and had %s", now, id)
	}
	if _, stderr, code := m.Try("node", "approve", w.Name); code == 0 || !strings.Contains(stderr, "its certificate is valid until") {
		t.Errorf("approving it again = exit %d, %s", code, stderr)
	}
}

// After half a year without power, the cluster needs only the managers' unlock key and one command
// for the workers.
func TestClusterBackAfterHalfAYear(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	managers, workers := b.Cluster(3, 2)
	m, all := managers[0], slices.Concat(managers, workers)
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, regexp.MustCompile(`WDNKEY-1-\S+`).Find([]byte(m.Ctl("swarm", "update", "--autolock=true"))), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Ctl("service", "create", "--name", "app", "--replicas", "2", "host", "sleep", "1000")
	testcluster.AwaitRunning(t, m, "app", 2)
	ids := m.Ctl("node", "ls", "-q")
	pass(200*day, nil, all...)
	for _, h := range managers {
		h.Ctl("swarm", "unlock", "--key-file", key)
	}
	testcluster.AwaitOutput(t, m, `(?s)Waiting.*Waiting`, "node", "ls")
	m.Ctl("node", "approve", "--all")
	b.AwaitReady(m, len(all))
	testcluster.AwaitRunning(t, m, "app", 2)
	if now := m.Ctl("node", "ls", "-q"); now != ids {
		t.Errorf("the nodes are\n%sand were\n%s", now, ids)
	}
}
