package conformance

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// RunOrdinary runs the cases for images with ordinary confinement, in parallel. The executor must
// have the image "debian" of Images.
func RunOrdinary(t *testing.T, open func(t *testing.T) executor.Executor, h Host) {
	runCases(t, open, h, []testCase{
		{"Rights", testRights}, {"Container", testContainer}, {"ContainerRefusals", testContainerRefusals}, {"StopSignal", testStopSignal}, {"AdoptImage", testAdoptImage}, {"Health", testHealthOrdinary},
	})
}

// ordinary returns a spec of an image with ordinary confinement.
func (s suite) ordinary(image string, command ...string) executor.Spec {
	spec := s.spec("")
	spec.Image, spec.Command, spec.Network = image, command, taskspec.NetworkNone
	spec.Container.Confinement = taskspec.ConfinementOrdinary
	return spec
}

// testRights checks that a task's root user can change the files of its image at will, but has no
// further privileges.
func testRights(t *testing.T, s suite) {
	spec := s.ordinary(s.Image, "/bin/sh", "-c", `fail() { echo "$*" >&2; bad=1; }
		status() { grep "^$1:" /proc/self/status | tr -d ' \t' | cut -d: -f2; }
		test $(id -u) = 0 || fail "is $(id)"
		for c in CapPrm CapEff CapBnd; do test "$(status $c)" = 00000000000005fb || fail "$c $(status $c)"; done
		test "$(status NoNewPrivs)" = 1 || fail no_new_privs
		test "$(status Seccomp)" = 2 || fail seccomp
		mkdir -p /data && echo x > /data/file && chown -R 1000:1000 /data && test $(stat -c %u /data/file) = 1000 || fail 'chown'
		setpriv --reuid=1000 --regid=1000 --clear-groups sh -c 'echo y >> /data/file; echo to stdout > /dev/stdout; test $(id -u) = 1000' || fail 'changes to no user'
		rm /bin/bash || fail 'removes no file of its image'
		echo first > /proc/1/fd/1 || fail 'cannot write to the output of process 1'
		mount -t tmpfs x /mnt 2>/dev/null && fail mounts
		mknod /null c 1 3 2>/dev/null && fail 'makes a device'
		unshare -r true 2>/dev/null && fail 'makes a user namespace'
		for f in /proc/sys/kernel/hostname /proc/sysrq-trigger /sys/kernel/profiling /proc/kcore; do ( echo x > $f ) 2>/dev/null && fail "writes $f"; done
		test -s /proc/kcore && fail 'sees the memory of the kernel'
		grep -q $(hostname) /etc/hosts || fail 'does not know its own name'
		test -z "$bad"`)
	if out, _ := output(t, s.succeeds(t, spec)); out != "to stdout\nfirst\n" {
		t.Errorf("output = %q", out)
	}
}

