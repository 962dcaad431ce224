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
