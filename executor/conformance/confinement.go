package conformance

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
)

func testLogs(t *testing.T, s suite) {
	long := warden.LogLineMax + 10
	task := s.finish(t, s.spec(fmt.Sprintf("echo one; echo; echo two >&2; printf 'a\\000b\\n'; head -c %d /dev/zero | tr '\\0' x; echo; printf tail", long)))
	stdout, stderr := output(t, task)
	want := "one\n\na\x00b\n" + strings.Repeat("x", warden.LogLineMax) + "\n" + strings.Repeat("x", 10) + "\ntail\n"
	if stdout != want || stderr != "two\n" {
		t.Errorf("Logs() = %q, %q", stdout, stderr)
	}
	read := func(tail int) (lines []string) {
		t.Helper()
		err := task.Logs(t.Context(), executor.LogOptions{Tail: int64(tail)}, func(l executor.Line) error {
			lines = append(lines, string(l.Data))
			return nil
		})
		if err != nil {
			t.Errorf("Logs(Tail: %d) = %v", tail, err)
		}
		return lines
	}
	// The two streams have separate pipes, so the line "two" can be anywhere in the log.
	all := read(-1)
	for tail := range 3 {
		if got, want := read(tail), all[max(0, len(all)-tail):]; !slices.Equal(got, want) {
			t.Errorf("Logs(Tail: %d) = %.20q, want %.20q", tail, got, want)
		}
	}
	if err := task.Logs(t.Context(), executor.LogOptions{Tail: warden.TailLogMax + 1}, nil); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Logs(Tail over the bound) = %v", err)
	}
	if err := task.Logs(t.Context(), executor.LogOptions{Tail: -1}, func(executor.Line) error { return io.ErrClosedPipe }); err != io.ErrClosedPipe {
		t.Errorf("Logs(f fails) = %v", err)
	}
}

// testLogsByPath checks that output reaches the task's log if a program opens its standard output
// and error by path, as many programs do that log to files.
func testLogsByPath(t *testing.T, s suite) {
	task := s.start(t, s.spec("set -e; echo one >/dev/stdout; echo two >/dev/stderr; echo three >>/proc/self/fd/1; echo four >/dev/fd/2; test ! -s /dev/stdin"))
	exit := wait(t, task)
	if stdout, stderr := output(t, task); exit.Code != 0 || stdout != "one\nthree\n" || stderr != "two\nfour\n" {
		t.Errorf("ended with %+v, Logs() = %q, %q", exit, stdout, stderr)
	}
}

// testLogsExact checks that a task's output can be reassembled from its log, byte for byte. Only a
// line that arrives in several pieces may have an unknown line ending.
func testLogsExact(t *testing.T, s suite) {
	const out = "seq 2000; head -c 100000 /dev/zero | tr '\\0' x; printf '\\n\\r\\n\\n \\377\\000\\t\\n'; head -c 16384 /dev/zero | tr '\\0' y; echo; printf end"
	task := s.finish(t, s.spec(out+"; "+"(echo; printf 'errors, too') >&2"))
	var got [2]strings.Builder
	// goesOn records for each stream whether its line is unfinished, because lines of the other
	// stream may arrive between two pieces.
	var goesOn [2]bool
	err := task.Logs(t.Context(), executor.LogOptions{Tail: -1}, func(l executor.Line) error {
		i := 0
		if l.Stderr {
			i = 1
		}
		out := &got[i]
		out.Write(l.Data)
		switch l.End {
		case executor.EndNewline:
			out.WriteString("\n")
		case executor.EndUnknown:
			if out.WriteString("\n"); !goesOn[i] {
				return fmt.Errorf("%.10q has an unknown end", l.Data)
			}
		}
		goesOn[i] = l.End == executor.EndNone
		return nil
	})
	want := numbers(2000) + strings.Repeat("x", 100000) + "\n\r\n\n \xff\x00\t\n" + strings.Repeat("y", 16384) + "\nend"
	if err != nil || got[0].String() != want || got[1].String() != "\nerrors, too" {
		t.Errorf("Logs() = %d bytes, %v, want the %d that were written, with %q on standard error", got[0].Len(), err, len(want), got[1].String())
	}
}

