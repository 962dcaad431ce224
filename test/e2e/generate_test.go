package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestGeneratedSecret follows a generated secret through a rotation, the theft of a worker and the
// theft of a manager. Only tasks ever have its values.
func TestGeneratedSecret(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m, m2 := c.Host("m1"), c.Host("m2")
	m.Ctl("swarm", "init")
	m2.Join(m.Token("manager"), m)
	c.Host("w1").Join(m.Token("worker"), m)
	c.Host("w2").Join(m.Token("worker"), m)
	testcluster.AwaitSuccess(t, m2, "secret", "ls")
	m2.Ctl("secret", "create", "db", "--generate", "--length", "40", "--alphabet", "hex")
	m.Ctl("secret", "create", "unused", "--generate")
	m.CtlIn("one", "secret", "create", "typed", "-")
	for service, node := range map[string]string{"stolen": "w1", "app": "w2"} {
		m.Ctl("service", "create", "--name", service, "--constraint", "node.hostname=="+node, "--secret", "source=db,on-change=none", "host", "sleep", "1000")
		testcluster.AwaitRunning(t, m, service, 1)
	}

	// The task prints its value in capitals, so that any output with the value itself is a leak.
	var values []string
	awaitNewValue := func() {
		t.Helper()
		testcluster.Await(t, time.Minute, func() error {
			out, stderr, _ := m.Try("service", "exec", "app", "sh", "-c", "tr a-f A-F </run/secrets/db")
			value := strings.ToLower(out)
			if !regexp.MustCompile(`^[0-9a-f]{40}$`).MatchString(value) || slices.Contains(values, value) {
				return fmt.Errorf("the task has %q, %s; want 40 new hex digits", value, stderr)
			}
			values = append(values, value)
			return nil
		})
	}
	awaitNewValue()
	m2.Ctl("secret", "rotate", "db", "--generate")
	awaitNewValue()
	awaitRolled(t, m, "stolen", 1)

	if out := m.Ctl("node", "rm", "--compromised", "--rotate", "w1"); !strings.Contains(out, "not shown: db.\nThe other side") {
		t.Errorf("the removal of the worker says\n%s\nwant only db generated again", out)
	}
	awaitNewValue()
	out, stderr, code := m.Try("node", "rm", "--compromised", "--rotate", "m2")
	if code != 3 || !strings.Contains(out, "not shown: db, unused.\n") || !strings.Contains(stderr, "secret rotate typed FILE") {
		t.Errorf("the removal of the manager = exit %d\n%s%s\nwant two secrets generated again, and one left to do", code, out, stderr)
	}
	awaitNewValue()

	testcluster.AwaitOutput(t, m, `db 4 yes\ntyped 1 \nunused 2 yes`, "secret", "ls", "--format", "{{.Name}} {{.Version}} {{.Generated}}")
	testcluster.AwaitOutput(t, m, `Generated:\s+Length:\s+40\s+Alphabet:\s+hex`, "secret", "inspect", "--pretty", "db")
	testcluster.AwaitOutput(t, m, `secret_version=4 generated=true`, "audit", "ls")
	testcluster.AwaitOutput(t, m, `"generated"`, "audit", "export")
	testcluster.AwaitOutput(t, m, `secret`, "events", "--since", "1h", "--until", "0s")

	m.CtlIn(`db://{{secret "db"}}`, "secret", "create", "--template-driver", "golang", "url", "-")
	m.Ctl("service", "create", "--name", "templated", "--secret", "db", "--secret", "url", "host", "sleep", "1000")
	testcluster.AwaitRunning(t, m, "templated", 1)
	out, stderr, _ = m.Try("node", "rm", "--compromised", "--rotate", "--generate", "w2", "mistyped")
	if strings.Contains(out, "url: ") || !strings.Contains(stderr, "url is a template") || !strings.Contains(stderr, "its removal needs --rotate too") {
		t.Errorf("the removal with --generate says\n%s%s\nwant the template kept, and a warning about the node that stays", out, stderr)
	}
	said := c.Said()
	for i, value := range values {
		if strings.Contains(said, value) {
			t.Errorf("an output or a log has the value of version %d", i+1)
		}
	}
}