// testContainer checks that each container setting of a service takes effect for the program.
func testContainer(t *testing.T, s suite) {
	for name, c := range map[string]struct {
		change func(*executor.Spec)
		script string
		want   string
	}{
		"user by name":    {func(p *executor.Spec) { p.Container.User = "www-data" }, "id -u; id -g; id -G; echo $HOME; echo x >/dev/stdout", "33\n33\n33\n/var/www\nx\n"},
		"user by number":  {func(p *executor.Spec) { p.Container.User = "1234:daemon" }, "id -u; id -G", "1234\n1\n"},
		"groups":          {func(p *executor.Spec) { p.Container.User, p.Container.Groups = "daemon", []string{"mail", "4321"} }, "id -G", "1 8 4321\n"},
		"working folder":  {func(p *executor.Spec) { p.Container.Workdir = "/srv/new/folder" }, "pwd", "/srv/new/folder\n"},
		"hostname":        {func(p *executor.Spec) { p.Container.Hostname = "web1" }, "hostname; echo $HOSTNAME; grep -cw web1 /etc/hosts", "web1\nweb1\n1\n"},
		"entrypoint":      {func(p *executor.Spec) { p.Container.Entrypoint = []string{"/bin/echo", "a b"} }, "", "a b /bin/sh -c \n"},
		"read-only root":  {func(p *executor.Spec) { p.Container.ReadOnly = true }, "touch /x /tmp/x /run/x /dev/shm/x 2>&1 | grep -c Read-only", "3\n"},
		"no capabilities": {func(p *executor.Spec) { p.Container.CapabilityDrop = []string{"ALL"} }, "id -u; grep CapBnd /proc/self/status; chown 1 /etc 2>&1 | grep -c permitted", "0\nCapBnd:\t0000000000000000\n1\n"},
		"one capability": {func(p *executor.Spec) {
			p.Container.CapabilityDrop, p.Container.CapabilityAdd = []string{"ALL"}, []string{"CHOWN"}
		}, "grep CapEff /proc/self/status; chown 1 /etc", "CapEff:\t0000000000000001\n"},
		"terminal":         {func(p *executor.Spec) { p.Container.TTY = true }, "test -t 0; echo $?; tty; echo $TERM; echo x >/dev/tty", "0\r\n/dev/pts/0\r\nxterm\r\nx\r\n"},
		"terminal of user": {func(p *executor.Spec) { p.Container.TTY, p.Container.User = true, "daemon" }, "echo x >/dev/stdout", "x\r\n"},
		"sysctls": {func(p *executor.Spec) {
			p.Container.Sysctls = map[string]string{"net.ipv4.ip_local_port_range": "2000 3000", "kernel.msgmax": "4000", "fs.mqueue.msg_max": "7"}
		}, "cd /proc/sys; cat net/ipv4/ip_local_port_range kernel/msgmax fs/mqueue/msg_max", "2000\t3000\n4000\n7\n"},
		"ulimits": {func(p *executor.Spec) {
			p.Container.Ulimits = []taskspec.Ulimit{{Name: "nofile", Soft: 200, Hard: 300}, {Name: "core", Soft: 0, Hard: 0}, {Name: "fsize", Soft: 1024, Hard: 2048}}
		}, "ulimit -Sn; ulimit -Hn; ulimit -c; ulimit -Sf; ulimit -Hf", "200\n300\n0\n2\n4\n"},
		"name of the node": {func(p *executor.Spec) {
			p.Network, p.Container.Hosts = taskspec.NetworkHost, []taskspec.HostEntry{{Name: "node", Address: taskspec.HostGateway}}
		}, "tail -n 1 /etc/hosts", "127.0.0.1 node\n"},
		"names": {func(p *executor.Spec) {
			p.Container.DNSServers, p.Container.DNSSearches, p.Container.DNSOptions = []string{"192.0.2.1", "192.0.2.2"}, []string{"example.org"}, []string{"ndots:2", "rotate"}
			p.Container.Hosts = []taskspec.HostEntry{{Name: "db.example.org", Address: "192.0.2.3"}}
		}, "sort /etc/resolv.conf; tail -n 1 /etc/hosts", "nameserver 192.0.2.1\nnameserver 192.0.2.2\noptions ndots:2 rotate\nsearch example.org\n192.0.2.3 db.example.org\n"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := s.ordinary(s.Image, "/bin/sh", "-c", c.script)
			c.change(&spec)
			task := s.finish(t, spec)
			if out, errs := raw(t, task); out != c.want {
				t.Errorf("printed %q, want %q\n%s", out, c.want, errs)
			}
		})
	}
	if s.Pids > 0 {
		spec := s.ordinary(s.Image, "/bin/sh", "-c", "for i in $(seq 200); do sleep 1000 & done")
		spec.LimitPids = 100
		task := s.finish(t, spec)
		if _, errs := output(t, task); !strings.Contains(errs, "fork") {
			t.Errorf("a task with a limit of 100 started 200 processes: %q", errs)
		}
	}
}

// raw returns the output of a task, byte for byte.
func raw(t *testing.T, task executor.Task) (stdout, stderr string) {
	t.Helper()
	var out [2]strings.Builder
	err := task.Logs(t.Context(), executor.LogOptions{Tail: -1}, func(l executor.Line) error {
		i := 0
		if l.Stderr {
			i = 1
		}
		out[i].Write(l.Data)
		if l.End != executor.EndNone {
			out[i].WriteString("\n")
		}
		return nil
	})
	must(t, err)
	return out[0].String(), out[1].String()
}

