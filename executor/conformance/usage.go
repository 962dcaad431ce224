package conformance

import (
	"encoding/json"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/executor"
	"warden/taskspec"
)

// usageOf returns the figures of a running task.
func usageOf(t *testing.T, task executor.Task) executor.Usage {
	t.Helper()
	u, runs := task.(executor.Metered).Usage()
	if !runs {
		t.Fatal("Usage() of a running task reports that it has ended")
	}
	text, _ := json.Marshal(u)
	t.Logf("Usage() = %s", text)
	return u
}

// between fails the test unless the figure is present and between low and high.
func between(t *testing.T, what string, figure *uint64, low, high uint64) {
	t.Helper()
	if figure == nil {
		t.Errorf("Usage() has no %s", what)
	} else if *figure < low || *figure > high {
		t.Errorf("Usage() has %s = %d, want %d to %d", what, *figure, low, high)
	}
}

// testUsage runs a program that uses known amounts, and checks the figures before and after a
// restart of the daemon.
func testUsage(t *testing.T, s suite) {
	if !s.Memory {
		t.Skip("no writable memory cgroup on this machine")
	}
	const mib = 1 << 20
	// The task prints its own processor time in milliseconds, which includes that of its children.
	spec := s.spec(`dd if=/dev/zero of=/data/file bs=1M count=8 conv=fsync 2>/dev/null
		dd if=/data/file of=/dev/null bs=1M count=4 iflag=direct 2>/dev/null
		exec perl -e 'sub used { my $sum; $sum += $_ for times; $sum } $| = 1;
			for (1..5) { fork or sleep 600 }
			$SIG{USR1} = sub { fork or do { my $n = 256 << 20; my $x = "x" x $n; exit }; wait; print "killed by ", $? & 127, "\n" };
			my $held = "x"; $held x= 24 << 20; 1 while used() < 0.3; print int(1000 * used()), "\n"; sleep 600 while 1'`)
	var temp unix.Stat_t
	must(t, unix.Stat(os.TempDir(), &temp))
	onDisk := unix.Major(temp.Dev) != 0 // Otherwise the task gets no volume, and dd fails.
	if onDisk {
		s.needsMounts(t)
		spec = mounting(spec, volume(s.newVolume(t), "/data"))
	}
	spec.LimitMemoryBytes = 96 * mib
	began := time.Now()
	task, line := s.startFollowed(t, spec)
	var millis uint64
	must(t, json.Unmarshal([]byte(line()), &millis))
	check := func(task executor.Task) {
		u := usageOf(t, task)
		between(t, "processor time", u.CPUNanos, millis*0.8e6, uint64(time.Since(began))*uint64(runtime.NumCPU()))
		between(t, "memory", u.MemoryBytes, 24*mib, 80*mib)
		between(t, "memory limit", u.MemoryLimitBytes, 96*mib, 96*mib)
		between(t, "memory kills", u.MemoryKills, 0, 0)
		between(t, "processes", u.Processes, 6, 100)
		if onDisk {
			between(t, "bytes written", u.DiskWrittenBytes, 8*mib, 40*mib)
			between(t, "bytes read", u.DiskReadBytes, 4*mib, 200*mib)
		}
	}
	check(task)
	check(s.readopt(t, task))

	must(t, task.(executor.Signaller).Signal(t.Context(), "SIGUSR1"))
	if got := line(); got != "killed by 9" {
		t.Fatalf("the task printed %q about its child over the memory limit", got)
	}
	between(t, "memory kills", usageOf(t, task).MemoryKills, 1, 1)
	must(t, task.Stop(t.Context(), 0))
	if _, runs := task.(executor.Metered).Usage(); runs {
		t.Error("Usage() of an ended task reports that it runs")
	}
}

// testUsageNetwork checks that only the traffic of the task's own devices counts.
func testUsageNetwork(t *testing.T, s suite) {
	spec := s.spec("")
	spec.Command = []string{"/usr/bin/perl", "-e", `use Socket; $| = 1; socket(my $s, PF_INET, SOCK_DGRAM, 0) or die;
		socket(my $c, PF_INET, SOCK_STREAM, 0); connect($c, pack_sockaddr_in(7, inet_aton("` + NeighbourAddress + `"))) or die; <$c>;
		for my $to ("` + NeighbourAddress + `", "127.0.0.1") { send($s, "x" x 1000, 0, pack_sockaddr_in(9, inet_aton($to))) for 1..100 }
		print "sent\n"; sleep 600`}
	spec.Network, spec.Connect = taskspec.NetworkOwn, NewNeighbour(t).Connect
	u := usageOf(t, s.startReady(t, spec))
	between(t, "bytes sent", u.SentBytes, 100_000, 120_000)
	between(t, "bytes received", u.ReceivedBytes, 100, 70_000)

	spec = s.spec("echo ready; " + Idle)
	spec.Network = taskspec.NetworkHost
	if u := usageOf(t, s.startReady(t, spec)); u.SentBytes != nil || u.ReceivedBytes != nil || u.MemoryLimitBytes != nil {
		t.Error("Usage() of a task on the host's network and without a memory limit has figures for them")
	}
}
