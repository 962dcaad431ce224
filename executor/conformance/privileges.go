package conformance

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/taskspec"
)

// testPrivileges checks what the programs of an image may do with and without the privileges that
// a service or a zone can grant. Each case runs one task of the image "tools".
func testPrivileges(t *testing.T, s suite) {
	image := s.program(t, "tools").Image
	newest := func(c *taskspec.Container) { c.Edition = warden.FirstEdition }
	adds := func(names ...string) func(*taskspec.Container) {
		return func(c *taskspec.Container) { c.CapabilityAdd = names }
	}
	const (
		chroot = `chroot / true 2>/dev/null && echo chroot; `
		// escape changes the root without entering it, climbs as high as possible, and says whether
		// it has arrived at the task's root.
		escape = `perl -e '@root = stat "/"; chdir "/"; chroot "/usr" or die $!; chdir ".." for 1..64; @top = stat ".";
			print "@root[0,1]" eq "@top[0,1]" ? "inside\n" : "outside\n"'; `
		ping    = `ping -qc1 127.0.0.1 >/dev/null && echo ping; `
		rawPing = `perl -e 'socket S, 2, 3, 1 and print "raw\n"'; `
		asUser  = `setpriv --reuid=33 --regid=33 --clear-groups `
		sudo    = asUser + `sudo -n id -u 2>&1 | grep -x '0\|.*audit.*'; `
		flags   = `echo $(grep -E '^(NoNewPrivs|Seccomp):' /proc/self/status); `
	)
	for name, c := range map[string]struct {
		change       func(*taskspec.Container)
		script, want string
	}{
		"first edition": {func(*taskspec.Container) {}, chroot + ping + rawPing + sudo, "ping"},
		"newest edition": {newest, chroot + escape + ping + asUser + ping + rawPing + sudo + flags + calls(true),
			"chroot inside ping ping NoNewPrivs: 1 Seccomp: 2"},
		"all dropped": {func(c *taskspec.Container) { newest(c); c.CapabilityDrop = []string{"ALL"} }, chroot + ping + calls(false), "ping"},
		"capabilities added": {adds("NET_RAW", "SYS_CHROOT"), chroot + ping + rawPing + `busybox ping -qc1 127.0.0.1 >/dev/null && echo busybox;
			busybox ip address add 192.0.2.1/32 dev lo 2>/dev/null && echo address; (echo 1 >/proc/sys/net/ipv4/ip_forward) 2>/dev/null && echo forward`, "chroot ping raw busybox"},
		"set-uid": {func(c *taskspec.Container) { newest(c); c.Setuid = true }, sudo + ping + rawPing + flags + calls(true),
			"0 ping NoNewPrivs: 0 Seccomp: 2"},
		"set-uid, as process 1": {func(c *taskspec.Container) { newest(c); c.Setuid, c.Init = true, taskspec.InitNever }, escape + sudo + flags + calls(true),
			"inside 0 NoNewPrivs: 0 Seccomp: 2"},
		"set-uid, read-only, as a user": {func(c *taskspec.Container) { c.Setuid, c.ReadOnly, c.User = true, true, "www-data" },
			`sudo -n id -u; for f in /tmp/x /usr/bin/ping; do sudo -n touch $f && echo writes $f; done; ` + ping + flags + calls(false), "0 ping NoNewPrivs: 0 Seccomp: 2"},
		"set-uid, strict": {func(c *taskspec.Container) { newest(c); c.Setuid, c.Confinement = true, taskspec.ConfinementStrict }, chroot + ping + flags,
			"ping NoNewPrivs: 1 Seccomp: 2"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := s.ordinary(image, "/bin/sh", "-c", c.script)
			c.change(&spec.Container)
			task := s.finish(t, spec)
			if out, errs := output(t, task); strings.Join(strings.Fields(out), " ") != c.want {
				t.Errorf("printed %q, want %q\n%s", out, c.want, errs)
			}
		})
	}
	t.Run("stop signal for sudo", func(t *testing.T) {
		spec := s.ordinary(image, "sh", "-c", `exec sudo -n sh -c "$0" 2>/dev/null`, "trap 'exit 7' USR1; echo ready; "+Idle)
		spec.Container.Setuid, spec.Container.User, spec.Container.StopSignal = true, "www-data", "SIGUSR1"
		task, line := s.startFollowed(t, spec)
		if got := line(); got != "ready" {
			t.Fatalf("first line = %q", got)
		}
		if err := task.Stop(t.Context(), time.Minute); err != nil {
			t.Fatalf("Stop() = %v", err)
		}
		if exit := wait(t, task); exit.Code != 7 {
			t.Errorf("ended with %+v, want code 7", exit)
		}
	})
	t.Run("NET_RAW in a network", func(t *testing.T) {
		spec := s.ordinary(image, "busybox", "ping", "-qc1", NeighbourAddress)
		spec.Network, spec.Connect, spec.Container.CapabilityAdd = taskspec.NetworkOwn, NewNeighbour(t).Connect, []string{"NET_RAW"}
		s.succeeds(t, spec)
	})
}

