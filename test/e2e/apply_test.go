package e2e

import (
	"strings"
	"testing"

	"warden/test/testcluster"
)

// TestApply takes a file through a review by an auditor, a refusal, and a handover between admins.
func TestApply(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	m := testcluster.New(t).Host("m1")
	m.Ctl("swarm", "init")
	m.Ctl("zone", "create", "prod")
	m.Ctl("zone", "create", "--name-prefix", "shop", "old")
	m.Ctl("service", "create", "--detach", "--no-resolve-image", "--zone", "prod", "--name", "web", "host", "sleep", "1000")
	alice, bob := m.Invite("alice", "--role", "admin"), m.Invite("bob", "--role", "auditor")
	m.Ctl("operator", "update", "alice", "--grant-add", "viewer:old")
	apply := func(as *testcluster.Operator, file, flags string, exit int, texts ...string) {
		t.Helper()
		stdout, stderr, code := as.TryIn(file, strings.Fields("swarm apply - "+flags)...)
		t.Logf("swarm apply %s\n%s%s", flags, stdout, stderr)
		for _, text := range texts {
			if code != exit || strings.Count(stdout+stderr, text) != 1 {
				t.Fatalf("swarm apply %s = exit %d; want exit %d, and %q once", flags, code, exit, text)
			}
		}
	}
	const file = `settings: {cert-expiry: 30d, identity-ttl: 7d}
zones:
  prod: {image: [registry.example/*], name-prefix: [shop]}
operators:
  bob: {grant: [admin]}
  ci: {grant: ["deployer:prod"]}
`
	before := bob.Ctl("swarm", "export")
	apply(bob, file, "--dry-run --prune", 0, "+ grant: admin  (widens access)", "cannot start new ones: web", "have not tried")
	apply(bob, file, "--check", 1, "! operator alice", "the cluster differs")
	apply(bob, file, "--yes", 3, "only an admin")
	testcluster.AwaitOutput(t, m, "denied", "audit", "ls", "--operator", "bob")
	apply(alice, file, "--yes", 3, "standard input:3: ", "overlaps with what zone old owns")
	// The operator of a refused zone is no further fault.
	apply(alice, "zones: {new: {name-prefix: [shop]}}\noperators: {ci: {grant: ['deployer:new']}}", "--yes", 3, "error: ", "refuse 1 step")
	apply(alice, file, "--prune", 2, "repeat the command with --yes")
	apply(alice, strings.Replace(file, "bob", "carol", 1), "--prune --yes", 3, "the last admin")
	apply(bob, before, "--check", 0, "agree")

	apply(alice, file, "--prune --yes", 0, "cannot start new ones: web", "use the node's network", "agree")
	apply(bob, file, "--check", 0, "agree")
	wantRefusal(t, alice, "", "zone", "ls")
}
