package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/test/testcluster"
)

// TestUpgradeWithStolenValues replaces the managers of a cluster of the fifth release one by one.
// That release has evicted a node with the password of a stack. While one manager is old, a new
// leader deploys a second stack, and evicts its node too. After the upgrade, no deploy stores
// either password again.
func TestUpgradeWithStolenValues(t *testing.T) {
	t.Parallel()
	if *write {
		// The stored files also have the records of the earlier stories.
		c := newRenewing(t, fifthRelease)
		c.create("limited", "w1", "true", "--mode", "replicated-job", "--job-timeout", "1m")
		c.robStack("w3")
		c.store("testdata/fifth-release")
		return
	}
	c := newManagers(t, fifthRelease)
	m := c.m
	deploys := map[string][]string{"w2": c.robStack("w2")}
	for _, h := range m[:2] {
		c.restart(h, "")
		c.well(m[0], 3)
	}
	c.electNewManager(3)
	c.refusesCompanyCA()
	m[0].Tool = ""
	deploys["w3"] = c.robStack("w3")
	awaitSameRecords(t, m[0].Sock, m[2].Sock, api.Kind_KIND_OPERATOR)
	auditor := testcluster.NewTool(t, "WARDEN_HOST=unix://"+m[0].Sock, "WARDEN_CONFIG="+t.TempDir())
	testcluster.AwaitSuccess(t, &operator{t: t, tool: auditor}, "audit", "verify")

	c.restart(m[2], "")
	testcluster.AwaitOutput(t, m[0], "raise apply version", "audit", "ls", "--format", "{{.Action}}")
	testcluster.AwaitSuccess(t, m[0], companyRequest...)
	for node, deploy := range deploys { // Both were evicted under the old rules.
		testcluster.AwaitOutput(t, m[0], "a thief can still use an old value of secret "+node+"_pw, stolen from "+node, "status")
		// The leader makes the fingerprints a moment after it has raised the apply version.
		testcluster.Await(t, time.Minute, func() error {
			out, stderr, _ := m[0].Try(append(deploy, "--dry-run")...)
			if !strings.Contains(stderr, "keeps version 2") || !strings.Contains(stderr, "pw.txt") {
				return fmt.Errorf("the dry run does not name the file with the stolen value:\n%s%s", out, stderr)
			}
			return nil
		})
		for _, tool := range []string{c.old, ""} {
			m[0].Tool = tool
			m[0].Ctl(deploy...)
			if got := m[0].Line("secret", "inspect", "--format", "{{.CurrentVersion}}", node+"_pw"); got != "2" {
				t.Errorf("after a deploy with the wardenctl in %q, secret %s_pw has version %s, want 2", tool, node, got)
			}
		}
	}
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
