package upgrade

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/test/testcluster"
)

var unlockKey = regexp.MustCompile(`WDNKEY-1-[0-9a-z]+-[0-9a-z]+`)

// cluster is one that is being upgraded.
type cluster struct {
	*testcluster.Cluster
	t        *testing.T
	old, key string // the programs of the release; the unlock key or its shares
	m        []*testcluster.Host
}

// restart starts a host's daemon with the programs in the folder bin, and unlocks it where it is a
// manager.
func (c *cluster) restart(h *testcluster.Host, bin string) {
	c.t.Helper()
	h.Stop()
	h.Daemon = bin
	c.start(h)
}

// start starts a host's daemon, and unlocks it if it is a manager.
func (c *cluster) start(h *testcluster.Host) {
	c.t.Helper()
	h.Start()
	if slices.Contains(c.m, h) {
		if out, stderr, code := h.TryIn(c.key+"\n", "swarm", "unlock"); code != 0 {
			c.t.Fatalf("unlocking %s: %s%s", h.Name, out, stderr)
		}
	}
}

// well waits until every node is ready or waits for its upgrade, as a manager sees it.
func (c *cluster) well(at *testcluster.Host, nodes int) {
	c.t.Helper()
	testcluster.Await(c.t, time.Minute, func() error {
		out, stderr, _ := at.Try("node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}")
		if n := strings.Count(out, " Ready ") + strings.Count(out, " Waiting (upgrade) "); n != nodes || strings.Contains(out, "Unreachable") {
			return fmt.Errorf("%d of %d nodes are ready:\n%s%s", n, nodes, out, stderr)
		}
		return nil
	})
}

// stored is what the cluster keeps for its users, and which tasks run.
func (c *cluster) stored(at *testcluster.Host) string {
	c.t.Helper()
	return describe(at, [][]string{
		{"secret", "ls", "--format", "{{.ID}} {{.Name}} {{.Version}} {{.Versions}} {{.Users}}"},
		{"service", "ls", "--filter", "name=web", "--format", "{{.ID}} {{.Name}} {{.Replicas}}"},
		{"zone", "ls", "--format", "{{.ID}} {{.Name}}"},
		{"service", "ps", "web", "--filter", "desired-state=running", "--format", "{{.ID}} {{.Node}} {{.CurrentState}}"},
		{"service", "inspect", "--format", "{{.Version.Index}} {{json .Spec.TaskTemplate.ContainerSpec.Env}}", "web"},
	})
}

// unchanged fails the test unless a manager shows what stored returned before.
func (c *cluster) unchanged(at *testcluster.Host, before, when string) {
	c.t.Helper()
	if now := c.stored(at); now != before {
		c.t.Fatalf("%s, asked at %s, the cluster has\n%s\nbefore it had\n%s", when, at.Name, now, before)
	}
}

