package upgrade

import (
	"strings"
	"testing"

	"warden/api"
	"warden/test/oidctest"
	"warden/test/testcluster"
)

// renewing is a secured cluster of the fourth or a later release. It also has a maker with a login
// and a seed, a service that uses the made secret, a CI job that signs on, a zone with limits,
// and an evicted node.
type renewing struct {
	*secured
	provider *oidctest.Provider
}

// TestUpgradeWithRenewals replaces the daemons of a cluster of the fourth release one by one. While
// one manager is old, a new leader makes the changes whose rules differ between the versions.
func TestUpgradeWithRenewals(t *testing.T) {
	t.Parallel()
	c := newRenewing(t, fourthRelease)
	m := c.m
	if *write {
		c.store("testdata/fourth-release")
		return
	}
	before := c.stored()
	upgrade := func(hosts ...*testcluster.Host) {
		t.Helper()
		for _, h := range hosts {
			c.restart(h, "")
			c.well(m[0], 5)
		}
		if now := c.stored(); now != before {
			t.Fatalf("after the upgrade of %s, the cluster has\n%s\nbefore it had\n%s", hosts[0].Name, now, before)
		}
	}
	upgrade(m[0], m[1])
	c.electNewManager(5)
	m[0].Tool = ""
	c.work("mixed")
	m[2].Tool = ""
	for _, h := range []*testcluster.Host{m[0], m[2]} {
		const limited = "service create --detach --name limited --mode replicated-job --job-timeout 1s host true"
		if _, stderr, code := h.Try(strings.Fields(limited)...); code == 0 || !strings.Contains(stderr, "--job-timeout becomes available") {
			t.Errorf("%s at %s = exit %d, %s, want a refusal that asks for the upgrade", limited, h.Name, code, stderr)
		}
	}
	m[2].Tool = c.old
	c.evict("w3")
	m[0].Ctl("service", "rollback", "--detach", "client")
	m[0].Ctl("zone", "update", "--egress-rm", "192.0.2.1:443", "--egress-add", "192.0.2.2:443", "team")
	awaitSameRecords(t, m[0].Sock, m[2].Sock, api.Kind_KIND_OPERATOR)
	testcluster.AwaitSuccess(t, &c.dana, "audit", "verify")
	// Under the old rules, the rollback has pinned the password, which would delay the next round.
	m[0].Ctl("service", "update", "--detach", "--secret-rm", "password", "--secret-add", "password", "client")

	before = c.stored() // The eviction has added a secret.
	upgrade(m[2])
	testcluster.AwaitOutput(t, m[0], "raise apply version", "audit", "ls", "--format", "{{.Action}}")
	for _, node := range []string{"w2", "w3"} { // Both were evicted under the old rules.
		testcluster.AwaitOutput(t, m[0], "a thief can still use an old value of secret key-of-"+node, "status")
	}
	c.create("limited", "w1", "exec sleep 100000", "--mode", "replicated-job", "--restart-condition", "none", "--job-timeout", "1s")
	m[0].Tool = c.old
	// The old wardenctl keeps the limit.
	m[0].Ctl("service", "update", "--detach", "--env-add", "A=1", "limited")
	testcluster.AwaitOutput(t, m[0], `Pending.*--job-timeout: its warden is older`, "service", "ps", "--no-trunc", "limited")
	m[0].Ctl("service", "rm", "limited")
	c.work("new") // The old worker and the old wardenctl follow the new rules.
	m[0].Tool = ""
	if _, stderr, code := m[0].Try("zone", "update", "--ipv6", "allow", "default"); code != 0 || !strings.Contains(stderr, "are upgraded: w1") {
		t.Errorf("zone update --ipv6 allow = exit %d, %s, want a warning of the old worker", code, stderr)
	}
	signer := c.clientAt(m[0], "WARDEN_GUARD_DIR="+c.path("charters"), "WARDEN_SIGN_KEY="+c.path("signer"))
	signer.refuses("zone update --ipv6 allow pci", "node g1 is too old")
	m[0].Tool = c.old
	upgrade(c.w, c.g)
	// The managers store a node's new version a moment after the node is back.
	testcluster.AwaitSuccess(t, signer, "zone", "update", "--yes", "--ipv6", "allow", "pci")
	c.dana.bin = ""
	testcluster.AwaitSuccess(t, &c.dana, "zone", "verify", "--hosts", "g1", "pci")
	c.rotate("by the new wardenctl")
	testcluster.AwaitSuccess(t, &c.dana, "audit", "verify")
	awaitStatus(t, &c.dana)
}

