package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestStats reads the usage of a task with wardenctl and with the docker command. wardenctl asks
// both managers, so one of them must relay the call. The test then kills the task's node.
func TestStats(t *testing.T) {
	testcluster.Root(t)
	testcluster.Need(t, "docker")
	t.Parallel()
	c := testcluster.New(t)
	m1, m2 := newDockerHost(t, c, "m1"), c.Host("m2")
	m1.Ctl("swarm", "init")
	m2.Join(m1.Token("manager"), m1.Host)
	w := c.Host("w1")
	w.Join(m1.Token("worker"), m1.Host)
	// The program holds 32 MiB, and would use a whole processor without its limit.
	m1.Ctl("service", "create", "--name", "busy", "--constraint", "node.hostname==w1", "--limit-cpu", "0.05", "--limit-memory", "128M",
		"host", "perl", "-e", `my $held = "x"; $held x= 32 << 20; 1 while 1`)
	const cpu, memory = `([1-9]|1\d)\.\d+%`, `[3-5]\d(\.\d+)?MiB / 128MiB`
	for _, m := range []*testcluster.Host{m1.Host, m2} {
		testcluster.AwaitOutput(t, m, `busy\.1 +w1 +`+cpu+` +`+memory+` +\d+ `, "service", "stats", "--no-stream", "busy")
	}
	testcluster.AwaitOutput(t, m2, `(?s)m1 +0 .*w1 +1 +`+cpu+` / \d+% `, "node", "stats", "--no-stream")
	shown := regexp.MustCompile(`busy\.1\.\w+ +` + cpu + ` +` + memory)
	testcluster.Await(t, time.Minute, func() error {
		if out := m1.docker("stats --no-stream", `busy\.1`); !shown.MatchString(out) {
			return fmt.Errorf("docker stats printed %s", out)
		}
		return nil
	})

	w.Kill()
	testcluster.Await(t, time.Minute, func() error {
		out, errs, code := m2.Try("service", "stats", "--no-stream")
		if code != 1 || !strings.Contains(out, "0 of 1") || !strings.Contains(errs, "no figures from node w1: the node has no session") {
			return fmt.Errorf("service stats = exit %d, %q, %q, want the table and an error about w1", code, out, errs)
		}
		return nil
	})
}