// replicate has a new manager lead an old one through changes of all kinds, and compares what each
// has made of the same log.
func (c *cluster) replicate() {
	c.t.Helper()
	m, old := c.m[0], c.m[2]
	if strings.TrimSpace(awaitStatus(c.t, m, "--format", "{{.Leader}}")) == old.Name {
		c.restart(old, c.old) // another one leads from here on
		c.well(m, 6)
	}
	m.CtlIn(testcluster.Canary+"-4", "secret", "create", "api", "-")
	m.Ctl("service", "create", "--name", "changes", "--replicas", "2", "--secret", "api", "--restart-delay", "1s", "host", "sleep", "100000")
	testcluster.AwaitRunning(c.t, m, "changes", 2)
	m.CtlIn(testcluster.Canary+"-5", "secret", "rotate", "api", "-")
	m.Ctl("service", "update", "--env-add", "A=b", "--replicas", "3", "changes")
	m.Ctl("service", "create", "--name", "fails", "--restart-delay", "1s", "--restart-max-attempts", "2", "host", "false")
	m.Ctl("node", "update", "--availability", "drain", "new-at-old")
	m.Ctl("node", "update", "--label-add", "disk=ssd", "old-at-new")
	m.Ctl("node", "update", "--availability", "active", "new-at-old")
	m.Ctl("swarm", "join-token", "--uses", "1", "worker")
	testcluster.Await(c.t, time.Minute, func() error {
		if out := m.Ctl("service", "inspect", "--format", "{{with .UpdateStatus}}{{.State}}{{end}}", "changes"); out != "completed\n" {
			return fmt.Errorf("the update is %s", out)
		}
		return nil
	})

	awaitSameRecords(c.t, m.Sock, old.Sock, api.Kind_KIND_OPERATOR)
	m.Ctl("service", "rm", "changes", "fails")
	testcluster.Await(c.t, time.Minute, func() error { // once the tasks that had it have ended
		if _, stderr, code := m.Try("secret", "rm", "api"); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
}

// newLocked returns a cluster of a release, with three managers under autolock and the worker w,
// which runs the service web.
func newLocked(t *testing.T, release string) (c *cluster, w *testcluster.Host) {
	c = &cluster{Cluster: testcluster.New(t), t: t, old: released(t, release)}
	for _, name := range []string{"m1", "m2", "m3"} {
		c.m = append(c.m, c.HostOf(c.old, name))
	}
	m, w := c.m[0], c.HostOf(c.old, "w1")
	c.key = unlockKey.FindString(m.Ctl("swarm", "init", "--autolock"))
	if c.key == "" {
		t.Fatal("swarm init --autolock printed no unlock key")
	}
	for _, h := range c.m[1:] {
		h.Join(m.Token("manager"), m)
	}
	w.Join(m.Token("worker"), m)
	c.well(m, 4)

	m.Ctl("zone", "create", "pci")
	m.CtlIn(testcluster.Canary+"-1", "secret", "create", "db", "-")
	m.CtlIn(testcluster.Canary+"-2", "secret", "rotate", "db", "-")
	m.CtlIn(testcluster.Canary+"-3", "secret", "create", "--zone", "pci", "card", "-")
	m.Ctl("service", "create", "--name", "web", "--replicas", "3", "--secret", "db", "--env", "MODE=slow",
		"host", "sh", "-c", "sha256sum /run/secrets/db; exec sleep 100000")
	testcluster.AwaitRunning(t, m, "web", 3)
	return c, w
}

// checkAuditCopies waits until each manager's own copy of the audit log has the same records up to
// the raise of the apply version.
func (c *cluster) checkAuditCopies() {
	c.t.Helper()
	var logs []string
	for _, h := range c.m {
		testcluster.Await(c.t, time.Minute, func() error {
			out, stderr, _ := h.Try("audit", "ls", "--local", "--format", "{{.Number}} {{.Time}} {{.RequestID}} {{.Action}}")
			upToRaise, _, found := strings.Cut(out, " raise apply version")
			if !found {
				return fmt.Errorf("the audit log of %s is\n%s%s", h.Name, out, stderr)
			}
			logs = append(logs, upToRaise)
			return nil
		})
	}
	if len(slices.Compact(logs)) != 1 {
		c.t.Errorf("the managers have different audit logs: %q", logs)
	}
}

// TestRollingUpgrade replaces the daemons of a cluster of the last release one by one, managers
// first, as docs/operate/upgrading.md says.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c, w := newLocked(t, lastRelease)
	m := c.m
	manager, worker := m[0].Token("manager"), m[0].Token("worker")
	before := c.stored(m[0])

	// One manager is new, the others are old. Both kinds take orders, and admit nodes of both
	// kinds.
	c.restart(m[1], "")
	c.well(m[1], 4)
	c.unchanged(m[1], before, "with one new manager")
	c.unchanged(m[0], before, "with one new manager")
	m[1].Ctl("service", "create", "--name", "by-new", "--secret", "db", "host", "sleep", "100000")
	testcluster.AwaitRunning(t, m[0], "by-new", 1)
	m[0].Tool = "" // the new wardenctl
	for _, args := range []string{
		"node ls", "node ps w1", "node inspect w1", "service ls", "service ps web", "service inspect web", "service logs web", "secret ls",
		"secret inspect db", "zone ls", "swarm unlock-key -q", "service update --env-add C=d by-new", "service rm by-new",
	} {
		if out, stderr, code := m[0].Try(strings.Fields(args)...); code != 0 || out == "" {
			t.Errorf("the new wardenctl at an old manager: %s = exit %d, %s%s", args, code, out, stderr)
		}
	}
	m[0].Tool = c.old
	c.Host("new-at-old").Join(worker, m[0])
	c.HostOf(c.old, "old-at-new").Join(worker, m[1])
	c.well(m[2], 6)

	c.restart(m[0], "")
	c.well(m[2], 6)
	c.unchanged(m[2], before, "with two new managers")
	c.replicate()
	c.unchanged(m[2], before, "with a new leader")
	testcluster.AwaitOutput(t, m[0], `an upgrade is under way.*: m3\n`, "status")
	c.restart(m[2], "")
	c.well(m[0], 6)
	c.unchanged(m[0], before, "with all managers new")
	c.checkAuditCopies()
	if out := awaitStatus(t, m[0]); strings.Contains(out, "an upgrade is under way") {
		t.Errorf("after the raise, status says\n%s", out)
	}
	m[0].Ctl("service", "create", "--name", "on-old", "--constraint", "node.hostname==w1", "--stop-grace-period", "0s", "host", "sleep", "100000")
	testcluster.AwaitRunning(t, m[0], "on-old", 1)
	c.restart(w, "")
	c.well(m[0], 6)
	c.unchanged(m[1], before, "with the worker new too")

	// The newer rules are in force, and nobody who does not know them is a manager.
	late := c.HostOf(c.old, "late")
	if _, stderr, code := late.Try("swarm", "join", "--token", manager, m[0].Address); code == 0 || !strings.Contains(stderr, "too old to be a manager") {
		t.Errorf("a manager of the last release joins = exit %d, %s", code, stderr)
	}
	late.Join(worker, m[0])
	c.well(m[0], 7)
	m[2].Stop()
	m[2].Daemon = c.old
	m[2].Start()
	_, stderr, code := m[2].TryIn(c.key+"\n", "swarm", "unlock")
	if log, _ := os.ReadFile(m[2].LogPath); code == 0 || !strings.Contains(stderr+string(log), fmt.Sprintf("has format %d", warden.ApplyVersion)) {
		t.Errorf("the last release opens a log with newer rules = exit %d, %s", code, stderr)
	}
	c.restart(m[2], "")
	c.well(m[0], 7)
	c.unchanged(m[2], before, "after a downgrade that was refused")

	// Old tokens and the old wardenctl go on.
	fresh := c.Host("m4")
	fresh.Tool = c.old
	fresh.Join(manager, m[0])
	c.well(m[0], 8)
	c.unchanged(fresh, before, "at a new manager")

	// The old workers follow a rotation of the root.
	m[0].Tool = ""
	m[0].Ctl("swarm", "ca", "--rotate", "--detach")
	testcluster.Await(t, 2*time.Minute, func() error {
		if out, stderr, _ := m[0].Try("swarm", "ca", "--status"); !strings.Contains(out, "ended at") {
			return fmt.Errorf("%s%s", out, stderr)
		}
		return nil
	})
	c.well(m[0], 8)
}
