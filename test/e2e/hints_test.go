package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// Each report of a paused update names the logs and the way back, and `service explain` says why
// tasks fail.
func TestHintsAboutFailingTasks(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m, w := c.Host("m1"), c.Host("w1")
	m.Ctl("swarm", "init")
	w.Join(m.Token("worker"), m)
	file := filepath.Join(t.TempDir(), "stack.yml")
	write := func(command, monitor string) {
		if err := os.WriteFile(file, []byte(`
services:
  web: {image: host, x-warden: {host_program: true}, networks: [host], command: [sh, -c, "`+command+`"],
    deploy: {update_config: {monitor: `+monitor+`}}}
networks: {host: {external: true}}
`), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	deploy := []string{"stack", "deploy", "--detach=false", "-c", file, "app"}
	write("exec sleep 1000", "1s")
	m.Ctl(deploy...)
	testcluster.AwaitOutput(t, m, `^completed`, "service", "inspect", "--format", "{{.UpdateStatus.State}}", "app_web")
	write("exit 1", "1m") // The monitor period must outlast a late report of the failure.
	for _, args := range [][]string{deploy, {"stack", "ps", "app"}, {"service", "ps", "app_web"}, {"service", "inspect", "--pretty", "app_web"},
		{"service", "explain", "app_web"}, {"service", "rebalance", "app_web"}, {"status"}, {"service", "update", "--detach=false", "app_web"}} {
		out, stderr, _ := m.Try(args...)
		if out += stderr; !strings.Contains(out, "`wardenctl service logs app_web`") || !strings.Contains(out, "`wardenctl service rollback app_web`") {
			t.Errorf("%s says %q, want the commands for the logs and the rollback", args, out)
		}
	}
	m.Ctl("service", "rollback", "--detach=false", "app_web")

	m.Ctl("service", "create", "--name", "crash", "host", "sh", "-c", "exit 3")
	testcluster.Await(t, 40*time.Second, func() error {
		out, stderr, _ := m.Try("service", "explain", "crash")
		if !strings.Contains(stderr, "times in a row: exit code 3") || strings.Contains(stderr, "would take") ||
			!strings.Contains(out, "the node is paused or drained") {
			return fmt.Errorf("service explain says %s%s", out, stderr)
		}
		return nil
	})
}

// A command that changes several nodes warns only of the number of managers that it leaves.
func TestHintsAboutTheNumberOfManagers(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := &six{Cluster: testcluster.New(t)}
	m := c.Host("m1")
	m.Ctl("swarm", "init")
	for _, name := range []string{"a", "b"} {
		c.Host(name).Join(m.Token("worker"), m)
	}
	// A node can be promoted once it has reported its version.
	testcluster.AwaitOutput(t, m, `^(Ready \S+\n){3}$`, "node", "ls", "--format", "{{.Status}} {{.EngineVersion}}")
	for _, step := range []struct {
		command  string
		managers int
	}{{"promote a b", 3}, {"demote b nobody", 2}, {"promote b", 3}, {"rm --force b nobody", 2}, {"demote a", 1}} {
		var stderr string
		testcluster.Await(t, 40*time.Second, func() error {
			if _, stderr, _ = m.Try(strings.Fields("node " + step.command)...); strings.Contains(stderr, "[conflict]") ||
				strings.Contains(stderr, "[no-quorum]") {
				return fmt.Errorf("node %s: %s", step.command, stderr)
			}
			return nil
		})
		if got, want := strings.Count(stderr, "use an odd number"), 1-step.managers%2; got != want {
			t.Errorf("node %s leaves %d managers, and says %q", step.command, step.managers, stderr)
		}
		c.awaitVoters(t, m, step.managers)
	}
}
