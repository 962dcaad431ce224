package e2e

import (
	"strings"
	"testing"

	"warden/test/testcluster"
)

// The theft of a host is noticed after its node was removed. A rollback then undoes the rotation.
func TestATheftThatIsNoticedLate(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m, w1 := c.Host("m"), c.Host("w1")
	m.Ctl("swarm", "init")
	w1.Join(m.Token("worker"), m)
	c.Host("w2").Join(m.Token("worker"), m)
	id := m.Line("node", "inspect", "--format", "{{.ID}}", "w1")
	m.CtlIn("value", "secret", "create", "db", "-")
	m.Ctl(strings.Fields("service create --detach --network host --name web --mode global --update-monitor 1s --secret db host sleep 1000")...)
	testcluster.AwaitRunning(t, m, "web", 2)
	m.Ctl("node", "rm", "--force", "w1")
	wantWords(t, "the nodes of that name", m.Ctl("audit", "ls", "--kind", "node", "--object", "w1", "--format", "{{.ID}} {{.Name}}"), id[:12])

	out, stderr, code := m.Try("node", "rm", "--compromised", "--rotate", "--generate", "w1")
	if t.Log(out, stderr); code != 0 {
		t.Fatalf("node rm --compromised of a removed node = exit %d", code)
	}
	wantWords(t, "the report", out, "marked the node as compromised", "revoked each join token", "may be incomplete", "db: version 2")

	const pin = "service web pins db@1, which the compromised node w1 had"
	_, stderr, _ = m.Try("service", "rollback", "--detach", "web")
	wantWords(t, "the rollback", stderr, pin)
	awaitStatus(t, m, false, pin)
	m.Ctl("service", "update", "--detach", "--secret-rm", "db@1", "--secret-add", "db", "web")
	awaitStatus(t, m, true, "")
}

// A person's TLS key and API key are stolen. The story follows the printed steps to the end.
func TestAnIncidentEndsWithTheStolenValues(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m := c.Host("m")
	m.Ctl("swarm", "init")
	c.Host("w1").Join(m.Token("worker"), m)
	m.CtlIn(m.Ctl("swarm", "ca"), "secret", "create", "tls", "-")
	m.CtlIn("value", "secret", "create", "api-key", "-")
	m.Ctl(strings.Fields("service create --detach --network host --name web --secret tls --secret api-key host sleep 1000")...)
	testcluster.AwaitRunning(t, m, "web", 1)

	out, stderr, code := m.Try("node", "rm", "--compromised", "--rotate", "--generate", "w1")
	if t.Log(out, stderr); code != 3 || strings.Contains(out, "tls: version 2") {
		t.Fatalf("node rm --generate with a certificate = exit %d, want 3 and no new version", code)
	}
	wantWords(t, "the errors", stderr, "secret tls: it holds a key or certificate in PEM", "their random ones: api-key.")
	wantWords(t, "the report", out, "secret tls, stolen from w1 (valid certificates: serial ",
		"an old value of secret api-key, stolen from w1: revoke the stolen value at its issuer")
	wantRefusal(t, m, "still the current one", "secret", "revoked", "tls")

	m.Ctl("service", "rm", "web")
	m.CtlIn("another", "secret", "rotate", "tls", "-")
	awaitStatus(t, m, true, "`wardenctl secret revoked tls`")
	m.Ctl("secret", "revoked", "tls", "api-key")
	m.Ctl("secret", "revoked", "--node", "w1")
	if status := m.Ctl("status"); strings.Contains(status, "a thief") {
		t.Errorf("status after all steps:\n%s", status)
	}
	wantWords(t, "the audit log", m.Ctl("audit", "ls", "--object", "api-key"), "confirm revocation")
}

func TestTheKeysOfAStolenManagerStayListed(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m := c.Host("m")
	m.Ctl("swarm", "init", "--autolock")
	c.Host("m2").Join(m.Token("manager"), m)
	testcluster.AwaitOutput(t, m, `m2 Reachable`, "node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
	const root, unlock = "the root CA key, stolen from m2", "the unlock key, if it was entered on m2"
	wantWords(t, "the report", m.Ctl("node", "rm", "--compromised", "m2"), root, unlock)
	m.Ctl("secret", "revoked", "--node", "m2")
	for entry, command := range map[string]string{root: "ca", unlock: "unlock-key"} {
		awaitStatus(t, m, true, entry)
		m.Ctl("swarm", command, "--rotate")
		if status, _, _ := m.Try("status"); strings.Contains(status, entry) {
			t.Errorf("status after `swarm %s --rotate`:\n%s", command, status)
		}
	}
}
