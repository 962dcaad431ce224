package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// holds returns the secrets of the programs on a host whose command line has the mark, as root
// there can read them.
func holds(h *bed.Host, mark string) (secrets []string) {
	found, _ := filepath.Glob(filepath.Join(h.Root(), "proc/[0-9]*/cmdline"))
	for _, path := range found {
		if b, err := os.ReadFile(path); err != nil || !strings.Contains(string(b), mark) || strings.HasPrefix(string(b), "warden\x00") {
			continue
		}
		b, _ := os.ReadFile(filepath.Join(filepath.Dir(path), "root/run/secrets/s"))
		secrets = append(secrets, string(b))
	}
	return secrets
}

func awaitHolds(t *testing.T, mark string, want []string, hosts ...*bed.Host) {
	t.Helper()
	testcluster.Await(t, 2*limit, func() error {
		for _, h := range hosts {
			if got := holds(h, mark); !slices.Equal(got, want) {
				return fmt.Errorf("%s has programs with the secrets %q, want %q", h.Name, got, want)
			}
		}
		return nil
	})
}

// secretFile returns a file with the canary.
func secretFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "s")
	if err := os.WriteFile(path, []byte(canary), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestOfflineLimit: a node that is cut off for longer than its zone allows has neither tasks nor
// secrets any more, also after a restart of its daemon, and not before that time. When it is back,
// it works again.
func TestOfflineLimit(t *testing.T) {
	t.Parallel()
	const offline = 20 * time.Second
	b := bed.New(t)
	m, w := b.Cluster(1, 2)
	mark := "offline-" + filepath.Base(b.Dir)
	m[0].Ctl("zone", "update", "--offline-limit", offline.String(), "default")
	m[0].Ctl("secret", "create", "s", secretFile(t))
	m[0].Ctl("service", "create", "--detach=false", "--name", "app", "--mode", "global", "--secret", "s", "host", "sh", "-c", "while :; do sleep 1000; done", mark)
	awaitHolds(t, mark, []string{canary}, w...)

	start := time.Now()
	b.Isolate(w[0])
	w[0].Skew(time.Hour) // which counts for nothing
	awaitHolds(t, mark, nil, w[0])
	if took := time.Since(start); took < offline-5*time.Second { // it was heard some 3 s before
		t.Errorf("the task ended %s after its node was cut off, want %s", took, offline)
	}
	w[0].Skew(0)
	log, err := os.ReadFile(w[0].Log)
	if n := strings.Count(string(log), "reached the offline limit"); err != nil || n != 1 {
		t.Errorf("the log says %d times that the limit was reached, want once: %v", n, err)
	}
	if got := holds(w[1], mark); !slices.Equal(got, []string{canary}) {
		t.Errorf("on a node with a session run programs with the secrets %q", got)
	}
	w[0].Kill()
	w[0].Start()
	if got := holds(w[0], mark); got != nil {
		t.Errorf("after a restart of its daemon, the node has programs with the secrets %q", got)
	}

	b.Heal()
	b.AwaitReady(m[0], 3)
	awaitHolds(t, mark, []string{canary}, w...)
	testcluster.AwaitRunning(t, m[0], "app", 2)
}

// TestOfflineLimitOfAllNodes: if the only manager is down and then locked for longer than the
// limit, all tasks end, its own too. When it is unlocked, the service gets its tasks again and says
// why they had ended.
func TestOfflineLimitOfAllNodes(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	m, w := b.Cluster(1, 1)
	hosts := append(m, w...)
	mark := "offline-" + filepath.Base(b.Dir)
	m[0].Ctl("node", "update", "--availability", "active", m[0].Name)
	m[0].Ctl("zone", "update", "--offline-limit", "10s", "default")
	m[0].Ctl("secret", "create", "s", secretFile(t))
	m[0].Ctl("service", "create", "--detach=false", "--name", "app", "--replicas", "2", "--replicas-max-per-node", "1", "--restart-max-attempts", "1", "--secret", "s",
		"host", "sh", "-c", "while :; do sleep 1000; done", mark)
	awaitHolds(t, mark, []string{canary}, hosts...)
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte(unlockKeyText.FindString(m[0].Ctl("swarm", "update", "--autolock=true"))), 0o600); err != nil {
		t.Fatal(err)
	}

	m[0].Kill()
	m[0].Start()
	awaitHolds(t, mark, nil, hosts...)
	m[0].Ctl("swarm", "unlock", "--key-file", key)
	awaitHolds(t, mark, []string{canary}, hosts...)
	testcluster.AwaitRunning(t, m[0], "app", 2)
	testcluster.Await(t, limit, func() error {
		out := m[0].Ctl("service", "ps", "--no-trunc", "app")
		if strings.Count(out, "no contact with a manager for longer than 10s") != 2 {
			return errors.New(out)
		}
		return nil
	})
}