// numbers returns what seq prints.
func numbers(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintln(&b, i+1)
	}
	return b.String()
}

// testLogsSince checks that Since omits older lines, and that Tail counts only the remaining lines.
func testLogsSince(t *testing.T, s suite) {
	// Lines that the executor reads together may get the same time. After each line, the script
	// therefore waits until its pipe is empty.
	task := s.start(t, s.spec(fmt.Sprintf(`perl -e '$| = 1; for (1..4) { print "$_\n"; my $unread = pack "i", 0;
		do { select undef, undef, undef, 0.05; ioctl STDOUT, %d, $unread or die $! } while unpack "i", $unread }'`, unix.TIOCINQ)))
	wait(t, task)
	read := func(o executor.LogOptions) (out string, times []time.Time) {
		t.Helper()
		if err := task.Logs(t.Context(), o, func(l executor.Line) error { out, times = out+string(l.Data), append(times, l.Time); return nil }); err != nil {
			t.Errorf("Logs(%+v) = %v", o, err)
		}
		return out, times
	}
	all, times := read(executor.LogOptions{Tail: -1})
	if all != "1234" {
		t.Fatalf("Logs() = %q", all)
	}
	for _, c := range []struct {
		o    executor.LogOptions
		want string
	}{
		{executor.LogOptions{Tail: -1, Since: times[2]}, "34"},
		{executor.LogOptions{Tail: -1, Since: times[3].Add(1)}, ""},
		{executor.LogOptions{Tail: 1, Since: times[1]}, "4"},
		{executor.LogOptions{Tail: 3, Since: times[2]}, "34"},
		{executor.LogOptions{Tail: -1, Since: times[1], Follow: true}, "234"},
	} {
		if got, _ := read(c.o); got != c.want {
			t.Errorf("Logs(%+v) = %q, want %q", c.o, got, c.want)
		}
	}
}

func testLogsFollow(t *testing.T, s suite) {
	task := s.start(t, s.spec("trap 'echo three; exit' TERM; echo one; echo two; "+Idle))
	line, end := follow(t, task, -1)
	if a, b := line(), line(); a != "one" || b != "two" {
		t.Errorf("Logs(Follow) = %q, %q", a, b)
	}
	last, lastEnd := follow(t, task, 1)
	if got := last(); got != "two" {
		t.Errorf("Logs(Follow, Tail: 1) = %q", got)
	}
	must(t, task.Stop(t.Context(), patience))
	for _, next := range []func() string{line, last} {
		if got := next(); got != "three" {
			t.Errorf("Logs(Follow) after Stop = %q", got)
		}
		if got := next(); got != "" {
			t.Errorf("Logs(Follow) after the end = %q", got)
		}
	}
	for _, end := range []func() error{end, lastEnd} {
		if err := end(); err != nil {
			t.Errorf("Logs(Follow) = %v", err)
		}
	}

	ticks := s.start(t, s.spec("echo one; while sleep 0.05; do echo tick; done"))
	if before, _ := follow(t, ticks, 1); before() == "" {
		t.Error("Logs(Follow, Tail: 1) ended")
	}
	if now, _ := follow(t, ticks, 0); now() != "tick" {
		t.Error("Logs(Follow, Tail: 0) begins with what was there before")
	}
	must(t, ticks.Stop(t.Context(), 0))
}

