package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"warden/test/testcluster"
)

func wantRefusal(t *testing.T, at testcluster.Commander, text string, args ...string) {
	t.Helper()
	if out, stderr, code := at.Try(args...); code == 0 || !strings.Contains(stderr, text) {
		t.Fatalf("wardenctl %q = exit %d, %s%s; want %q", args, code, out, stderr, text)
	}
}

func chainFile(h *testcluster.Host) string { return filepath.Join(h.State, "identity", "node.crt") }

// awaitUnder waits until the rotation has ended, and the hosts have proved a certificate of the
// present issuing CA under the root.
func awaitUnder(t *testing.T, at *testcluster.Host, root string, hosts ...*testcluster.Host) {
	t.Helper()
	for _, h := range hosts {
		testcluster.AwaitOutput(t, at, `(?s)Rotation: +(ended|none).* `+h.Name+` +Ready +current`, "swarm", "ca", "--status")
		if chain, err := os.ReadFile(chainFile(h)); err != nil || root == "" || !strings.HasSuffix(string(chain), root) {
			t.Fatalf("the chain of %s = %s, %v; want it to end with\n%s", h.Name, chain, err, root)
		}
	}
}

// TestThreeRootRotations: under load, while nodes join, leave and restart, no task is replaced and
// no worker with tasks is ever down.
func TestThreeRootRotations(t *testing.T) {
	t.Parallel()
	c := newSix(t)
	// w3 is in another zone, and has no tasks
	m, restarts, visitor := c.m[0], c.w[2], c.Host("visitor")
	m.CtlIn(canary, "secret", "create", "s", "-")
	mark := fmt.Sprintf("roots-%d", os.Getpid())
	m.Ctl("service", "create", "--name", "app", "--replicas", "4", "--secret", "s", "host", "sh", "-c", "while :; do sleep 1000; done", mark)
	tasks, pids := testcluster.AwaitRunning(t, m, "app", 4), awaitPids(t, mark, 4)
	stop := sync.OnceValue(load(c, m))
	defer stop()
	for round := range 3 {
		old, token := m.Ctl("swarm", "ca"), m.Token("worker")
		restarts.Kill() // the rotation waits for it
		root := c.m[round].Ctl("swarm", "ca", "--rotate", "-d")
		visitor.Join(token, c.m[:]...)
		if both := m.Ctl("swarm", "ca"); both != root+old {
			t.Errorf("swarm ca during a rotation = %s, want the new root and the old one", both)
		}
		testcluster.AwaitOutput(t, m, `(?s)under way.* w3 +\w+ +old root`, "swarm", "ca", "--status")
		restarts.Start()
		awaitUnder(t, m, root, slices.Concat(c.m[:], c.w[:], []*testcluster.Host{visitor})...)
		visitor.Ctl("swarm", "leave")
		m.Ctl("node", "rm", "--force", visitor.Name)
		wantRefusal(t, visitor, "the root CA that the token names was replaced", "swarm", "join", "--token", token, m.Address)
	}
	if stop() == 0 {
		t.Error("no write has succeeded")
	}
	after := testcluster.AwaitRunning(t, m, "app", 4) // a node that is down loses its tasks
	slices.Sort(tasks)
	slices.Sort(after)
	if !slices.Equal(tasks, after) || !slices.Equal(pids, taskPid(mark)) {
		t.Errorf("the tasks were %v, and are %v; processes %v and %v", tasks, after, pids, taskPid(mark))
	}
}

// TestRotationDeadline: rotations end without nodes that are down. A manager comes back by itself,
// a worker with an approval or a token, unless it was expelled.
func TestRotationDeadline(t *testing.T) {
	t.Parallel()
	c := newSix(t)
	m, approved, expelled, withToken := c.m[0], c.w[0], c.w[1], c.w[2]
	id := withToken.ID()
	for _, h := range []*testcluster.Host{c.m[2], approved, expelled, withToken} {
		h.Stop()
	}
	var root string
	for range 2 {
		root = m.Ctl("swarm", "ca", "--rotate", "-d", "--deadline", "1s")
		awaitUnder(t, m, root, c.m[:2]...)
	}
	testcluster.AwaitOutput(t, m, `w1 +Down +missed the rotation`, "swarm", "ca", "--status")
	testcluster.AwaitOutput(t, m, "manager m3 has missed the root rotation", "status")
	c.m[2].Start()
	for _, h := range []*testcluster.Host{approved, withToken} {
		h.Start()
		testcluster.AwaitOutput(t, m, h.Name+` +Waiting +needs approval`, "swarm", "ca", "--status")
	}
	m.Ctl("node", "approve", approved.Name)
	wantRefusal(t, withToken, "is a worker in zone pci", "swarm", "join", "--token", m.Token("worker"), m.Address)
	wantRefusal(t, withToken, "is a worker in zone pci", "swarm", "join", "--token", m.Token("--zone", "pci", "manager"), m.Address)
	withToken.Join(m.Token("--zone", "pci", "worker"), m)
	awaitUnder(t, m, root, c.m[2], approved, withToken)
	if now := withToken.ID(); now != id {
		t.Errorf("the node has ID %s, and had %s", now, id)
	}

	root = m.Ctl("swarm", "ca", "--rotate", "-d", "--deadline", "1s", "--on-deadline", "expel")
	awaitUnder(t, m, root, append(c.m[:], approved, withToken)...)
	expelled.Start()
	testcluster.AwaitOutput(t, expelled, "evicted", "status")
}

// TestRotationInterrupted: a second rotation takes the place of the first, and all managers are
// killed while they get their certificates.
func TestRotationInterrupted(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	m, w := c.m[0], c.Host("w1")
	w.Join(m.Token("worker"), m)
	c.awaitReady(t, m, 4)
	w.Stop()
	m.Ctl("swarm", "ca", "--rotate", "-d")
	root := m.Ctl("swarm", "ca", "--rotate", "-d", "--deadline", "1s", "--on-deadline", "wait")
	for _, h := range c.m {
		h.Kill()
	}
	for _, h := range c.m {
		h.Start()
	}
	testcluster.AwaitOutput(t, m, `(?s)under way.* w1 +Down +old root`, "swarm", "ca", "--status")

	w.Start()
	awaitUnder(t, m, root, append(c.m[:], w)...)
	if all := m.Ctl("swarm", "ca"); all != root {
		t.Errorf("swarm ca = %s, want the last root alone", all)
	}
}

// TestRotationNamesTheError: the operator sees why a node does not follow.
func TestRotationNamesTheError(t *testing.T) {
	t.Parallel()
	_, m, w := newPair(t)
	key := filepath.Join(w.State, "identity", "node.key")
	if err := errors.Join(os.Remove(key), os.Mkdir(key, 0o700)); err != nil {
		t.Fatal(err)
	}
	root := m.Ctl("swarm", "ca", "--rotate", "-d")
	testcluster.AwaitOutput(t, m, `w1 +Ready +issued, not proved +installing a leaf.*node.key`, "swarm", "ca", "--status")
	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	awaitUnder(t, m, root, m, w)
}
