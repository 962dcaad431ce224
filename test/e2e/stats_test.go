package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/api"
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

// BenchmarkUsage lets `wardenctl service stats` watch 200 tasks of a worker for 20 seconds, and
// then waits as long without it. Each task has an init, a program and a network namespace.
// watched-% and idle-% are the shares of one processor that the worker's daemon takes, and core-%
// is their difference.
//
// Limit: the kernel formats seven or more files for each task.
func BenchmarkUsage(b *testing.B) {
	const period = 20 * time.Second
	testcluster.Root(b)
	c := testcluster.New(b)
	m, w := c.Host("m"), c.Host("w")
	m.Ctl("swarm", "init")
	w.Join(m.Token("worker"), m)
	m.Ctl("service", "create", "--detach", "--name", "many", "--replicas", "200", "--constraint", "node.hostname==w", "--network", "none",
		"host", "sleep", "3600")
	testcluster.Await(b, 10*time.Minute, func() error {
		if out := m.Ctl("service", "ls"); !strings.Contains(out, "200/200") {
			return fmt.Errorf("service ls printed %s", out)
		}
		return nil
	})
	// The first readings open the files, and the files close some seconds after the last one.
	measure := func() time.Duration {
		<-time.After(period / 2)
		before := processorTime(b, w)
		<-time.After(period)
		return processorTime(b, w) - before
	}
	var watched, idle time.Duration
	for b.Loop() {
		var out strings.Builder
		stats := exec.Command(filepath.Join(testcluster.Bin(b), "wardenctl"), "--host", "unix://"+m.Sock, "service", "stats", "many")
		stats.Stdout = &out
		if err := stats.Start(); err != nil {
			b.Fatal(err)
		}
		watched += measure()
		_, _ = stats.Process.Kill(), stats.Wait()
		if n := strings.Count(out.String(), "many.200 "); n < int(period/api.UsagePeriod) {
			b.Fatalf("service stats has shown the last task %d times, want it in each period", n)
		}
		idle += measure()
	}
	for unit, used := range map[string]time.Duration{"watched-%": watched, "idle-%": idle, "core-%": watched - idle} {
		b.ReportMetric(100*used.Seconds()/period.Seconds()/float64(b.N), unit)
	}
}

// processorTime returns the processor time that the host's daemon has used.
func processorTime(t testing.TB, h *testcluster.Host) time.Duration {
	const processClock = 2 // CPUCLOCK_SCHED
	var now unix.Timespec
	if err := unix.ClockGettime(^int32(h.Pid())<<3|processClock, &now); err != nil {
		t.Fatal(err)
	}
	return time.Duration(now.Nano())
}
