package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/test/testcluster"
)

// TestAuditLogStaysVerifiable: an auditor verifies the same log on all managers after snapshots, a
// new manager, a deleted segment, a new DEK, a manager's removal and a recovery. A shipper follows
// the log throughout, and its file verifies with the last key.
func TestAuditLogStaysVerifiable(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := &six{Cluster: testcluster.New(t)}
	m1, m2, m3 := c.Host("m1"), c.Host("m2"), c.Host("m3")
	m1.Ctl("swarm", "init")
	m2.Join(m1.Token("manager"), m1)
	c.awaitVoters(t, m1, 2)
	auditor := m2.Invite("auditor", "--role", "auditor")
	shipper := auditor.Start("audit", "export", "--follow")

	// verify waits until the command at a manager's socket has the exit code and the texts. All
	// managers' sockets share the auditor's kept checkpoint.
	verify := func(at *testcluster.Host, exit int, patterns ...string) {
		t.Helper()
		testcluster.Await(t, 2*time.Minute, func() error {
			out, stderr, code := auditor.Try("-H", "unix://"+at.Sock, "audit", "verify")
			for _, pattern := range patterns {
				if code != exit || !regexp.MustCompile(pattern).MatchString(out+stderr) {
					return fmt.Errorf("audit verify = exit %d, want %d and %q:\n%s%s", code, exit, pattern, out, stderr)
				}
			}
			return nil
		})
	}
	const allThree = `m1 +same\n.*m2 +same\n.*m3 +same\n`

	// The third manager gets a snapshot, and has to fetch the records before it.
	secrets := []string{"secret", "rm"}
	for i := range 60 {
		secrets = append(secrets, fmt.Sprint("s", i))
		m1.CtlIn(canary, "secret", "create", fmt.Sprint("s", i), "-")
	}
	m1.Ctl(secrets...)
	for _, m := range []*testcluster.Host{m1, m2} {
		testcluster.Await(t, time.Minute, func() error {
			if found, _ := filepath.Glob(filepath.Join(m.State, "raft", "snapshots", "*")); len(found) == 0 {
				return fmt.Errorf("%s has taken no snapshot", m.Name)
			}
			return nil
		})
	}
	m3.Join(m1.Token("manager"), m1)
	c.awaitVoters(t, m1, 3)
	verify(m3, 0, `Verified records 1 to \d{3}`, allThree)

	m1.Ctl("swarm", "rotate-dek")
	verify(m1, 0, "extends the checkpoint", allThree)

	m2.Kill()
	verify(m1, 1, `m2 +unreachable`)
	segments, err := filepath.Glob(filepath.Join(m2.State, "raft", "audit", "*"))
	if err != nil || len(segments) < 2 {
		t.Fatalf("the segments of m2 = %q, %v, want one for each DEK", segments, err)
	}
	if err := os.Remove(segments[0]); err != nil {
		t.Fatal(err)
	}
	m2.Start()
	verify(m2, 0, "Verified records 1 to", "extends the checkpoint", allThree)

	firstKey := auditor.Line("audit", "key")
	m3.Kill()
	testcluster.AwaitSuccess(t, m1, "node", "rm", "--force", "m3")
	testcluster.AwaitOutput(t, auditor, `\n.+\n`, "audit", "key", "--all")
	verify(m1, 0, "extends the checkpoint", `m1 +same\n.*m2 +same\n$`)

	m2.Kill()
	m1.Stop()
	if out, code := recoverer(t, m1, ""); code != 0 {
		t.Fatalf("recover = exit %d, %s", code, out)
	}
	m1.Start()
	testcluster.AwaitSuccess(t, auditor, "audit", "key")
	if out := auditor.Ctl("audit", "verify"); !strings.Contains(out, "extends the checkpoint") || !strings.Contains(out, "the epoch has changed from 0 to 1") {
		t.Errorf("audit verify after the recovery:\n%s", out)
	}

	m1.Ctl("zone", "create", "the-last-change")
	var shipped string
	testcluster.Await(t, time.Minute, func() error {
		if shipped = shipper.Output(); !strings.Contains(shipped, "the-last-change") || !regexp.MustCompile(`"key":"[^"]+"}\n$`).MatchString(shipped) {
			return fmt.Errorf("the shipper lacks the last change:\n%s", shipped[max(0, len(shipped)-2000):])
		}
		return nil
	})
	shipped = regexp.MustCompile(`(?m)^wardenctl: warning: .*\n`).ReplaceAllString(shipped, "")
	keys := strings.Fields(auditor.Ctl("audit", "key", "--all"))
	if len(keys) != 3 {
		t.Fatalf("audit key --all = %q, want the first key, one for the removal and one for the recovery", keys)
	}
	for _, key := range keys[1:] {
		if !regexp.MustCompile(`(?m)^\{"number".*` + regexp.QuoteMeta(key)).MatchString(shipped) {
			t.Errorf("no record names the key %s", key)
		}
	}
	out := auditor.CtlIn(shipped, "audit", "verify", "-", "--key", keys[2])
	if want := fmt.Sprintf("Verified records 1 to %d of", strings.Count(shipped, `{"number":`)); !strings.Contains(out, want) {
		t.Errorf("audit verify of the shipped lines = %q, want %q: each record once", out, want)
	}
	if _, stderr, code := auditor.TryIn(shipped, "audit", "verify", "-", "--key", firstKey); code != 3 || !strings.Contains(stderr, string(warden.CodeUnauthentic)) {
		t.Errorf("audit verify with the key that m3 knows = exit %d, %s", code, stderr)
	}
}
