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

// well waits until every node is ready, as a manager sees it.
func (c *cluster) well(at *testcluster.Host, nodes int) {
	c.t.Helper()
	testcluster.Await(c.t, time.Minute, func() error {
		out, stderr, _ := at.Try("node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}")
		if n := strings.Count(out, " Ready "); n != nodes || strings.Contains(out, "Unreachable") {
			return fmt.Errorf("%d of %d nodes are ready:\n%s%s", n, nodes, out, stderr)
		}
		return nil
	})
}

// stored is what the cluster keeps for its users, and which tasks run, in the words of the first
// release's wardenctl.
func (c *cluster) stored(at *testcluster.Host) string {
	c.t.Helper()
	return describe(at, [][]string{
		{"secret", "ls", "--format", "{{.ID}} {{.Name}} {{.Version}} {{.Versions}} {{.Users}}"},
		{"service", "ls", "--format", "{{.ID}} {{.Name}} {{.Replicas}}"},
		{"zone", "ls", "--format", "{{.ID}} {{.Name}}"},
		{"service", "ps", "web", "--filter", "desired-state=running", "--format", "{{.ID}} {{.Node}} {{.CurrentState}}"},
		{"service", "inspect", "--format", "{{json .Spec}}", "web"},
		{"secret", "inspect", "--format", "{{json .Versions}}", "db"},
	})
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

	awaitSameRecords(c.t, m.Sock, old.Sock, api.Kind_KIND_EXPOSURE)
	m.Ctl("service", "rm", "changes", "fails")
	testcluster.Await(c.t, time.Minute, func() error { // once the tasks that had it have ended
		if _, stderr, code := m.Try("secret", "rm", "api"); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
}

// TestRollingUpgrade replaces the daemons of a cluster of the first release one by one, managers
// first, as docs/operate/upgrading.md says.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := &cluster{Cluster: testcluster.New(t), t: t, old: released(t, firstRelease)}
	for _, name := range []string{"m1", "m2", "m3"} {
		c.m = append(c.m, c.HostOf(c.old, name))
	}
	m, w := c.m, c.HostOf(c.old, "w1")
	c.key = unlockKey.FindString(m[0].Ctl("swarm", "init", "--autolock"))
	if c.key == "" {
		t.Fatal("swarm init --autolock printed no unlock key")
	}
	manager, worker := m[0].Token("manager"), m[0].Token("worker")
	m[1].Join(manager, m[0])
	m[2].Join(manager, m[0])
	w.Join(worker, m[0])
	c.well(m[0], 4)

	m[0].Ctl("zone", "create", "pci")
	m[0].CtlIn(testcluster.Canary+"-1", "secret", "create", "db", "-")
	m[0].CtlIn(testcluster.Canary+"-2", "secret", "rotate", "db", "-")
	m[0].CtlIn(testcluster.Canary+"-3", "secret", "create", "--zone", "pci", "card", "-")
	m[0].Ctl("service", "create", "--name", "web", "--replicas", "3", "--secret", "db", "--env", "MODE=slow", "host", "sh", "-c", "sha256sum /run/secrets/db; exec sleep 100000")
	testcluster.AwaitRunning(t, m[0], "web", 3)
	m[0].Ctl("service", "create", "--name", "odd", "--replicas", "0", "--secret", "source=db,uid=1000,gid=1000", "--limit-memory", "512", "--limit-cpu", "0.001", "host", "true")
	before := c.stored(m[0])
	unchanged := func(at *testcluster.Host, when string) {
		t.Helper()
		if now := c.stored(at); now != before {
			t.Fatalf("%s, asked at %s, the cluster has\n%s\nbefore it had\n%s", when, at.Name, now, before)
		}
	}

	// One manager is new, the others are old. Both kinds take orders, and admit nodes of both
	// kinds.
	c.restart(m[1], "")
	c.well(m[1], 4)
	unchanged(m[1], "with one new manager")
	unchanged(m[0], "with one new manager")
	m[1].Ctl("service", "create", "--name", "by-new", "--secret", "db", "host", "sleep", "100000")
	testcluster.AwaitRunning(t, m[0], "by-new", 1)
	m[1].Tool = "" // the new wardenctl
	m[1].Ctl("service", "rm", "by-new")
	// the new manager says its version with its next report
	testcluster.Await(t, time.Minute, func() error {
		if out := awaitStatus(t, m[1]); !strings.Contains(out, "an upgrade is under way") || !strings.Contains(out, ": m1, m3\n") {
			return fmt.Errorf("status does not name the managers that are left to upgrade:\n%s", out)
		}
		return nil
	})
	for _, args := range []string{"network create front", "service create --name shop --publish 8080:80 host true", "swarm update --audit-retention 30d"} {
		if out, stderr, code := m[1].Try(strings.Fields(args)...); code == 0 || !strings.Contains(stderr, "when all managers are upgraded") {
			t.Errorf("beside old managers, %s = exit %d, %s%s", args, code, out, stderr)
		}
	}
	m[1].Tool = c.old
	m[0].Tool = ""
	awaitStatus(t, m[0])
	for _, args := range []string{"node ls", "node ps w1", "node inspect w1", "service ls", "service ps web", "service inspect web", "service logs web", "secret ls", "secret inspect db",
		"zone ls", "swarm unlock-key -q", "service update --env-add C=d odd", "service scale odd=0"} {
		if out, stderr, code := m[0].Try(strings.Fields(args)...); code != 0 || out == "" {
			t.Errorf("the new wardenctl at an old manager: %s = exit %d, %s%s", args, code, out, stderr)
		}
	}
	m[0].Tool = c.old
	before = c.stored(m[0])
	c.Host("new-at-old").Join(worker, m[0])
	c.HostOf(c.old, "old-at-new").Join(worker, m[1])
	c.well(m[2], 6)

	c.restart(m[0], "")
	c.well(m[2], 6)
	unchanged(m[2], "with two new managers")
	c.replicate()
	unchanged(m[2], "with a new leader")
	c.restart(m[2], "")
	c.well(m[0], 6)
	unchanged(m[0], "with all managers new")
	c.restart(w, "")
	c.well(m[0], 6)
	unchanged(m[1], "with the worker new too")

	// The newer rules are in force, and nobody who does not know them is a manager.
	m[0].Tool = ""
	testcluster.Await(t, time.Minute, func() error {
		if out := awaitStatus(t, m[0]); strings.Contains(out, "an upgrade is under way") {
			return fmt.Errorf("status says\n%s", out)
		}
		return nil
	})
	// The leader raises the apply version a moment after the last manager has said its version.
	testcluster.AwaitSuccess(t, m[0], "network", "create", "front")
	if out := m[0].Ctl("network", "inspect", "front"); !strings.Contains(out, "10.") {
		t.Errorf("a network has no addresses once all managers are new:\n%s", out)
	}
	// The audit log begins with the command that raised the version, on every manager alike.
	var logs []string
	for _, h := range m {
		h.Tool = ""
		testcluster.Await(t, time.Minute, func() error {
			out, stderr, _ := h.Try("audit", "ls", "--local", "--format", "{{.Number}} {{.Action}} {{.Time}} {{.RequestID}}")
			if !strings.HasPrefix(out, "1 raise apply version ") || !strings.Contains(out, " create network ") || strings.Contains(out, " create service ") {
				return fmt.Errorf("the audit log of %s is\n%s%s", h.Name, out, stderr)
			}
			logs = append(logs, out[:strings.Index(out, " create network ")])
			return nil
		})
	}
	if len(slices.Compact(logs)) != 1 {
		t.Errorf("the managers have different audit logs: %q", logs)
	}
	m[1].Tool, m[2].Tool = c.old, c.old
	late := c.HostOf(c.old, "late")
	if _, stderr, code := late.Try("swarm", "join", "--token", manager, m[0].Address); code == 0 || !strings.Contains(stderr, "too old to be a manager") {
		t.Errorf("a manager of the first release joins = exit %d, %s", code, stderr)
	}
	late.Join(worker, m[0])
	c.well(m[0], 7)
	m[2].Stop()
	m[2].Daemon = c.old
	m[2].Start()
	_, stderr, code := m[2].TryIn(c.key+"\n", "swarm", "unlock")
	if log, _ := os.ReadFile(m[2].LogPath); code == 0 || !strings.Contains(stderr+string(log), fmt.Sprintf("format %d is not known here", warden.ApplyVersion)) {
		t.Errorf("the first release opens a log with newer rules = exit %d, %s", code, stderr)
	}
	c.restart(m[2], "")
	c.well(m[0], 7)
	unchanged(m[2], "after a downgrade that was refused")

	// Old tokens and the old wardenctl go on.
	m[0].Tool = c.old
	// what is refused in new services does not tie up those that have it
	m[0].Ctl("service", "update", "--label-add", "kept=yes", "--env-add", "A=b", "odd")
	m[0].Ctl("service", "scale", "odd=2")
	m[0].Ctl("service", "scale", "odd=0")
	fresh := c.Host("m4")
	fresh.Tool = c.old
	fresh.Join(manager, m[0])
	c.well(m[0], 8)
	unchanged(fresh, "at a new manager")

	// The root of the first release is replaced, once no node is of that release. Such a node can
	// join under the new root.
	m[0].Tool = ""
	if _, stderr, code := m[0].Try("swarm", "ca", "--rotate"); code == 0 || !strings.Contains(stderr, "cannot change its root: late, old-at-new") {
		t.Fatalf("a root rotation beside old workers = exit %d, %s", code, stderr)
	}
	m[0].Ctl("node", "rm", "--force", "late", "old-at-new")
	m[0].Ctl("swarm", "ca", "--rotate", "--detach")
	testcluster.Await(t, 2*time.Minute, func() error {
		if out, stderr, _ := m[0].Try("swarm", "ca", "--status"); !strings.Contains(out, "ended at") {
			return fmt.Errorf("%s%s", out, stderr)
		}
		return nil
	})
	c.HostOf(c.old, "last").Join(m[0].Token("worker"), m[0])
	c.well(m[0], 7)
}