// testLogsBounded checks that the newest lines are kept, without a gap, when a task writes more
// than the log holds.
func testLogsBounded(t *testing.T, s suite) {
	const lines, width = 16_000, 1000 // 16 MB
	task := s.finish(t, s.spec(fmt.Sprintf("seq -f '%%0%d.0f' %d", width, lines)))
	var first, last, size int
	err := task.Logs(t.Context(), executor.LogOptions{Tail: -1}, func(l executor.Line) error {
		n, err := strconv.Atoi(strings.TrimLeft(string(l.Data), "0"))
		if err != nil || first != 0 && n != last+1 {
			return fmt.Errorf("line %d follows %d", n, last)
		}
		if first == 0 {
			first = n
		}
		last, size = n, size+len(l.Data)
		return nil
	})
	if err != nil || last != lines || size > warden.TaskLogMax || size < warden.TaskLogMax/3 {
		t.Errorf("Logs() = lines %d to %d, %d bytes, %v", first, last, size, err)
	}
}

func testSecrets(t *testing.T, s suite) {
	file, canary := secret("password")
	spec := s.spec("")
	// the program reads the secret first
	spec.Command, spec.Secrets = []string{"/bin/cat", "/run/secrets/password"}, []executor.SecretFile{file}
	task := s.finish(t, spec)
	if out, errs := output(t, task); out != canary+"\n" {
		t.Errorf("secret = %q, %q", out, errs)
	}

	empty := executor.SecretFile{Target: "empty", Mode: 0o444, Data: sensitive.New(nil)}
	big := executor.SecretFile{Target: "big.key", Mode: 0o440, Data: sensitive.New(bytes.Repeat([]byte("b"), warden.SecretBytesMax))}
	file, canary = secret("password")
	got := s.sh(t, `set -e; cd /run/secrets; cat password; echo; stat -c '%n %a %s' *; grep ' /run/secrets ' /proc/mounts | cut -d' ' -f3,4
		test -r password; test $(stat -c %u password) = $(id -u); test $(stat -c %g password) = $(id -g)
		! touch new; ! rm -f password; ! chmod 600 password; ! sh -c 'echo x > password'; ! cp /bin/true x`, file, empty, big)
	want := fmt.Sprintf("%s\nbig.key 440 %d\nempty 444 0\npassword 400 %d\n", canary, warden.SecretBytesMax, len(canary))
	if rest, ok := strings.CutPrefix(got, want); !ok {
		t.Errorf("secrets = %q, want %q first", got, want)
	} else {
		for _, option := range []string{"tmpfs ", "ro", "nosuid", "nodev", "noexec", "size=", "nr_inodes="} {
			if !strings.Contains(rest, option) {
				t.Errorf("mount of secrets %q lacks %q", rest, option)
			}
		}
	}
	file, canary = secret("other")
	// The task does not run as this user, but must still be able to read its secret.
	file.UID, file.GID, file.Mode = 1000, 1001, 0o440
	if got := s.sh(t, `stat -c %a /run/secrets/other; cat /run/secrets/other`, file); got != "440\n"+canary+"\n" {
		t.Errorf("secret of another uid = %q", got)
	}
	if s.IDs {
		file, _ = secret("other")
		file.UID, file.GID, file.Mode = 1000, 1001, 0o444
		if got := s.sh(t, `stat -c '%u %g %a' /run/secrets/other`, file); got != "1000 1001 444\n" {
			t.Errorf("secret of another uid = %q", got)
		}
	}
	file, _ = secret("nobody")
	file.UID = 1 << 16
	spec = s.spec("true")
	spec.Secrets = []executor.SecretFile{file}
	if _, err := s.e.Start(t.Context(), spec); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Start(uid out of range) = %v", err)
	}
	if out := s.sh(t, "ls -A /run/secrets 2>/dev/null || true"); out != "" {
		t.Errorf("without secrets /run/secrets has %q", out)
	}
}

