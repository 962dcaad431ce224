package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestUpgradeWithAPause upgrades a cluster of each release before the last. Its changes pause until
// the last manager is upgraded, and its workers then wait for their own upgrade.
func TestUpgradeWithAPause(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	released(t, fifthRelease)
	for _, release := range []string{firstRelease, secondRelease, thirdRelease, fourthRelease, fifthRelease} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			c, w := newLocked(t, release)
			stolen := c.HostOf(c.old, "w2")
			stolen.Join(c.m[0].Token("worker"), c.m[0])
			c.well(c.m[0], 5)
			before := c.stored(c.m[0])

			c.upgradeManagers(5)
			c.unchanged(c.m[0], before, "with all managers new")
			c.checkWaiting(w)
			c.unchanged(c.m[1], before, "with an old worker")
			c.evictOld(stolen)

			c.restart(w, "")
			testcluster.AwaitRunning(t, c.m[0], "late", 1)
			c.m[0].Ctl("service", "rm", "late")
			awaitStatus(t, c.m[0])
			c.m[0].CtlIn(testcluster.Canary+"-6", "secret", "rotate", "db", "-")
			c.checkAuditCopies()
		})
	}
}

// upgradeManagers upgrades the managers of an earlier release than the last, one by one. Until the
// end, each upgraded manager answers reads and refuses changes. The cluster has the given number of
// nodes.
func (c *cluster) upgradeManagers(nodes int) {
	c.t.Helper()
	for i, missing := range []string{"m2, m3", "m3"} {
		c.restart(c.m[i], "")
		c.m[i].Tool = ""
		c.well(c.m[i], nodes)
		for _, m := range c.m[:i+1] {
			testcluster.Await(c.t, time.Minute, func() error {
				out, stderr, code := m.Try("zone", "create", "early")
				if code == 0 {
					c.t.Fatalf("beside old managers, %s created a zone: %s", m.Name, out)
				}
				status, _, _ := m.Try("status")
				want := "until these managers are upgraded: " + missing
				if !strings.Contains(stderr, "[unsupported]") || !strings.Contains(stderr, want) || !strings.Contains(status, want) {
					return fmt.Errorf("%s does not say %q:\n%s%s", m.Name, want, stderr, status)
				}
				return nil
			})
		}
	}
	c.restart(c.m[2], "")
	c.m[2].Tool = ""
	testcluster.AwaitSuccess(c.t, c.m[0], "zone", "create", "early")
	c.m[0].Ctl("zone", "rm", "early")
	c.well(c.m[0], nodes)
}

// checkWaiting checks that the old worker w shows as waiting, and renews its certificate. It
// creates the service "late", whose task waits for w.
func (c *cluster) checkWaiting(w *testcluster.Host) {
	c.t.Helper()
	m := c.m[0]
	testcluster.AwaitOutput(c.t, m, `(?m)^`+w.Name+` Waiting`, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
	if out, _, code := m.Try("status"); code == 0 || !strings.Contains(out, w.Name) {
		c.t.Errorf("status = exit %d, want a problem of %s:\n%s", code, w.Name, out)
	}
	m.Ctl("service", "create", "--detach", "--name", "late", "--constraint", "node.hostname=="+w.Name, "--stop-grace-period", "0s",
		"host", "sleep", "100000")
	testcluster.AwaitOutput(c.t, m, `Pending.*its warden is older`, "service", "ps", "--no-trunc", "late")
	if _, stderr, code := m.Try("swarm", "ca", "--rotate", "--detach"); code == 0 || !strings.Contains(stderr, w.Name) {
		c.t.Errorf("swarm ca --rotate = exit %d, %s, want a refusal that names %s", code, stderr, w.Name)
	}

	keyFile := filepath.Join(w.State, "identity/node.key")
	before := string(read(c.t, keyFile))
	m.Ctl("swarm", "update", "--cert-expiry", "100h")
	testcluster.Until(c.t, "the old worker has renewed its certificate", func() bool { return string(read(c.t, keyFile)) != before })
	// A worker shows that it accepts the certificate by starting with it.
	c.restart(w, c.old)
	testcluster.AwaitSuccess(c.t, m, "service", "logs", "web")
}

// evictOld removes an old worker as compromised, and waits until it has wiped itself.
func (c *cluster) evictOld(w *testcluster.Host) {
	c.t.Helper()
	c.m[0].Ctl("node", "rm", "--compromised", w.Name)
	testcluster.Until(c.t, "the evicted worker has deleted its key", func() bool {
		_, err := os.Stat(filepath.Join(w.State, "identity/node.key"))
		return os.IsNotExist(err)
	})
}