// testContainerRefusals checks that Start refuses impossible settings with a reason instead of
// ignoring them, and leaves nothing behind.
func testContainerRefusals(t *testing.T, s suite) {
	for name, change := range map[string]func(*taskspec.Container){
		"unknown user":         func(c *taskspec.Container) { c.User = "warden-no-such-user" },
		"unknown group":        func(c *taskspec.Container) { c.User = "0:warden-no-such-group" },
		"user out of range":    func(c *taskspec.Container) { c.User = "65536" },
		"a sysctl's value":     func(c *taskspec.Container) { c.Sysctls = map[string]string{"kernel.msgmax": "x"} },
		"a sysctl of the node": func(c *taskspec.Container) { c.Sysctls = map[string]string{"vm.swappiness": "1"} },
		"workdir in a file":    func(c *taskspec.Container) { c.Workdir = "/etc/passwd/x" },
	} {
		spec := s.ordinary(s.Image, "/bin/true")
		change(&spec.Container)
		_, err := s.e.Start(t.Context(), spec)
		if warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("%s: Start() = %v, want code %s", name, err, warden.CodeInvalid)
		}
		s.leftNothing(t, name+": Start()", spec.TaskID)
	}
}

// testStopSignal checks that Stop sends the configured stop signal, even to a program that has
// changed its user.
func testStopSignal(t *testing.T, s suite) {
	for _, signal := range []string{"SIGUSR1", "SIGRTMIN+3", "SIGTERM"} {
		n := taskspec.SignalNumber(signal)
		spec := s.ordinary(s.Image, "setpriv", "--reuid=33", "--regid=33", "--clear-groups", "/bin/sh", "-c", fmt.Sprintf("trap 'exit 7' %d; echo ready; %s", n, Idle))
		spec.Container.StopSignal = signal
		task := s.startReady(t, spec)
		must(t, task.Stop(t.Context(), time.Minute))
		if exit := wait(t, task); exit.Code != 7 {
			t.Errorf("%s: ended with %+v, want code 7", signal, exit)
		}
	}
}

// testAdoptImage checks that a task keeps the files that it wrote when the daemon dies, and that
// another task of the same image does not see those files.
func testAdoptImage(t *testing.T, s suite) {
	task := s.startReady(t, s.ordinary(s.Image, "/bin/sh", "-c", "trap 'cat /file; exit 5' TERM; echo kept > /file; echo ready; "+Idle))
	if got := s.run(t, s.ordinary(s.Image, "/bin/sh", "-c", "ls /file 2>/dev/null; echo none")); got != "none\n" {
		t.Errorf("another task sees %q", got)
	}
	tasks, err := adopt(t, s.Reopen(t, s.e))
	must(t, err)
	for _, adopted := range tasks {
		if adopted.ID() != task.ID() {
			continue
		}
		must(t, adopted.Stop(t.Context(), time.Minute))
		exit := wait(t, adopted)
		if out, _ := output(t, adopted); exit.Code != 5 || out != "ready\nkept\n" {
			t.Errorf("ended with %+v, output %q", exit, out)
		}
		return
	}
	t.Errorf("Adopt() = %d tasks without the running one", len(tasks))
}

// run runs a task to its end and returns its standard output.
func (s suite) run(t *testing.T, spec executor.Spec) string {
	t.Helper()
	task := s.finish(t, spec)
	out, _ := output(t, task)
	return out
}

// dial waits until the connected task listens on port, and returns a connection to that port.
func (n *Neighbour) dial(t *testing.T, task executor.Task, port int) net.Conn {
	t.Helper()
	for deadline := time.Now().Add(patience); ; {
		conn, err := n.tryDial(port)
		if err == nil {
			return conn
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		exit, ended := task.Wait(ctx)
		cancel()
		if ended == nil || time.Now().After(deadline) {
			out, errs := output(t, task)
			t.Fatalf("nothing listens on port %d: %v\n%+v\n%s\n%s", port, err, exit, out, errs)
		}
	}
}

func (n *Neighbour) tryDial(port int) (conn net.Conn, err error) {
	err = n.within(func() error {
		conn, err = net.DialTimeout("tcp4", fmt.Sprintf("%s:%d", taskAddress, port), time.Second)
		return err
	})
	return conn, err
}

// stop stops a task with a long grace period and expects exit code 0.
func stop(t *testing.T, task executor.Task) {
	t.Helper()
	must(t, task.Stop(t.Context(), patience))
	if exit := wait(t, task); exit.Code != 0 {
		out, errs := output(t, task)
		t.Errorf("ended with %+v\n%s\n%s", exit, out, errs)
	}
}

// ask sends a text and returns all data that arrives until the peer closes the connection.
func ask(t *testing.T, conn net.Conn, text string) string {
	t.Helper()
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(patience))
	if _, err := io.WriteString(conn, text); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(conn)
	if err != nil {
		t.Fatalf("after %q: %v", answer, err)
	}
	return string(answer)
}
