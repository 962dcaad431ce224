package e2e

import (
	"strings"
	"testing"

	"warden/test/testcluster"
)

// cutStream returns the output of a stream that has shown the text, and was then denied. start
// gives access for the period, and starts the stream. If the access ends before the stream shows
// the text, as it may on a busy machine, cutStream tries a longer period.
func cutStream(t *testing.T, text string, start func(period string) *testcluster.Running) (output string) {
	t.Helper()
	for _, period := range []string{"3s", "10s", "30s"} {
		stream := start(period)
		code := stream.Wait()
		if output = stream.Output(); code != 3 {
			t.Fatalf("the stream after the end of its access = exit %d, %s; want exit 3", code, output)
		}
		if strings.Contains(output, text) {
			return output
		}
	}
	t.Fatalf("the stream has never shown %q: %s", text, output)
	return ""
}

// TestRolesForAnIncident gives a viewer the two narrow roles for a while.
func TestRolesForAnIncident(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m, w := c.Host("m1"), c.Host("w1")
	m.Ctl("swarm", "init")
	m.Ctl("zone", "create", "prod")
	w.Join(m.Token("worker", "--zone", "prod"), m)
	m.Ctl("service", "create", "--no-resolve-image", "--zone", "prod", "--name", "web", "--env", "PASSWORD="+canary,
		"host", "sh", "-c", "echo hello; exec sleep 1000")
	testcluster.AwaitRunning(t, m, "web", 1)
	alice := m.Invite("alice", "--role", "viewer", "--zone", "prod")
	wantRefusal(t, alice, "--grant-add observer:prod", "service", "logs", "web")

	m.Ctl("operator", "update", "alice", "--grant-add", "observer:prod", "--grant-add", "drainer:prod", "--for", "4h")
	if got := alice.Ctl("service", "inspect", "web"); strings.Contains(got, canary) || !strings.Contains(got, "PASSWORD=(hidden)") {
		t.Errorf("an observer's inspect = %s, want the value hidden", got)
	}
	testcluster.AwaitOutput(t, alice, "hello", "service", "logs", "web")
	wantRefusal(t, alice, "deployer:prod", "service", "scale", "web=2")
	wantRefusal(t, alice, "maintainer:prod", "node", "update", "--label-add", "a=b", "w1")
	wantRefusal(t, alice, "maintainer:prod", "swarm", "join-token", "worker")

	// A second --for moves the end. The subscriber connects after that change, so only the end cuts
	// it.
	said := cutStream(t, "hello", func(period string) *testcluster.Running {
		m.Ctl("operator", "update", "alice", "--grant-add", "observer:prod", "--for", period)
		return alice.Start("service", "logs", "-f", "web")
	})
	if !strings.Contains(said, "grant") {
		t.Errorf("the subscriber after the end says %s, want it to name the grant", said)
	}
	testcluster.AwaitOutput(t, m, "end grant", "audit", "ls", "--object", "alice")
	if got := alice.Line("whoami", "--format", "{{.Grants}}"); !strings.HasPrefix(got, "drainer:prod (until ") || !strings.HasSuffix(got, ") viewer:prod") {
		t.Errorf("the grants after the end = %q", got)
	}

	alice.Ctl("node", "update", "--availability", "drain", "w1")
	if got := alice.Ctl("node", "rm", "--compromised", "w1"); !strings.Contains(got, "those of zone prod are revoked") {
		t.Errorf("a drainer's report = %s, want it to say that the tokens are revoked", got)
	}
}
