package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestUpgradeWithStolenValues upgrades the managers of a cluster that has evicted a node with the
// password of a stack. After the upgrade, no deploy stores that password again. The fifth release
// kept no fingerprint of it.
func TestUpgradeWithStolenValues(t *testing.T) {
	t.Parallel()
	fromLastAnd(t, []string{fifthRelease}, func(t *testing.T, release string) {
		c := newManagers(t, release)
		m, deploy := c.m[0], c.robStack("w2")
		for _, h := range c.m {
			c.restart(h, "")
			c.well(m, 3)
		}
		m.Tool = ""
		c.checkAuditCopies()
		testcluster.AwaitOutput(t, m, "a thief can still use an old value of secret w2_pw, stolen from w2", "status")
		// The leader makes the fingerprints a moment after it has raised the apply version.
		testcluster.Await(t, time.Minute, func() error {
			out, stderr, _ := m.Try(append(deploy, "--dry-run")...)
			if !strings.Contains(stderr, "keeps version 2") || !strings.Contains(stderr, "pw.txt") {
				return fmt.Errorf("the dry run does not name the file with the stolen value:\n%s%s", out, stderr)
			}
			return nil
		})
		for _, tool := range []string{released(t, lastRelease), ""} {
			m.Tool = tool
			m.Ctl(deploy...)
			if got := m.Line("secret", "inspect", "--format", "{{.CurrentVersion}}", "w2_pw"); got != "2" {
				t.Errorf("after a deploy with the wardenctl in %q, the secret has version %s, want 2", tool, got)
			}
		}
	})
}

// robStack joins an old worker, deploys a stack of the same name on it, and removes the worker as
// compromised. The stack's secret then gets a new value by hand, while its file keeps the stolen
// one. robStack returns the command that deploys the stack again.
func (c *cluster) robStack(node string) (deploy []string) {
	c.t.Helper()
	m, dir := c.m[0], c.t.TempDir()
	stack := fmt.Sprintf(`
services:
  db:
    image: host
    x-warden: {host_program: true}
    command: [sleep, "100000"]
    networks: [host]
    secrets: [pw]
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.hostname==%s]}}
networks: {host: {external: true}}
secrets: {pw: {file: pw.txt}}
`, node)
	for name, content := range map[string]string{"stack.yml": stack, "pw.txt": "stolen"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
	deploy = []string{"stack", "deploy", "--detach", "-c", filepath.Join(dir, "stack.yml"), node}
	c.HostOf(c.old, node).Join(m.Token("worker"), m)
	m.Ctl(deploy...)
	testcluster.AwaitRunning(c.t, m, node+"_db", 1)
	m.Ctl("node", "rm", "--compromised", node)
	m.Ctl("service", "scale", "--detach", node+"_db=0") // No node is left for its task.
	m.CtlIn("fresh", "secret", "rotate", node+"_pw", "-")
	return deploy
}