// testSecretsNowhereElse searches the host for a secret while its task runs and after the task has
// ended (invariants I7 and I10).
func testSecretsNowhereElse(t *testing.T, s suite) {
	file, canary := secret("password")
	spec := s.spec("trap 'exit 0' TERM; cat /run/secrets/password > /dev/null && echo ready; " + Idle)
	spec.Secrets = []executor.SecretFile{file}
	mountsBefore := hostMounts(t)
	task, line := s.startFollowed(t, spec)
	if got := line(); got != "ready" {
		t.Fatalf("first line = %q", got)
	}
	for _, when := range []string{"while it runs", "after its end"} {
		for _, path := range s.Paths(s.e) {
			Search(t, path, canary, when)
		}
		for _, name := range []string{"environ", "cmdline"} {
			all, _ := filepath.Glob("/proc/[0-9]*/" + name)
			for _, path := range all {
				if b, err := os.ReadFile(path); err == nil && bytes.Contains(b, []byte(canary)) {
					t.Errorf("%s: the secret is in %s", when, path)
				}
			}
		}
		for line, at := range hostMounts(t) {
			// A new mount may belong to this task or to any other process, so its content is
			// searched.
			if _, before := mountsBefore[line]; !before {
				Search(t, at, canary, when)
				if strings.Contains(line, task.ID()) || strings.Contains(line, " /run/secrets ") {
					t.Errorf("%s: the host has a new mount: %s", when, line)
				}
			}
		}
		must(t, task.Stop(t.Context(), warden.StopGraceDefault))
	}
}

// hostMounts returns the tmpfs mounts in this process's mount namespace, because secrets are kept
// on a tmpfs. The map leads from a line of mountinfo to its mount point.
func hostMounts(t *testing.T) map[string]string {
	t.Helper()
	b, err := os.ReadFile("/proc/self/mountinfo")
	must(t, err)
	tmpfs := map[string]string{}
	for line := range strings.Lines(string(b)) {
		if strings.Contains(line, " - tmpfs ") {
			tmpfs[line] = strings.Fields(line)[4] // proc_pid_mountinfo(5)
		}
	}
	return tmpfs
}

// testSecretsOfOthers checks that a task cannot see the secrets of another running task.
func testSecretsOfOthers(t *testing.T, s suite) {
	file, canary := secret("password")
	spec := s.spec("sleep 60")
	spec.Secrets = []executor.SecretFile{file}
	s.start(t, spec)
	got := s.sh(t, "cat /run/secrets/* /proc/[0-9]*/root/run/secrets/* /proc/[0-9]*/environ 2>/dev/null | tr '\\0' '\\n'; cat /proc/mounts")
	if strings.Contains(got, canary) || strings.Contains(got, "/run/secrets") {
		t.Errorf("another task's secrets are seen: %q", got)
	}
}

func testIsolation(t *testing.T, s suite) {
	hidden := filepath.Join(t.TempDir(), "host-file")
	must(t, os.WriteFile(hidden, nil, 0o644))
	s.sh(t, fmt.Sprintf(`hostfiles=%t; fail() { echo "$*" >&2; bad=1; }
		status() { grep "^$1:" /proc/self/status | tr -d ' \t' | cut -d: -f2; }
		for c in CapInh CapPrm CapEff CapBnd CapAmb; do test "$(status $c)" = 0000000000000000 || fail "$c $(status $c)"; done
		test "$(status NoNewPrivs)" = 1 || fail no_new_privs
		test "$(status Seccomp)" = 2 || fail seccomp
		test -z "$(status Groups)" || test "$(status Groups)" = $(id -g) || fail "groups $(status Groups)"
		test $(ls -d /proc/[0-9]* | wc -l) -le 5 || fail "sees processes $(ls -d /proc/[0-9]*)"
		test -e %s && fail 'sees a file of the host'
		for d in /root /home /var /sys /boot /mnt; do $hostfiles && ls $d >/dev/null 2>&1 && fail "sees $d"; done
		for f in /etc/shadow /etc/shadow- /etc/gshadow /proc/kcore /proc/1/environ /proc/1/mem /proc/1/root/etc /proc/1/fd; do
			cat $f >/dev/null 2>&1 && fail "reads $f"; ls $f/ >/dev/null 2>&1 && fail "lists $f"; done
		test -z "$(find /etc/ssh /etc/ssl/private -mindepth 1 2>/dev/null)" || fail 'sees ssh or ssl/private'
		for f in / /usr /bin/ /etc /dev /proc/sys/kernel/hostname /proc/sysrq-trigger; do
			( touch $f/x || echo x > $f ) 2>/dev/null && fail "writes $f"; done
		mount -t tmpfs x /tmp 2>/dev/null && fail mounts
		umount /etc/shadow 2>/dev/null && fail unmounts
		mount -o remount,rw / 2>/dev/null && fail remounts
		mknod /tmp/null c 1 3 2>/dev/null && fail 'makes a device'
		unshare -r true 2>/dev/null && fail 'makes a user namespace'
		unshare -m true 2>/dev/null && fail 'makes a mount namespace'
		hostname x 2>/dev/null && fail 'names the host'
		kill -KILL 1 2>/dev/null; kill -STOP 1 2>/dev/null
		cp /bin/true /dev/shm/x 2>/dev/null; /dev/shm/x 2>/dev/null && fail 'runs a file of /dev/shm'
		head -c 1 /dev/urandom >/dev/null && echo x > /dev/null && echo x > /tmp/x || fail devices
		grep -v ' \(/dev/[a-z]*\) ' /proc/mounts | grep -v '[ ,]nosuid' && $hostfiles && fail 'a mount is suid'
		test -z "$bad"`, !s.OwnFiles, hidden))
}