// calls returns a shell command that prints each system call whose result is not the one that the
// seccomp filter must give. mayChroot says whether the task has SYS_CHROOT.
func calls(mayChroot bool) string {
	chroot := unix.EPERM
	if mayChroot {
		chroot = unix.EFAULT
	}
	var script strings.Builder
	script.WriteString(`perl -e '$timex = "\0" x 256; `)
	for _, c := range []struct {
		want unix.Errno
		call int
		args string
	}{
		{chroot, unix.SYS_CHROOT, "0"},
		{0, unix.SYS_ADJTIMEX, "$timex"}, {0, unix.SYS_CLOCK_ADJTIME, "0, $timex"}, {unix.EPERM, unix.SYS_CLOCK_ADJTIME, "1, $timex"},
		{0, unix.SYS_PERSONALITY, "0xffffffff"}, {0, unix.SYS_PERSONALITY, "0x20000"}, {0, unix.SYS_PERSONALITY, "0"},
		{unix.EPERM, unix.SYS_PERSONALITY, "0x40000"}, // ADDR_NO_RANDOMIZE
		{unix.EPROTONOSUPPORT, unix.SYS_SOCKET, fmt.Sprint(unix.AF_NETLINK, ",", unix.SOCK_RAW, ",", unix.NETLINK_AUDIT)},
		{0, unix.SYS_SOCKET, fmt.Sprint(unix.AF_NETLINK, ",", unix.SOCK_RAW, ",", unix.NETLINK_ROUTE)},
		{unix.EPERM, unix.SYS_SOCKET, fmt.Sprint(unix.AF_ALG, ",", unix.SOCK_SEQPACKET, ", 0")},
		{unix.EPERM, unix.SYS_IOCTL, fmt.Sprint("-1,", 1<<32|unix.TIOCSTI, ", 0")}, {unix.EBADF, unix.SYS_IOCTL, fmt.Sprint("-1,", unix.TCGETS, ", 0")},
		{unix.EPERM, unix.SYS_PTRACE, "-1, 0, 0, 0"}, {unix.EPERM, unix.SYS_UNSHARE, "0"}, {unix.EPERM, unix.SYS_IO_URING_SETUP, "1, 0"},
		{unix.EPERM, unix.SYS_CLONE, fmt.Sprint(unix.CLONE_NEWUSER|unix.CLONE_THREAD, ", 0, 0, 0, 0")},
		{unix.ENOSYS, unix.SYS_CLONE3, "0, 0"}, {unix.ENOSYS, 900, "0"},
	} {
		fmt.Fprintf(&script, `$e = syscall(%d, %s) == -1 ? $!+0 : 0; $e == %d or print q{syscall(%[1]d, %[2]s) = }, "$e, want %[3]d\n"; `, c.call, c.args, c.want)
	}
	return script.String() + `'; `
}

// testLimitsVisible checks that a task finds its limits where language runtimes look for them, that
// it cannot change them, and that it sees no other cgroup.
func testLimitsVisible(t *testing.T, s suite) {
	if !s.Memory {
		t.Skip("no writable memory cgroup on this machine")
	}
	spec := s.spec(`cd /sys/fs/cgroup
		mounted() { grep -Eq " / /sys/fs/cgroup[^ ]* ro,.* - $1" /proc/self/mountinfo || echo "no mount of $1"; }
		if test -e memory.max; then
			mounted cgroup2; cat memory.max cpu.max pids.max; pids=pids.max
		else
			# OpenJDK ignores all limits unless it finds these four.
			for c in memory cpu cpuacct cpuset; do mounted "cgroup .*,$c(,|$)"; done
			cat memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us pids/pids.max; pids=pids/pids.max
		fi
		(echo 200 >$pids) 2>/dev/null && echo raises its limit
		mkdir new 2>/dev/null && echo makes a folder
		find . -mindepth 2 -name cgroup.procs | grep -v '^./[^/]*/cgroup.procs'`)
	spec.Container.Edition = warden.FirstEdition
	spec.LimitMemoryBytes, spec.LimitNanoCPUs, spec.LimitPids = 256<<20, 5e8, 100
	task := s.finish(t, spec)
	const want = "268435456 50000 100000 100"
	if out, errs := output(t, task); strings.Join(strings.Fields(out), " ") != want {
		t.Errorf("printed %q, want %q\n%s", out, want, errs)
	}
}
