package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/internal/sandbox"
	"warden/test/bed"
	"warden/test/testcluster"
)

// patience is how long a caller waits for one answer. On a busy machine, the programs on the way of
// a packet can stall for seconds.
const patience = 20 * time.Second

// networked is a cluster of a release that is being upgraded. Each node runs a task of the
// service web, which has a published port and calls the service db over an internal network.
type networked struct {
	t            *testing.T
	bed          *bed.Bed
	release, old string      // the release, and the folder with its programs
	m, all       []*bed.Host // the managers; the managers and then the worker
	client       *bed.Host
}

// TestUpgradeWithNetworks replaces the daemons of a cluster one by one. Each new daemon replaces
// its node's network process and tunnel, and calls and connections keep working.
func TestUpgradeWithNetworks(t *testing.T) {
	t.Parallel()
	fromLastAnd(t, []string{secondRelease, fifthRelease}, upgradeWithNetworks)
}

func upgradeWithNetworks(t *testing.T, release string) {
	c := newNetworked(t, release)
	m, w := c.m, c.all[3]
	before, root := c.stored(m[0]), m[0].Ctl("swarm", "ca")
	unchanged := func(at *bed.Host, when string) {
		t.Helper()
		if now := c.stored(at); now != before {
			t.Fatalf("%s, asked at %s, the cluster has\n%s\nbefore it had\n%s", when, at.Name, now, before)
		}
	}
	held := c.holdConnections()

	c.upgrade(m[0])
	unchanged(m[0], "with one new manager")
	c.upgrade(m[1])
	unchanged(m[2], "with two new managers")
	if release == lastRelease {
		c.replicate()
	}
	c.upgrade(m[2])
	testcluster.AwaitOutput(t, m[0], "raise apply version", "audit", "ls", "--format", "{{.Action}}")
	unchanged(m[0], "with all managers new")
	c.allAnswer() // the old worker works under the new rules
	c.upgrade(w)
	awaitStatus(t, m[0])
	unchanged(m[1], "with all nodes new")
	for _, end := range held {
		if err := end(); err != nil {
			t.Errorf("a connection broke during the upgrade: %v", err)
		}
	}

	// The next task of db finds the old task's data and the secret. A service of the second
	// release keeps the braces in its environment. New nodes join the same root.
	m[0].Ctl("service", "update", "--force", "db")
	testcluster.AwaitOutput(c.t, m[0], `starts: first first, password: hunter2`, "service", "logs", "--raw", "db")
	node := `^w1\n$`
	if release == secondRelease {
		node = `^\{\{\.Node\.Hostname\}\}\n$`
	}
	testcluster.AwaitOutput(c.t, m[0], node, "service", "exec", "db", "printenv", "NODE")
	if now := m[0].Ctl("swarm", "ca"); now != root {
		t.Errorf("swarm ca =\n%s\nwant the root from before the upgrade:\n%s", now, root)
	}
	late := c.bed.Hosts([]string{"late"}, bed.WithPrograms(released(t, lastRelease)))[0]
	c.bed.Echo(late)
	late.Join(m[0].Token("worker"), m[0])
	c.all = append(c.all, late)
	testcluster.AwaitRunning(t, m[0], "web", len(c.all))
	c.allAnswer()
	testcluster.AwaitOutput(t, m[0], `^No problems found`, "network", "check")
	testcluster.NoFailedTask(t, m[0].Ctl("service", "ps", "--no-trunc", "web", "db"))
}

func newNetworked(t *testing.T, release string) *networked {
	c := &networked{t: t, bed: bed.New(t), release: release, old: released(t, release)}
	c.client = c.bed.Client("client")
	c.client.Patience(patience)
	managers, workers := c.bed.Cluster(3, 1, bed.WithPrograms(c.old))
	c.m, c.all = managers, slices.Concat(managers, workers)
	c.bed.Echo(append(slices.Clone(c.all), c.client)...)
	m := c.m[0]
	for _, h := range c.m {
		m.Ctl("node", "update", "--availability", "active", h.Name)
	}
	m.Ctl("swarm", "ca", "--rotate", "--detach")
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("hunter2"), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Ctl("secret", "create", "password", password)
	m.Ctl("network", "create", "front")
	m.Ctl("network", "create", "--internal", "back")
	m.Ctl("service", "create", "--name", "db", "--network", "back", "--secret", "password", "--mount", "source=data,target=/data",
		"--constraint", "node.hostname==w1", "--env", "NODE={{.Node.Hostname}}", "host", "sh", "-c",
		`echo first >>/data/starts; echo starts: $(cat /data/starts), password: $(cat /run/secrets/password); exec `+bed.EchoPath+` serve db 80`)
	m.Ctl("service", "create", "--detach=false", "--name", "web", "--mode", "global", "--network", "front", "--network", "back",
		"-p", "80:80", "-p", "80:80/udp", "--env", "ECHO_TIMEOUT="+patience.String(), "host", bed.EchoPath, "serve", "web", "80")
	testcluster.AwaitOutput(c.t, m, `Rotation: +ended`, "swarm", "ca", "--status")
	c.allAnswer()
	return c
}

// stored returns what the cluster keeps for its users, and which tasks run.
func (c *networked) stored(at *bed.Host) string {
	c.t.Helper()
	return describe(at, [][]string{
		{"secret", "ls", "--format", "{{.ID}} {{.Name}} {{.Version}} {{.Users}}"},
		{"network", "inspect", "--format", "{{.ID}} {{json .IPAM}} {{.Internal}}", "back"},
		{"volume", "ls", "--format", "{{.Name}} {{.Node}}"},
		{"service", "inspect", "--format", "{{json .Spec}} {{with .Endpoint}}{{json .Spec}} {{json .Ports}} {{json .VirtualIPs}}{{end}}", "web", "db"},
		{"service", "ps", "--format", "{{.ID}} {{.Node}} {{.CurrentState}}", "web", "db"},
	})
}

