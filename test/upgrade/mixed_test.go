package upgrade

import (
	"fmt"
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
	return func() {
		c.t.Helper()
		testcluster.AwaitOutput(c.t, m, `^`+w.Name+` 1\n$`, "service", "logs", "--raw", "Modern")
		refusesExec("--force")
		m.Ctl("service", "rm", "plain", "Modern")
	}
}
