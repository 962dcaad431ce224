package upgrade

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca/pemfile"
	"warden/test/testcluster"
)

var shareText = regexp.MustCompile(`WDNSHR-1-[0-9a-z-]+`)

// secured is a cluster of the third or a later release that is being upgraded. Its managers are
// locked with shares. It has a backup key, a service with an identity on the worker w1, and a stack
// in the guarded zone pci on the worker g1. The operator dana is an admin, and signs for that zone.
type secured struct {
	*cluster
	w, g *testcluster.Host
	dir  string // dana's files
	dana operator
}

// operator runs wardenctl on an operator's machine.
type operator struct {
	t    *testing.T
	tool *testcluster.Tool
	bin  string // the folder with wardenctl; empty for this version
}

func (o *operator) Try(args ...string) (stdout, stderr string, code int) {
	return o.tool.Run(o.t.Context(), o.bin, "", args...)
}

func (o *operator) Ctl(args ...string) string {
	o.t.Helper()
	out, stderr, code := o.Try(args...)
	if code != 0 {
		o.t.Fatalf("the operator's wardenctl %s = exit %d\n%s%s", strings.Join(args, " "), code, out, stderr)
	}
	return out
}

// TestUpgradeWithGuardedZone replaces the daemons of a cluster one by one, and then the wardenctl
// of its operator. No task is replaced, and all keys and files keep working.
func TestUpgradeWithGuardedZone(t *testing.T) {
	t.Parallel()
	fromLastAnd(t, []string{thirdRelease, fifthRelease}, upgradeWithGuardedZone)
}

func upgradeWithGuardedZone(t *testing.T, release string) {
	c := newSecured(t, release)
	m := c.m
	before, bundle := c.stored(), c.dana.Ctl("identity", "bundle")
	upgrade := func(h *testcluster.Host) {
		t.Helper()
		c.restart(h, "")
		c.well(m[0], 5)
		if now := c.stored(); now != before {
			t.Fatalf("after the upgrade of %s, the cluster has\n%s\nbefore it had\n%s", h.Name, now, before)
		}
	}
	if release == lastRelease {
		upgrade(m[0])
		upgrade(m[1])
		c.replicate()
		upgrade(m[2])
	} else {
		c.upgradeManagers(5)
	}
	c.checkAuditCopies()
	if now := c.dana.Ctl("identity", "bundle"); now != bundle {
		t.Errorf("the trust bundle is\n%s\nbefore it was\n%s", now, bundle)
	}
	c.rotate("under the new rules") // The old guarded node follows the old wardenctl.
	c.renewOnOldNode()
	upgrade(c.w)
	upgrade(c.g)
	c.rotate("on the new node")

	// The new wardenctl reads the old one's context, checkpoint, charter and digests of secrets.
	c.dana.bin = ""
	if out, stderr, code := c.dana.Try(c.deploy()...); code != 0 || !strings.Contains(out+stderr, "nothing changed") {
		t.Errorf("stack deploy of the same files = exit %d\n%s%s\nwant that nothing changed", code, out, stderr)
	}
	c.rotate("by the new wardenctl")
	testcluster.AwaitSuccess(t, &c.dana, "zone", "verify", "--hosts", "g1", "pci")
	testcluster.AwaitSuccess(t, &c.dana, "audit", "verify")
	awaitStatus(t, &c.dana)
	if now := c.stored(); now != before {
		t.Errorf("the new wardenctl shows\n%s\nthe old one showed\n%s", now, before)
	}

	// The task that the old node has started gets its renewals.
	c.dana.Ctl("identity", "rotate", "--overlap", "0")
	c.awaitHostName("web")
	testcluster.NoFailedTask(t, c.dana.Ctl("service", "ps", "--no-trunc", "web", "app_db"))
}

