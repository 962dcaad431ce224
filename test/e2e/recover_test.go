package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/test/ptytest"
	"warden/test/testcluster"
)

// recoverer runs `warden recover` on the state of a host.
func recoverer(t *testing.T, h *testcluster.Host, stdin string, args ...string) (out string, code int) {
	t.Helper()
	cmd := exec.Command(filepath.Join(testcluster.Bin(t), "warden"), append([]string{"recover", "--state-dir", h.State}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)
	b, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		t.Fatal(err)
	}
	return string(b), cmd.ProcessState.ExitCode()
}

// recovererTyped is recoverer at a terminal, where the key is typed.
func recovererTyped(t *testing.T, h *testcluster.Host, key string, args ...string) (out string, code int) {
	t.Helper()
	user, program := ptytest.Open(t)
	cmd := exec.Command(filepath.Join(testcluster.Bin(t), "warden"), append([]string{"recover", "--state-dir", h.State}, args...)...)
	cmd.Stdin = program
	said, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	var stdout, stderr strings.Builder
	cmd.Stdout = &stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for b, typed := make([]byte, 1), false; ; {
		if _, err := said.Read(b); err != nil {
			break
		}
		stderr.Write(b)
		if !typed && strings.HasSuffix(stderr.String(), "Unlock key: ") {
			typed = true
			if _, err := user.WriteString(key + "\r"); err != nil {
				t.Fatal(err)
			}
		}
	}
	_ = cmd.Wait() // the exit code says it
	return stdout.String() + stderr.String(), cmd.ProcessState.ExitCode()
}

// TestRecover loses two of three locked managers, goes on with the third, and has the two come back
// with a majority of their own: no node that has spoken to the recovered cluster follows them,
// whatever term they have reached.
func TestRecover(t *testing.T) {
	t.Parallel()
	c := newThree(t, "--autolock")
	m, key := c.m, c.unlockKey
	w, away := c.Host("w1"), c.Host("away")
	worker := m[0].Token("worker")
	away.Join(worker, m[0])
	c.awaitReady(t, m[0], 4)
	away.Kill()
	w.Join(worker, m[0])
	m[0].CtlIn(canary, "secret", "create", "kept", "-")
	m[0].Ctl("service", "create", "--name", "app", "--secret", "kept", "--constraint", "node.hostname==w1",
		"host", "sh", "-c", "test -s /run/secrets/kept && exec sleep 1000")
	testcluster.AwaitRunning(t, m[0], "app", 1)
	task := m[0].Line("service", "ps", "app", "--filter", "desired-state=running", "-q")

	if out, code := recoverer(t, m[0], key); code != 3 || !strings.Contains(out, "another daemon runs") {
		t.Errorf("recover beside the daemon = exit %d, %s", code, out)
	}
	m[0].Stop()
	if out, code := recoverer(t, m[0], key); code != 3 || !strings.Contains(out, "other managers are up") {
		t.Errorf("recover while the others serve = exit %d, %s", code, out)
	}
	m[1].Kill()
	m[2].Kill()
	m[0].Start()
	m[0].CtlIn(key, "swarm", "unlock")
	testcluster.Await(t, 30*time.Second, func() error {
		out, stderr, _ := m[0].Try("status")
		if !strings.Contains(out, "warden recover") {
			return fmt.Errorf("status without a majority does not name the way out:\n%s%s", out, stderr)
		}
		return nil
	})
	if _, stderr, code := m[0].Try("zone", "create", "z"); code == 0 || !strings.Contains(stderr, "warden recover") {
		t.Errorf("a change without a majority = exit %d, %s", code, stderr)
	}
	m[0].Stop()

	if out, code := recoverer(t, m[0], "WDNKEY-1-0"); code == 0 {
		t.Errorf("recover with a wrong key succeeded: %s", out)
	}
	if out, code := recovererTyped(t, m[0], key, "--dry-run"); code != 0 || !strings.Contains(out, "Nothing was changed") ||
		!strings.Contains(out, "m2") || !strings.Contains(out, "needs the unlock key whose ID is ") {
		t.Errorf("recover --dry-run = exit %d, %s", code, out)
	}
	out, code := recoverer(t, m[0], key)
	if code != 0 {
		t.Fatalf("recover = exit %d, %s", code, out)
	}
	for _, want := range []string{"index", "ago", "m2", "m3", "w1", "Keep them off"} {
		if !strings.Contains(out, want) {
			t.Errorf("recover does not speak of %q:\n%s", want, out)
		}
	}
	if out, code := recoverer(t, m[0], key); code == 0 || !strings.Contains(out, "already the only manager") {
		t.Errorf("recover once more = exit %d, %s", code, out)
	}

	m[0].Start()
	m[0].CtlIn(key, "swarm", "unlock")
	testcluster.Await(t, 30*time.Second, func() error {
		if out, stderr, _ := m[0].Try("status"); !strings.Contains(out, "have reconnected or are removed: away") {
			return fmt.Errorf("status does not name the node that is away:\n%s%s", out, stderr)
		}
		return nil
	})
	away.Start()
	c.awaitReady(t, m[0], 3)
	testcluster.AwaitRunning(t, m[0], "app", 1)
	if now := m[0].Line("service", "ps", "app", "--filter", "desired-state=running", "-q"); now != task {
		t.Errorf("the task was replaced: %s, it was %s", now, task)
	}
	// keys that the old managers had are replaced once all nodes are back
	testcluster.Await(t, time.Minute, func() error {
		if out, stderr, _ := m[0].Try("status", "--format", "{{.Notes}}{{.Unwell}}"); strings.Contains(out, "recovered") {
			return fmt.Errorf("status = %s%s", out, stderr)
		}
		return nil
	})

	// The old managers come back, with the old key, and elect one of their own.
	for _, old := range m[1:] {
		old.Start()
		old.CtlIn(key, "swarm", "unlock")
	}
	testcluster.Await(t, 60*time.Second, func() error {
		_, stderr, code := m[1].Try("zone", "create", "old")
		if code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	self := m[0].ID()
	m[0].Stop()
	w.Stop()
	before, err := os.ReadFile(w.LogPath)
	if err != nil {
		t.Fatal(err)
	}
	w.Start() // with nobody but the old managers there
	testcluster.Await(t, 30*time.Second, func() error {
		if log, err := os.ReadFile(w.LogPath); err != nil || !strings.Contains(string(log[len(before):]), "dialling "+m[0].Address) {
			return errors.New("the worker has not dialled yet")
		}
		return nil
	})
	if out, _, _ := w.Try("status", "--format", "{{.SessionManager}}"); strings.TrimSpace(out) != "" {
		t.Errorf("the worker follows manager %s of before", out)
	}
	m[0].Start()
	m[0].CtlIn(key, "swarm", "unlock")
	testcluster.Await(t, 60*time.Second, func() error {
		if out, stderr, _ := w.Try("status", "--format", "{{.SessionManager}}"); strings.TrimSpace(out) != self {
			return fmt.Errorf("the worker's manager is %q, want %s: %s", out, self, stderr)
		}
		return nil
	})
	if out := m[0].Ctl("zone", "ls", "--format", "{{.Name}}"); strings.Contains(out, "old") {
		t.Errorf("a change of the old managers got in: %s", out)
	}
	// One of them begins anew.
	m[1].Ctl("swarm", "leave", "--force")
	m[1].Join(m[0].Token("manager"), m[0])
	c.awaitVoters(t, m[0], 2)
}