func newRenewing(t *testing.T, release string) *renewing {
	c := &renewing{newSecured(t, release), oidctest.New("https://forge.example")}
	m := c.m[0]
	m.Ctl("zone", "create", "--quota", "tasks=5", "--egress", "listed", "--egress-add", "192.0.2.1:443", "team")
	m.Ctl("zone", "update", "--protect", "agent", "team")
	m.Ctl("oidc", "add", "forge", "--issuer", c.provider.URL, "--keys", c.file("keys.json", string(c.provider.Keys())))
	m.Ctl("operator", "create", "ci", "--role", "deployer", "--zone", "team", "--oidc", "forge:repository_id=42")
	m.CtlIn("first", "secret", "create", "admin", "-")
	c.create("maker", "w1", "cat /run/secrets/seed >/run/next/password", "--makes", "password", "--seed", "seed", "--secret", "admin")
	testcluster.AwaitOutput(t, m, `(?m)^password 1$`, "secret", "ls", "--format", "{{.Name}} {{.Version}}")
	c.create("client", "w1", "exec sleep 100000", "--secret", "password", "--update-monitor", "100ms", "--rollback-monitor", "100ms")
	c.work("old")
	c.evict("w2")
	return c
}

// create creates a service that runs a script on one node.
func (c *secured) create(name, node, script string, flags ...string) {
	c.t.Helper()
	args := []string{"service", "create", "--detach", "--name", name, "--constraint", "node.hostname==" + node, "--stop-grace-period", "0s"}
	c.m[0].Ctl(append(append(args, flags...), "host", "sh", "-c", script)...)
}

// work deploys a release of client, changes the maker's login, and runs a round. A CI job then
// signs on, and is refused for its zone's quota.
func (c *renewing) work(release string) {
	c.t.Helper()
	m := c.m[0]
	m.Ctl("service", "update", "--detach=false", "--env-add", "RELEASE="+release, "client")
	m.CtlIn(release, "secret", "rotate", "admin", "-")
	m.Ctl("secret", "rotate", "--job", "password")

	token := c.provider.Token(m.Line("oidc", "ls", "--format", "{{.Audience}}"), map[string]any{"run_id": "7", "sha": "0123abc"})
	job := operator{c.t, testcluster.NewTool(c.t, "WARDEN_HOST=", "WARDEN_CONFIG="+c.path("job-"+release), "WARDEN_ID_TOKEN="+token), m.Tool}
	job.Ctl(strings.Fields(m.Line("oidc", "ls", "--format", "{{.Login}}"))[1:]...)
	const large = "service create --detach --zone team --name large --network none --replicas 6 host true"
	if _, stderr, code := job.Try(strings.Fields(large)...); code == 0 || !strings.Contains(stderr, "quota") {
		c.t.Errorf("%s = exit %d, %s, want a refusal for the quota", large, code, stderr)
	}
}

// evict joins an old worker, gives it the secret "key-of-NAME", and removes it as compromised. The
// secret then gets a new value.
func (c *renewing) evict(name string) {
	c.t.Helper()
	m, secret := c.m[0], "key-of-"+name
	c.HostOf(c.old, name).Join(m.Token("worker"), m)
	m.CtlIn("stolen", "secret", "create", secret, "-")
	c.create("holder", name, "exec sleep 100000", "--secret", secret)
	testcluster.AwaitRunning(c.t, m, "holder", 1)
	m.Ctl("node", "rm", "--compromised", name)
	m.Ctl("service", "rm", "holder")
	m.CtlIn("fresh", "secret", "rotate", secret, "-")
}