// renewOnOldNode checks that the task of web gets a new certificate while its worker is old.
func (c *secured) renewOnOldNode() {
	c.t.Helper()
	renewals := func() int { return strings.Count(c.m[0].Ctl("service", "logs", "--raw", "web"), "\n") }
	before := renewals()
	c.m[0].Ctl("identity", "rotate", "--overlap", "0")
	testcluster.Until(c.t, "the task has a new certificate", func() bool { return renewals() > before })
}

// awaitHostName waits until the task of a service has a certificate for the service's host name.
func (c *secured) awaitHostName(service string) {
	c.t.Helper()
	testcluster.Await(c.t, time.Minute, func() error {
		out, stderr, _ := c.m[0].Try("service", "exec", service, "cat", warden.IdentityDir+"/svid.pem")
		certs, err := pemfile.Certificates([]byte(out))
		if err != nil {
			return fmt.Errorf("the certificate of %s: %w\n%s", service, err, stderr)
		}
		return certs[0].VerifyHostname(service + ".svc.warden.internal")
	})
}

// newManagers returns a cluster of three managers of a release, which are locked with shares.
func newManagers(t *testing.T, release string) *cluster {
	testcluster.Root(t)
	c := &cluster{Cluster: testcluster.New(t), t: t, old: released(t, release)}
	for _, name := range []string{"m1", "m2", "m3"} {
		c.m = append(c.m, c.HostOf(c.old, name))
	}
	m := c.m[0]
	shares := shareText.FindAllString(m.Ctl("swarm", "init", "--autolock", "--shares", "3", "--threshold", "2"), -1)
	if len(shares) != 3 {
		t.Fatalf("swarm init printed %d shares, want 3", len(shares))
	}
	c.key = shares[0] + "\n" + shares[2]
	for _, h := range c.m[1:] {
		h.Join(m.Token("manager"), m)
	}
	return c
}

func newSecured(t *testing.T, release string) *secured {
	c := &secured{cluster: newManagers(t, release), dir: t.TempDir()}
	m := c.m[0]
	c.w, c.g = c.HostOf(c.old, "w1"), c.HostOf(c.old, "g1")
	c.w.Join(m.Token("worker"), m)

	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "dana", "-f", c.path("signer")).CombinedOutput(); err != nil {
		t.Fatalf("ssh-keygen: %v\n%s", err, out)
	}
	c.dana = operator{t, testcluster.NewTool(t, "WARDEN_HOST=", "WARDEN_CONFIG="+c.path("config"),
		"WARDEN_GUARD_DIR="+c.path("charters"), "WARDEN_SIGN_KEY="+c.path("signer")), c.old}
	dana := &c.dana
	dana.Ctl(strings.Fields(m.Ctl("operator", "invite", "dana", "--role", "admin"))[1:]...)
	m.Ctl("operator", "invite", "nightly", "--role", "backup")
	pin := strings.TrimSpace(dana.Ctl("zone", "guard", "pci", "--key-out", c.path("zone.key")))
	c.g.Ctl("swarm", "join", "--guard", pin, "--guard-key", c.path("zone.key"), "--token", m.Token("--zone", "pci", "worker"), m.Address)
	c.well(m, 5)

	m.Ctl("secret", "create", "--generate", "session")
	m.Ctl("config", "create", "site", c.file("site", "hello"))
	m.Ctl("network", "create", "--attachable", "Front")
	m.Ctl("service", "create", "--detach", "--name", "web", "--constraint", "node.hostname==w1", "--identity", "--secret", "session",
		"--config", "source=site,target=/run/site", "--env", "NODE={{.Node.Hostname}}", "--mount", "source=data,target=/data",
		"--stop-grace-period", "0s", "host", "sh", "-c", printChanges("cksum <"+warden.IdentityDir+"/svid.pem"))
	dana.Ctl("secret", "create", "--zone", "pci", "card", c.file("card", "first"))
	dana.Ctl("service", "create", "--detach", "--zone", "pci", "--name", "pay", "--secret", "source=card,on-change=none",
		"--stop-grace-period", "0s", "host", "sh", "-c", printChanges("cat /run/secrets/card"))
	c.file("password", storedPassword)
	c.file("stack.yml", `
services:
  db: {image: host, x-warden: {host_program: true}, networks: [host], stop_grace_period: 0s, command: [sleep, "100000"], secrets: [password]}
networks: {host: {external: true}}
secrets: {password: {file: password}}
`)
	dana.Ctl(c.deploy()...)
	for _, service := range []string{"web", "pay", "app_db"} {
		testcluster.AwaitRunning(t, m, service, 1)
	}
	c.file("backup.key", m.Ctl("backup", "key", "--quiet"))
	c.file("root.pem", m.Ctl("swarm", "ca"))
	dana.Ctl("backup", "create", c.path("cluster.age"))
	testcluster.AwaitSuccess(t, dana, "audit", "verify")
	return c
}

