package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestRounds runs makers and scheduled jobs on real nodes, through a manager that does not lead.
func TestRounds(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	leader, m := c.Host("m1"), c.Host("m2")
	leader.Ctl("swarm", "init")
	m.Join(leader.Token("manager"), leader)
	for _, name := range []string{"w1", "w2"} {
		c.Host(name).Join(leader.Token("worker"), m)
	}
	testcluster.AwaitSuccess(t, m, "secret", "ls")
	refused := func(want string, args ...string) {
		t.Helper()
		if _, stderr, code := m.Try(args...); code == 0 || !strings.Contains(stderr, want) {
			t.Errorf("wardenctl %q = exit %d, %s; want a failure with %q", args, code, stderr, want)
		}
	}

	// The job takes its script from a config, so that each round can do something else.
	const good = "cp /run/secrets/seed /run/next/pw"
	m.CtlIn(good, "config", "create", "script", "-")
	m.Ctl("secret", "create", "--generate", "admin")
	m.Ctl("service", "create", "--detach=false", "--name", "job", "--config", "source=script,target=/run/script", "--secret", "admin",
		"--makes", "pw", "--seed", "seed", "--every", "30d", "--restart-delay", "1h", "host", "sh", "/run/script")
	m.Ctl("service", "create", "--name", "app", "--replicas", "2", "--secret", "source=pw,on-change=none", "host", "sleep", "1000")
	testcluster.AwaitRunning(t, m, "app", 2)
	if out := m.Ctl("secret", "rotate", "--job", "pw"); !strings.Contains(out, "pw: version 2, made by job job") {
		t.Errorf("secret rotate --job says %q, want version 2", out)
	}
	value := strings.TrimSpace(m.Ctl("service", "exec", "app", "sh", "-c", "tr a-zA-Z n-za-mN-ZA-M </run/secrets/pw"))
	testcluster.AwaitOutput(t, m, `pw 2 .* ago job: in 4 weeks`, "secret", "ls", "--format", "{{.Name}} {{.Version}} {{.Renewed}} {{.Next}}")
	testcluster.AwaitOutput(t, m, `finish round .* task/job.1 +node=\w+ hostname=w\d`, "audit", "ls")

	for want, script := range map[string]string{
		"wrote no new value": "true",
		"exit code 7":        good + "; exit 7",
		"link":               "ln -s /run/secrets/admin /run/next/pw",
		`"admin"`:            good + "; echo mine >/run/next/admin",
		"512000":             "head -c 512001 /dev/zero >/run/next/pw",
	} {
		m.CtlIn(script, "config", "rotate", "script", "-")
		refused(want, "secret", "rotate", "--job", "--new-seed", "pw")
	}
	m.CtlIn("sleep 1000", "config", "rotate", "script", "-")
	refused("--makes-timeout", "service", "update", "--detach=false", "--makes-timeout", "1s", "--force", "job")
	if out, _, code := m.Try("status"); code == 0 || !strings.Contains(out, "rounds have failed") {
		t.Errorf("status = exit %d\n%s\nwant the failing job", code, out)
	}
	testcluster.AwaitOutput(t, m, `pw 2 job: .*\d+ failed`, "secret", "ls", "--format", "{{.Name}} {{.Version}} {{.Next}}")
	m.Ctl("service", "update", "--makes-timeout", "0", "job")
	m.CtlIn(good, "config", "rotate", "script", "-")
	testcluster.AwaitOutput(t, m, `pw 3 job: in`, "secret", "ls", "--format", "{{.Name}} {{.Version}} {{.Next}}")

	// The job's node also had the admin's password, which a random value would destroy.
	host, _, _ := strings.Cut(m.Ctl("service", "ps", "--format", "{{.Node}}", "job"), "\n")
	out, stderr, code := m.Try("node", "rm", "--compromised", "--rotate", "--generate", host)
	if code != 3 || !strings.Contains(out, "pw: version 5, made by job job") || !strings.Contains(stderr, "secret admin, which job job uses") {
		t.Errorf("node rm --rotate = exit %d\n%s%s\nwant two rounds, and the admin's password named", code, out, stderr)
	}
	testcluster.AwaitOutput(t, m, `admin 1\n`, "secret", "ls", "--format", "{{.Name}} {{.Version}}")

	// Each run takes longer than the period, and fails if another run holds the lock.
	lock := "exec python3 -c 'import socket, time; s = socket.socket(socket.AF_UNIX); s.bind(b\"\\0" + leader.ID() + "\"); time.sleep(1.5)'"
	m.Ctl("service", "create", "--name", "slow", "--every", "1s", "host", "sh", "-c", lock)
	// Only the last three ended tasks are kept, so each poll looks for a failed one.
	testcluster.Await(t, 2*time.Minute, func() error {
		states := m.Ctl("service", "ps", "--format", "{{.CurrentState}} {{.Error}}", "slow")
		if testcluster.HasFailedTask(states) {
			t.Fatalf("the tasks of slow =\n%swant no failed one", states)
		}
		if strings.Count(states, "Complete ") < 3 {
			return fmt.Errorf("the tasks of slow =\n%swant three that have completed", states)
		}
		return nil
	})
	m.Ctl("service", "update", "--schedule", " 30 4 29 FEB * ", "--time-zone", "Asia/Tokyo", "slow")
	testcluster.AwaitOutput(t, m, `Cron: +30 4 29 feb \*\s+Time Zone: +Asia/Tokyo`, "service", "inspect", "--pretty", "slow")
	testcluster.AwaitOutput(t, m, `slow .*next round: `, "service", "ls")

	rot13 := strings.Map(func(r rune) rune {
		if base := r&0x60 + 1; r >= 'A' {
			return base + (r-base+13)%26
		}
		return r
	}, value)
	if len(rot13) != 32 || strings.Contains(c.Said(), rot13) {
		t.Errorf("the made value has %d characters, or is in an output or a log", len(rot13))
	}
}