// allAnswer waits until all tasks of web answer at each node, and each of them reaches db.
func (c *networked) allAnswer() {
	c.t.Helper()
	for _, h := range c.all {
		for _, network := range []string{"tcp", "udp"} {
			bed.AwaitTasks(c.t, time.Minute, len(c.all), network+" port of "+h.Name, func() (bed.Answer, error) { return c.client.Call(network, h.IP+":80") })
		}
		testcluster.Await(c.t, time.Minute, func() error {
			_, err := h.Servers("web")[0].Call("tcp", "db:80")
			return err
		})
	}
}

// holdConnections opens a connection to the published port of each node, and one from each task of
// web to db. Each function ends one connection, and reports whether it broke before.
func (c *networked) holdConnections() (ends []func() error) {
	c.t.Helper()
	for _, h := range c.all {
		_, end, err := h.Servers("web")[0].Open("db:80")
		if err != nil {
			c.t.Fatalf("web on %s calls db: %v", h.Name, err)
		}
		ends = append(ends, end, c.client.Hold(h.IP+":80"))
	}
	return ends
}

// upgrade restarts a host's daemon with this version, and waits until the daemon has replaced the
// network process. Meanwhile a client calls this host, and calls its task through the next host.
func (c *networked) upgrade(h *bed.Host) {
	c.t.Helper()
	if got := networkVersions(h); !slices.Equal(got, []string{c.release}) {
		c.t.Fatalf("versions of the network processes on %s = %q, want the release's", h.Name, got)
	}
	next := c.all[(slices.Index(c.all, h)+1)%len(c.all)]
	loads := []func() bed.Load{c.client.Load(h.IP + ":80"), c.client.Load(next.IP + ":80")}
	h.Stop()
	h.Programs = testcluster.Bin(c.t)
	h.Start()
	testcluster.Await(c.t, time.Minute, func() error {
		if got := networkVersions(h); len(got) != 1 || got[0] == c.release {
			return fmt.Errorf("versions of the network processes on %s = %q, want this one", h.Name, got)
		}
		return checkTunnels(h)
	})
	c.awaitWell()
	if c.release == lastRelease {
		testcluster.AwaitOutput(c.t, c.m[0], `^No problems found`, "network", "check")
	}
	for _, end := range loads {
		if l := end(); !l.SurvivedUpgrade() || len(l.Answers) != len(c.all) {
			c.t.Errorf("during the upgrade of %s, %d calls failed, and these tasks answered: %v\n%s", h.Name, l.Failures, l.Answers, strings.Join(l.Failed, "\n"))
		}
	}
}

// awaitWell waits until all nodes are connected and all managers are reachable.
func (c *networked) awaitWell() {
	c.t.Helper()
	testcluster.AwaitOutput(c.t, c.m[0], `^(Ready (Leader|Reachable)\n){3}(Ready|Waiting \(upgrade\)) \n$`,
		"node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}")
}

// networkVersions returns the version of each network process that runs on a host.
func networkVersions(h *bed.Host) (versions []string) {
	found, _ := filepath.Glob(filepath.Join(h.Root(), "proc/[0-9]*/cmdline"))
	for _, path := range found {
		b, _ := os.ReadFile(path) // the process may have ended
		if argv := strings.Split(string(b), "\x00"); len(argv) > 2 && argv[1] == "internal-network" {
			versions = append(versions, argv[2])
		}
	}
	return versions
}

// checkTunnels returns an error if a tunnel's process on the host lacks its own user.
func checkTunnels(h *bed.Host) error {
	found, _ := filepath.Glob(filepath.Join(h.Root(), "proc/[0-9]*"))
	for _, process := range found {
		line, _ := os.ReadFile(process + "/cmdline") // the process may have ended
		if !strings.HasPrefix(string(line), "warden\x00"+sandbox.Tunnel.Verb) {
			continue
		}
		if status, _ := os.ReadFile(process + "/status"); !strings.Contains(string(status), fmt.Sprint("Uid:\t", sandbox.Tunnel.User)) {
			return fmt.Errorf("%s still has the tunnel's process of the release:\n%s", h.Name, status)
		}
	}
	return nil
}

// replicate has a new manager lead the old one through changes, and compares the records that
// the two managers derive from the same log.
func (c *networked) replicate() {
	c.t.Helper()
	m, old := c.m[0], c.m[2]
	for strings.TrimSpace(awaitStatus(c.t, m, "--format", "{{.Leader}}")) == old.Name {
		old.Stop()
		testcluster.AwaitOutput(c.t, m, `^m[12]\n`, "status", "--format", "{{.Leader}}")
		old.Start()
		c.awaitWell()
	}
	m.Ctl("service", "create", "--name", "changes", "--replicas", "2", "--network", "front", "-p", "81:80", "--mount", "target=/scratch",
		"--update-order", "start-first", "--update-monitor", "1s", "host", bed.EchoPath, "serve", "changes", "80")
	testcluster.AwaitRunning(c.t, m, "changes", 2)
	m.Ctl("service", "update", "--detach=false", "--env-add", "A=b", "changes")
	m.Ctl("service", "create", "--detach=false", "--name", "job", "--mode", "replicated-job", "host", "true")
	socket := func(h *bed.Host) string { return filepath.Join(c.bed.Dir, h.Name, "sock") }
	awaitSameRecords(c.t, socket(m), socket(old), api.Kind_KIND_VOLUME)
	m.Ctl("service", "rm", "changes", "job")
}