// testSystemCalls tries system calls that need no capabilities, but that the seccomp filter must
// refuse.
func testSystemCalls(t *testing.T, s suite) {
	if _, err := os.Stat("/usr/bin/perl"); err != nil {
		t.Skip(needsPerl)
	}
	script := "use Errno; my $bad = 0; sub call { my ($name, $want, @args) = @_; $! = 0; my $r = syscall($args[0], @args[1..$#args]);" +
		" my $e = $r == -1 ? $!+0 : 0; if ($e != $want) { print \"$name: $e, want $want\\n\"; $bad = 1 } }\n"
	for _, c := range []struct {
		name string
		want unix.Errno
		args []int
	}{
		{"unshare", unix.EPERM, []int{unix.SYS_UNSHARE, unix.CLONE_NEWUSER}},
		{"clone with namespaces", unix.EPERM, []int{unix.SYS_CLONE, unix.CLONE_NEWUSER | int(unix.SIGCHLD), 0, 0, 0, 0}},
		{"clone3", unix.ENOSYS, []int{unix.SYS_CLONE3, 0, 0}},
		{"ptrace", unix.EPERM, []int{unix.SYS_PTRACE, unix.PTRACE_TRACEME, 0, 0, 0}},
		{"keyctl", unix.EPERM, []int{unix.SYS_KEYCTL, 0, -3, 0, 0, 0}},
		{"add_key", unix.EPERM, []int{unix.SYS_ADD_KEY, 0, 0, 0, 0, 0}},
		{"bpf", unix.EPERM, []int{unix.SYS_BPF, 0, 0, 0}},
		{"io_uring_setup", unix.EPERM, []int{unix.SYS_IO_URING_SETUP, 1, 0}},
		{"userfaultfd", unix.EPERM, []int{unix.SYS_USERFAULTFD, 1}},
		{"perf_event_open", unix.EPERM, []int{unix.SYS_PERF_EVENT_OPEN, 0, 0, 0, 0, 0}},
		{"process_vm_readv", unix.EPERM, []int{unix.SYS_PROCESS_VM_READV, 1, 0, 0, 0, 0, 0}},
		{"open_by_handle_at", unix.EPERM, []int{unix.SYS_OPEN_BY_HANDLE_AT, 0, 0, 0}},
		{"fsopen", unix.EPERM, []int{unix.SYS_FSOPEN, 0, 0}},
		{"socket AF_ALG", unix.EPERM, []int{unix.SYS_SOCKET, unix.AF_ALG, unix.SOCK_SEQPACKET, 0}},
		{"socket AF_VSOCK", unix.EPERM, []int{unix.SYS_SOCKET, unix.AF_VSOCK, unix.SOCK_STREAM, 0}},
		{"ioctl TIOCSTI", unix.EPERM, []int{unix.SYS_IOCTL, 0, unix.TIOCSTI, 0}},
		{"a call of the future", unix.ENOSYS, []int{900}},
		{"socket AF_INET", 0, []int{unix.SYS_SOCKET, unix.AF_INET, unix.SOCK_STREAM, 0}},
		{"getpid", 0, []int{unix.SYS_GETPID}},
	} {
		script += fmt.Sprintf("call('%s', %d, %s);\n", c.name, int(c.want), strings.Trim(strings.Join(strings.Fields(fmt.Sprint(c.args)), ","), "[]"))
	}
	spec := s.spec("")
	spec.Command = []string{"/usr/bin/perl", "-e", script + "exit $bad;"}
	s.succeeds(t, spec)
	if unix.SYS_GETPID != 39 {
		return // only amd64 has the x32 ABI
	}
	spec = s.spec("")
	spec.Command = []string{"/usr/bin/perl", "-e", "syscall(0x40000000 | 39); exit 0"}
	if exit := wait(t, s.start(t, spec)); exit.Signal != "SIGSYS" {
		t.Errorf("a call of the x32 architecture ended with %+v, want SIGSYS", exit)
	}
}