// TestAJobThatHangs gives jobs a time limit by a flag and by a stack file, and suspends one.
func TestAJobThatHangs(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	m := testcluster.New(t).Host("m1")
	m.Ctl("swarm", "init")
	m.Ctl("node", "update", "--availability", "active", "m1")
	says := func(want string, args ...string) {
		t.Helper()
		if _, stderr, _ := m.Try(args...); !strings.Contains(stderr, want) {
			t.Errorf("wardenctl %q says %q, want %q", args, stderr, want)
		}
	}
	says("only a job can have a time limit", "service", "create", "--name", "web", "--job-timeout", "1s", "host", "true")
	m.Ctl("service", "create", "--name", "hangs", "--every", "1s", "host", "sleep", "1000")
	testcluster.AwaitRunning(t, m, "hangs", 1)
	m.Ctl("service", "update", "--job-timeout", "1s", "hangs")
	const stopped = "within 1s, the job's --job-timeout"
	testcluster.AwaitOutput(t, m, "(?s)"+stopped+".*"+stopped, "service", "ps", "--no-trunc", "hangs")
	says("runs once as soon as you scale it up", "service", "scale", "hangs=0")

	m.CtlIn(`services: {once: {image: host, command: [sleep, "1000"], x-warden: {host_program: true, job_timeout: 1s},
  networks: [host], deploy: {mode: replicated-job, restart_policy: {condition: none}}}}
networks: {host: {external: true}}`, "stack", "deploy", "-c", "-", "app")
	testcluster.AwaitOutput(t, m, stopped, "service", "ps", "--no-trunc", "app_once")
	says("so it runs once now", "service", "update", "--replicas", "1", "hangs")
}

// A guarded zone has no schedules, but its node enforces the signed limit of an ordinary job.
func TestAJobThatHangsInAGuardedZone(t *testing.T) {
	t.Parallel()
	z := newSignersZone(t)
	z.join(z.Host("w1"), z.m)
	z.alice.does("service create --detach --zone pci --name job --network host --mode replicated-job --restart-condition none " +
		"--job-timeout 2s host sleep 3600")
	testcluster.AwaitOutput(t, z.m, "within 2s, the job's --job-timeout", "service", "ps", "--no-trunc", "job")
}
