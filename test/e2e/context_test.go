package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"warden"
	"warden/remote"
	"warden/test/testcluster"
)

// TestContexts follows operators from their login to their removal.
func TestContexts(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	m, w := c.m[2], c.Host("w1")
	m.Ctl("zone", "create", "prod")
	w.Join(m.Token("worker", "--zone", "prod"), m)

	// The first login fails after it has used the invitation, and can be repeated. The invitation
	// arrives with a line break.
	alice, invitation := c.Machine("alice"), m.Line("operator", "invite", "-q", "alice", "--role", "deployer", "--zone", "prod")
	if err := os.MkdirAll(filepath.Join(alice.Config, "contexts", "taken.json"), 0o700); err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, alice, "[exists]", "login", "--name", "taken", "--invitation", invitation, c.m[0].Address)
	alice.CtlIn(invitation[:60]+"\r\n"+invitation[60:]+"\r\n", "login", "--invitation-file", "-", testcluster.Address(2377), c.m[0].Address)
	alice.Ctl("login", "--invitation", invitation[:60], invitation[60:], c.m[0].Address)
	wantRefusal(t, c.Machine("other"), "[used-up]", "login", "--invitation", invitation, c.m[0].Address)
	if got := alice.Line("whoami", "--format", "{{.Name}} {{.Grants}} {{.Context}}"); got != "alice deployer:prod alice" {
		t.Errorf("whoami = %q", got)
	}
	alice.CtlIn(canary, "secret", "create", "s", "-")
	alice.Ctl("service", "create", "--no-resolve-image", "--name", "web", "--secret", "s", "host", "sh", "-c", "echo hello; exec sleep 1000")
	testcluster.AwaitRunning(t, alice, "web", 1)
	wantRefusal(t, alice, "name a node", "volume", "create", "data")
	wantRefusal(t, alice, "name a node", "node", "ps")
	const version = "{{.Server.Version}} {{.Server.Release}}"
	if got := alice.Line("version", "--format", version); got != m.Line("version", "--format", version) {
		t.Errorf("the server's version in a context = %q", got)
	}

	if got := m.Invite("mia", "--role", "maintainer", "--zone", "prod").Ctl("swarm", "join-token", "worker"); !strings.Contains(got, ", zone prod.") {
		t.Error("a maintainer's join-token does not name the zone prod")
	}

	// CI gets a file that nothing ever updates.
	exported := filepath.Join(c.Dir, "ci.json")
	m.Ctl("operator", "invite", "2w", "--role", "admin", "--static", "1w")
	m.Ctl("operator", "rm", "2w") // The name also reads as a duration.
	m.Invite("ci", "--role", "admin", "--static", "30d").Ctl("context", "export", "ci", exported)
	m.Ctl("operator", "invite", "ci")
	if got, want := m.Ctl("operator", "ls", "--filter", "name=ci", "--format", "{{.Name}}/{{.Grants}}/{{.Keys}}"), "ci/admin/1 static, 1 invited"; strings.TrimSpace(got) != want {
		t.Errorf("operator ls = %q, want %q", got, want)
	}
	expires, err := time.Parse(time.RFC3339Nano, strings.TrimSpace(m.Ctl("operator", "inspect", "--format", "{{range .Keys}}{{.ExpiresAt}}{{end}}", "ci")))
	if days := time.Until(expires).Round(24*time.Hour) / (24 * time.Hour); err != nil || days != 30 {
		t.Errorf("the static key lives for %d days (%v), want 30", days, err)
	}
	ci := c.Machine("runner", "WARDEN_CONTEXT="+exported)
	wantRefusal(t, alice, "a copy would stop working", "context", "export", "alice", "-")

	// Both contexts miss two rotations of the root, and so two keys of each manager.
	for range 2 {
		awaitUnder(t, m, m.Ctl("swarm", "ca", "--rotate", "-d"), c.m[0], c.m[1], c.m[2], w)
	}
	// Alice's list counts as fresh, so she accepts only successors of the keys that she has pinned.
	read := func() *remote.Context {
		stored, err := remote.Folder(alice.Config).Read("alice")
		if err != nil {
			t.Fatal(err)
		}
		return stored
	}
	saveWithCRLF := func(stored *remote.Context) {
		data, _ := remote.Format(stored)
		if err := os.WriteFile(filepath.Join(alice.Config, "contexts", "alice.json"), bytes.ReplaceAll(data, []byte("\n"), []byte("\r\n")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	pinned := read()
	pinned.Listed = time.Now()
	saveWithCRLF(pinned)
	alice.Ctl("service", "ls")
	ci.Ctl("node", "inspect", "self")
	ci.Ctl("context", "import", "kept", exported)
	ci.Ctl("--context", "kept", "whoami")

	// The manager that has answered so far hangs, and then dies.
	c.m[0].Signal(syscall.SIGSTOP)
	testcluster.AwaitOutput(t, alice, `^m[23]`, "whoami", "--format", "{{.Manager}}")
	c.m[0].Kill()
	testcluster.AwaitSuccess(t, ci, "node", "update", "--label-add", "a=b", "w1")

	// A day has passed, and an editor has saved the file with CRLF. Commands at once renew the key.
	logs := alice.Start("service", "logs", "-f", "web")
	testcluster.Await(t, time.Minute, func() error { return hasPrinted(logs, "hello") })
	old := read()
	old.Renewed = old.Renewed.Add(-warden.OperatorKeyRenew)
	saveWithCRLF(old)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 3 {
				if _, stderr, code := alice.Try("service", "ls"); code != 0 {
					t.Errorf("service ls beside a renewal = exit %d, %s", code, stderr)
				}
			}
		})
	}
	all.Wait()
	if now := read(); bytes.Equal(now.Key, old.Key) {
		t.Errorf("the key was not replaced; the last failure was at %v", now.Failed)
	}
	for _, at := range c.m[1:] {
		if out, _, _ := at.Try("status"); strings.Contains(out, "alice") {
			t.Errorf("the renewal has raised an alarm:\n%s", out)
		}
	}

	// The removal ends her streams, of which one is older than her key.
	events := alice.Start("events")
	n := 0
	testcluster.Await(t, time.Minute, func() error {
		n++
		alice.Ctl("network", "create", fmt.Sprint("n", n))
		return hasPrinted(events, "create")
	})
	ci.Ctl("operator", "rm", "alice")
	for _, stream := range []*testcluster.Running{logs, events} {
		if code := stream.Wait(); code != 3 || hasPrinted(stream, "[denied]") != nil {
			t.Errorf("a stream of the removed operator = exit %d, %s", code, stream.Output())
		}
	}
	wantRefusal(t, alice, "[denied]", "whoami")

	// The manager of the login is removed, which replaces the issuing CA.
	testcluster.AwaitSuccess(t, ci, "node", "rm", "--force", "m1")
	testcluster.Await(t, time.Minute, func() error {
		ci.Try("--context", "kept", "whoami")
		kept, err := remote.Folder(ci.Config).Read("kept")
		if err == nil && (len(kept.Managers.Managers) != 2 || len(kept.Managers.DistrustedIssuers) == 0) {
			err = fmt.Errorf("the context lists %d managers, want two and a distrusted issuer", len(kept.Managers.Managers))
		}
		return err
	})
	testcluster.AwaitSuccess(t, ci, "--context", "kept", "node", "ls")
	testcluster.AwaitSuccess(t, ci, "node", "ls")
}

func hasPrinted(r *testcluster.Running, text string) error {
	if out := r.Output(); !strings.Contains(out, text) {
		return fmt.Errorf("the command has printed %q, want %q", out, text)
	}
	return nil
}

// A context returns to the manager that has answered last, and a manager cannot remove itself.
func TestAContextRemovesTheManagerThatItUses(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	ada := c.m[0].Invite("ada", "--role", "admin")
	used := ada.Line("whoami", "--format", "{{.Manager}}")
	testcluster.AwaitSuccess(t, ada, "node", "rm", "--force", used)
	if left := ada.Ctl("node", "ls", "--format", "{{.Hostname}}"); strings.Contains(left, used) {
		t.Errorf("node ls after the removal of %s = %q", used, left)
	}
}
