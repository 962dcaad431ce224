package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"warden/test/testcluster"
)

func wantWords(t *testing.T, what, got string, words ...string) {
	t.Helper()
	for _, word := range words {
		if !strings.Contains(got, word) {
			t.Errorf("%s lacks %q:\n%s", what, word, got)
		}
	}
}

// TestAnEvictedHostStaysOut: a host vanishes with a secret and a token. The views name the secret,
// and after the eviction the token is worthless.
func TestAnEvictedHostStaysOut(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m, w1, w2 := c.Host("m"), c.Host("w1"), c.Host("w2")
	m.Ctl("swarm", "init")
	token := m.Token("worker")
	w1.Join(token, m)
	id := m.Line("node", "inspect", "--format", "{{.TokenID}}", "w1")
	m.CtlIn("value", "secret", "create", "db", "-")
	m.Ctl(strings.Fields("service create --detach --network host --name db --secret db --constraint node.role==worker host sleep 1000")...)
	testcluster.AwaitRunning(t, m, "db", 1)
	w2.Join(token, m)

	w1.Stop()
	awaitStatus(t, m, false, `w1 \(\w+\): is down, and may still have these secrets: db\.`)
	testcluster.AwaitOutput(t, m, "Orphaned", "node", "ps", "w1")
	testcluster.AwaitOutput(t, m, `May still have: +db\n`, "node", "inspect", "--pretty", "w1")
	testcluster.AwaitOutput(t, m, `On nodes that are down: +w1\n`, "secret", "inspect", "--pretty", "db")
	testcluster.AwaitOutput(t, m, `may still have these secrets:\n +db\n`, "node", "rm", "--dry-run", "w1")

	out, stderr, _ := m.Try("node", "rm", "--force", "w2")
	if wantWords(t, "a plain node rm", stderr, "swarm token revoke "+id); out != "w2\n" {
		t.Errorf("a plain node rm prints %q, want only the name", out)
	}
	out = m.Ctl("node", "rm", "--compromised", "w1")
	t.Log(stderr, out)
	wantWords(t, "the report", out, "revoked each join token that the host can have: ", id, "tunnel key: ", "settings of tasks: ")

	w1.Start()
	w1.Try("swarm", "leave", "--force") // It fails if the node has already heard of its removal.
	_, stderr, _ = w1.Try("swarm", "join", "--token", token, m.Address)
	wantWords(t, "a join with the old token", stderr, "[revoked]")
}

// TestTheRemovalOfAManagerSaysFirstWhatStops follows the manual's steps for replacing a manager.
func TestTheRemovalOfAManagerSaysFirstWhatStops(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m1, m2 := c.Host("m1", "--docker-listen", testcluster.Address(2376)), c.Host("m2")
	m1.Ctl("swarm", "init")
	m2.Join(m1.Token("manager"), m1)
	testcluster.AwaitOutput(t, m1, "Reachable", "node", "ls")
	alice := m1.Invite("alice", "--role", "auditor")
	export := []string{"context", "export", "--docker", "alice", filepath.Join(c.Dir, "folder")}
	testcluster.AwaitSuccess(t, alice, export...)
	testcluster.AwaitSuccess(t, m1, "node", "demote", "m2")

	const owner = "alice (1 exported key)"
	out := m1.Ctl("node", "rm", "--dry-run", "m2")
	wantWords(t, "the dry run", out, owner, "all join tokens", "Nothing was changed.")
	asked, err := typed(t, m1, "n", "node", "rm", "--force", "m2")
	if wantWords(t, "the question", asked, owner, "[y/N]"); err == nil {
		t.Fatal("node rm has succeeded after the answer no")
	}
	report, stderr, _ := m1.Try("node", "rm", "--force", "m2")
	t.Log(out, report)
	wantWords(t, "the warning for a script", stderr, owner)
	wantWords(t, "the report", report, owner, "API CA key: replaced")
	testcluster.AwaitOutput(t, m1, "exported before the API CA was replaced: alice", "status")
	testcluster.AwaitSuccess(t, alice, export...)
	if status, _, _ := m1.Try("status"); strings.Contains(status, "API CA") {
		t.Errorf("status names the folder after its new export:\n%s", status)
	}
}
