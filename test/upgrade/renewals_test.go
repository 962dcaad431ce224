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

// TestUpgradeWithRenewals replaces the daemons of a cluster one by one. While one manager of the
// last release is left, a new leader runs rounds and evicts a node.
func TestUpgradeWithRenewals(t *testing.T) {
	t.Parallel()
	fromLastAnd(t, []string{fourthRelease}, upgradeWithRenewals)
}

func upgradeWithRenewals(t *testing.T, release string) {
	c := newRenewing(t, release)
	m := c.m
	if *write && release == lastRelease {
		c.create("limited", "w1", "true", "--mode", "replicated-job", "--job-timeout", "1m")
		c.robStack("w3")
		c.store("testdata/sixth-release")
		return
	}
	before, evicted := c.stored(), []string{"w2"}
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
	if release == lastRelease {
		upgrade(m[0], m[1])
		c.electNewManager(5)
		m[0].Tool = ""
		c.work("mixed")
		c.evict("w3")
		m[0].Ctl("service", "rollback", "--detach=false", "client")
		m[0].Ctl("zone", "update", "--egress-rm", "192.0.2.1:443", "--egress-add", "192.0.2.2:443", "team")
		awaitSameRecords(t, m[0].Sock, m[2].Sock, api.Kind_KIND_OPERATOR)
		testcluster.AwaitSuccess(t, &c.dana, "audit", "verify")
		before, evicted = c.stored(), append(evicted, "w3") // The eviction has added a secret.
		upgrade(m[2])
		c.checkAuditCopies()
		m[0].Tool = c.old
		c.work("new") // The old worker and the old wardenctl follow the new rules.
	} else {
		c.upgradeManagers(5)
	}
	for _, node := range evicted {
		testcluster.AwaitOutput(t, m[0], "a thief can still use an old value of secret key-of-"+node, "status")
	}
	upgrade(c.w, c.g)
	m[0].Tool, c.dana.bin = "", ""
	c.work("upgraded")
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
