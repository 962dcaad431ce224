package e2e

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"warden/test/testcluster"
)

// The rounds of an eviction replace the tasks of the healthy nodes, although the brake holds the
// tasks of other nodes.
func TestEvictionWhileTheBrakeIsOn(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m := c.Host("m1")
	m.Ctl("swarm", "init", "--availability", "active")
	workers := []*testcluster.Host{c.Host("w1"), c.Host("w2"), c.Host("w3")}
	for _, w := range workers {
		w.Join(m.Token("worker"), m)
	}
	testcluster.AwaitCount(t, m, "Ready", 4, "node", "ls")
	m.Ctl("service", "create", "--detach=false", "--name", "job", "--constraint", "node.hostname==m1", "--makes", "pw", "--seed", "seed",
		"host", "cp", "/run/secrets/seed", "/run/next/pw")
	m.Ctl("service", "create", "--name", "app", "--replicas", "4", "--secret", "pw", "--update-monitor", "100ms", "host", "sleep", "1000")
	testcluster.AwaitRunning(t, m, "app", 4)
	for _, w := range workers[:2] {
		w.Signal(syscall.SIGSTOP)
		defer w.Signal(syscall.SIGCONT)
	}
	testcluster.AwaitCount(t, m, "the tasks of w1, w2 are not replaced yet", 1, "status")
	if out, stderr, code := m.Try("node", "rm", "--compromised", "--rotate", "w3"); !strings.Contains(out, "pw: version 3, made by job job") {
		t.Errorf("node rm --rotate = exit %d\n%s%s\nwant two rounds", code, out, stderr)
	}
	testcluster.AwaitCount(t, m, "the tasks of w1, w2 are not replaced yet", 1, "status")
}

// After renewals of both kinds, both clients roll back to the other release, and pin nothing.
func TestRollbackAfterRenewals(t *testing.T) {
	t.Parallel()
	m := newDockerHost(t, testcluster.New(t), "m1")
	m.Ctl("swarm", "init", "--availability", "active")
	m.Ctl("service", "create", "--detach=false", "--name", "job", "--makes", "pw", "--seed", "seed",
		"host", "cp", "/run/secrets/seed", "/run/next/pw")
	m.Ctl("secret", "create", "--generate", "--rotate-every", "3s", "key")
	m.Ctl("service", "create", "--detach=false", "--name", "app", "--secret", "pw", "--secret", "key", "--env", "RELEASE=1",
		"--update-monitor", "1ms", "--rollback-monitor", "1ms", "host", "sleep", "1000")
	runs := func(release string) {
		t.Helper()
		testcluster.AwaitCount(t, m, "RELEASE="+release, 1, "service", "exec", "app", "env")
	}
	m.Ctl("service", "update", "--env-add", "RELEASE=2", "app")
	runs("2")
	m.Ctl("secret", "rotate", "--job", "pw")
	version, _ := strconv.Atoi(m.Line("secret", "ls", "--filter", "name=key", "--format", "{{.Version}}"))
	testcluster.AwaitOutput(t, m, fmt.Sprintf(`"Version": %d\b`, version+1), "secret", "inspect", "key")
	m.Ctl("service", "rollback", "app")
	runs("1")
	for range 2 { // A pin would delay these rounds.
		m.Ctl("secret", "rotate", "--job", "pw")
	}
	m.docker("service inspect --format {{.PreviousSpec.TaskTemplate.ContainerSpec.Env}} app", "RELEASE=2")
	m.docker("service rollback --detach app", "app")
	runs("2")
}