func testMemoryLimit(t *testing.T, s suite) {
	if !s.Memory {
		t.Skip("no writable memory cgroup on this machine")
	}
	spec := s.spec("")
	spec.Command = []string{"/usr/bin/perl", "-e", "my $x = 'x' x (256 << 20); print 'survived'"}
	spec.LimitMemoryBytes = 64 << 20
	task := s.start(t, spec)
	if exit := wait(t, task); exit.Signal != "SIGKILL" || !exit.OutOfMemory {
		t.Errorf("a task over its memory limit ended with %+v", exit)
	}
	// The OOM killer must kill only the child. Process 1 is protected from the OOM killer only
	// after Start has returned, so the script starts the child when Stop sends SIGTERM.
	spec = s.spec(`grow() { perl -e 'my $x = "x" x (256 << 20)'; echo $?; exit 3; }; trap grow TERM; echo ready; ` + Idle)
	spec.LimitMemoryBytes = 64 << 20
	task = s.startReady(t, spec)
	must(t, task.Stop(t.Context(), patience))
	exit := wait(t, task)
	if out, _ := output(t, task); exit.Code != 3 || !exit.OutOfMemory || out != "ready\n137\n" {
		t.Errorf("a task whose child was over the memory limit ended with %+v, output %q", exit, out)
	}
	// files on a tmpfs count towards the limit
	spec = s.spec("dd if=/dev/zero of=/tmp/x bs=1M count=200 2>/dev/null; exit 0")
	spec.LimitMemoryBytes = 64 << 20
	if exit := wait(t, s.start(t, spec)); !exit.OutOfMemory {
		t.Errorf("a task that filled /tmp over its memory limit ended with %+v", exit)
	}
}

func testPidsLimit(t *testing.T, s suite) {
	if s.Pids == 0 {
		t.Skip("no writable pids cgroup on this machine")
	}
	spec := s.spec("")
	spec.Command = []string{"/usr/bin/perl", "-e",
		"my $n = 0; while ($n < 2000) { my $p = fork; last unless defined $p; if (!$p) { sleep 1000; exit } $n++ } print \"$n\\n\"; exit 0"}
	task := s.finish(t, spec)
	out, _ := output(t, task)
	if n, err := strconv.Atoi(strings.TrimSpace(out)); err != nil || n < s.Pids/2 || n > s.Pids {
		t.Errorf("a task started %q processes, want at most %d", out, s.Pids)
	}
}
