package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// mixServices creates services for the old worker w while all managers are new. A service with
// only defaults runs there, and a service with a new setting waits. The caller calls upgraded after
// it has upgraded w.
func (c *networked) mixServices(w *bed.Host) (upgraded func()) {
	c.t.Helper()
	m := c.m[0]
	create := func(name string, flags ...string) {
		args := append([]string{"service", "create", "--detach", "--name", name, "--constraint", "node.hostname==" + w.Name, "--stop-grace-period", "0s"}, flags...)
		m.Ctl(append(args, "host", "sh", "-c", "echo $NODE $$; exec sleep 1000")...)
	}
	refusesExec := func(reason string) {
		c.t.Helper()
		testcluster.Await(c.t, time.Minute, func() error {
			if _, stderr, code := m.Try("service", "exec", "plain", "true"); code == 0 || !strings.Contains(stderr, "[unsupported]") || !strings.Contains(stderr, reason) {
				return fmt.Errorf("service exec = exit %d, %q, want a refusal with %q", code, stderr, reason)
			}
			return nil
		})
	}
	create("plain")
	create("Modern", "--init=false", "--env", "NODE={{.Node.Hostname}}")
	testcluster.AwaitRunning(c.t, m, "plain", 1)
	testcluster.AwaitOutput(c.t, m, `Pending.*its warden is older`, "service", "ps", "--no-trunc", "Modern")
	refusesExec("upgrade")
	c.publishFromRange(w)
	return func() {
		c.t.Helper()
		testcluster.AwaitOutput(c.t, m, `^`+w.Name+` 1\n$`, "service", "logs", "--raw", "Modern")
		refusesExec("--force")
		m.Ctl("service", "rm", "plain", "Modern")
	}
}

// publishFromRange checks that the old worker w answers at a port that the managers chose from a
// range.
func (c *networked) publishFromRange(w *bed.Host) {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), "stack.yml")
	if err := os.WriteFile(file, []byte(`
services:
  ranged:
    image: host
    x-warden: {host_program: true}
    init: true # The old worker cannot make a program process 1.
    command: [`+bed.EchoPath+`, serve, ranged, "80"]
    ports: [{target: 80, published: "8000-8002"}]
    deploy: {placement: {constraints: [node.hostname==`+w.Name+`]}}
`), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.m[0].Ctl("stack", "deploy", "--detach", "-c", file, "mix")
	bed.AwaitTasks(c.t, time.Minute, 1, "the first port of the range", func() (bed.Answer, error) { return c.client.Call("tcp", w.IP+":8000") })
	c.m[0].Ctl("stack", "rm", "--detach=false", "mix")
}
