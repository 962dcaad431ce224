package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// An operator of one zone deploys a stack, changes its secret and its spec at once, reads the logs,
// takes that deploy back, makes a bad update, and removes the stack.
func TestStack(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m, w := c.Host("m1"), c.Host("w1")
	m.Ctl("swarm", "init")
	m.Ctl("zone", "create", "prod")
	w.Join(m.Token("--zone", "prod", "worker"), m)
	dana := m.Invite("dana", "--role", "deployer", "--zone", "prod")

	dir := t.TempDir()
	deploy := func(secret, command string, flags ...string) (stdout, stderr string, code int) {
		for name, content := range map[string]string{"key": secret, "stack.yml": `
x-program: &program {image: host, x-warden: {host_program: true}, networks: [host], stop_grace_period: 1s}
services:
  web:
    <<: *program
    command: [sh, -c, "cat /run/secrets/key | wc -c; ` + command + `"]
    secrets: [key]
    deploy: {update_config: {monitor: 2s, failure_action: rollback}}
  setup: {<<: *program, command: [echo, ready], deploy: {mode: replicated-job}}
networks: {host: {external: true}}
secrets: {key: {file: key}}
`} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return dana.Try(append([]string{"stack", "deploy", "--detach=false", "-c", filepath.Join(dir, "stack.yml"), "app"}, flags...)...)
	}
	expect := func(wantCode int, want string) func(string, string, int) {
		return func(stdout, stderr string, code int) {
			t.Helper()
			if code != wantCode || !strings.Contains(stdout+stderr, want) || strings.Contains(stdout+stderr, canary) {
				t.Fatalf("wardenctl = exit %d\n%s%s\nwant exit %d and %q", code, stdout, stderr, wantCode, want)
			}
		}
	}
	expect(3, "dana may not deploy in zone default")(deploy(canary, "exec sleep 1000", "--zone", "default"))
	expect(0, "created service app_web in zone prod")(deploy(canary, "exec sleep 1000"))
	expect(0, "app: nothing changed")(deploy(canary, "exec sleep 1000"))

	expect(0, "updated secret app_key")(deploy(strings.Repeat("x", 777), "exec sleep 1001"))
	if tasks := dana.Ctl("stack", "ps", "--filter", "name=app_web", "--format", "{{.DesiredState}}", "app"); tasks != "Running\nShutdown\n" {
		t.Errorf("the tasks are %q, want one that was replaced once", tasks)
	}
	testcluster.AwaitOutput(t, m, `\b777\b`, "service", "logs", "--raw", "app_web")
	testcluster.AwaitOutput(t, m, `(?ms)^app_setup\.1\.\w+@w1 +\| ready$.*^app_web\.1\.\w+@w1 +\| 777$`, "stack", "logs", "app")
	if out := dana.Ctl("stack", "logs", "--raw", "app", "setup"); out != "ready\n" {
		t.Errorf("stack logs --raw app setup = %q, want only the line of that service", out)
	}
	expect(1, `stack app has no service "wbe"`)(dana.Try("stack", "logs", "app", "wbe"))
	expect(1, `there is no stack "app_web"`)(dana.Try("stack", "logs", "app_web"))

	viewer := m.Invite("vera", "--role", "viewer", "--zone", "prod")
	expect(3, "vera may not")(viewer.Try("stack", "logs", "app"))
	expect(3, "vera may not")(viewer.Try("stack", "rollback", "app"))
	expect(0, "rolled back service app_web")(dana.Try("stack", "rollback", "--detach=false", "app"))
	testcluster.AwaitOutput(t, m, fmt.Sprintf(`777\s+%d\b`, len(canary)), "stack", "logs", "--raw", "app", "app_web")

	expect(1, "the update failed and was rolled back")(deploy(strings.Repeat("x", 777), "exit 7"))
	expect(0, "app_web (already rolled back)")(dana.Try("stack", "rollback", "app"))
	expect(0, "removed secret app_key")(dana.Try("stack", "rm", "--detach=false", "app"))
	if left := m.Ctl("service", "ls", "-q") + m.Ctl("secret", "ls", "-q"); left != "" {
		t.Errorf("the stack has left %q", left)
	}
}