// printChanges returns a script that prints the output of a command whenever that output changes.
func printChanges(command string) string {
	return `while sleep 0.2; do v=$(` + command + `); [ "$v" = "$was" ] || echo "$v"; was=$v; done`
}

func (c *secured) path(name string) string { return filepath.Join(c.dir, name) }

// file writes one of dana's files, and returns its path.
func (c *secured) file(name, content string) string {
	c.t.Helper()
	if err := os.WriteFile(c.path(name), []byte(content), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return c.path(name)
}

// deploy returns the command that deploys the stack.
func (c *secured) deploy() []string {
	return []string{"stack", "deploy", "--detach", "--zone", "pci", "-c", c.path("stack.yml"), "app"}
}

// stored returns what dana sees of the cluster, and which tasks run.
func (c *secured) stored() string {
	c.t.Helper()
	return describe(&c.dana, [][]string{
		{"operator", "ls", "--format", "{{.ID}} {{.Name}}"},
		{"secret", "ls", "--format", "{{.ID}} {{.Name}} {{.Users}}"},
		{"volume", "ls", "--format", "{{.Name}} {{.Node}}"},
		{"audit", "key"},
		{"service", "inspect", "--format", "{{json .Spec}}", "web", "app_db"},
		{"service", "ps", "--format", "{{.ID}} {{.Node}} {{.CurrentState}}", "web", "pay", "app_db"},
	})
}

// rotate signs a new value of a guarded secret, and waits until the running task has the value.
func (c *secured) rotate(value string) {
	c.t.Helper()
	c.dana.Ctl("secret", "rotate", "card", c.file("card", value))
	testcluster.AwaitOutput(c.t, &c.dana, value+`\n$`, "service", "logs", "--raw", "pay")
}

// replicate makes an upgraded manager the leader, and changes the state while one manager is still
// old. It then compares the records and the audit logs that the old and the new manager derive from
// the same log.
func (c *secured) replicate() {
	c.t.Helper()
	m, old := c.m[0], c.m[2]
	c.electNewManager(5)
	c.rotate("beside an old manager")
	m.Ctl("service", "create", "--detach=false", "--name", "job", "--mode", "replicated-job", "--identity", "--secret", "session", "host", "true")
	awaitSameRecords(c.t, m.Sock, old.Sock, api.Kind_KIND_OPERATOR)
	testcluster.AwaitSuccess(c.t, &c.dana, "audit", "verify")
	m.Ctl("service", "rm", "job")
}

// electNewManager restarts the old manager m3 until another manager leads. The cluster has the
// given number of nodes.
func (c *cluster) electNewManager(nodes int) {
	c.t.Helper()
	m, old := c.m[0], c.m[2]
	for strings.TrimSpace(awaitStatus(c.t, m, "--format", "{{.Leader}}")) == old.Name {
		old.Stop()
		testcluster.AwaitOutput(c.t, m, `^m[12]\n`, "status", "--format", "{{.Leader}}")
		c.start(old)
		c.well(m, nodes)
	}
}
