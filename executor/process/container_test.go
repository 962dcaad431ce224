package process_test

import (
	"context"
	"path/filepath"
	"testing"

	"warden"
	"warden/executor"
	"warden/executor/process"
	"warden/taskspec"
)

// TestHostContainer checks that a task that runs one of the node's own programs gets its service's
// container settings, under strict confinement. Settings that such a task cannot have must be
// refused.
func TestHostContainer(t *testing.T) {
	t.Parallel()
	e := open(t, filepath.Join(t.TempDir(), "tasks"))
	for name, c := range map[string]struct {
		container taskspec.Container
		script    string
		want      string
	}{
		"nothing":        {taskspec.Container{}, "pwd; grep CapBnd /proc/self/status; ls /dev/pts; echo $TERM", "/tmp\nCapBnd:\t0000000000000000\nptmx\n\n"},
		"working folder": {taskspec.Container{Workdir: "/usr"}, "pwd", "/usr\n"},
		"entrypoint":     {taskspec.Container{Entrypoint: []string{"/bin/echo", "a"}}, "", "a /bin/sh -c \n"},
		"names": {taskspec.Container{Hostname: "web1", Hosts: []taskspec.HostEntry{{Name: "db", Address: "192.0.2.3"}}, DNSServers: []string{"192.0.2.1"}, DNSSearches: []string{"a"}, DNSOptions: []string{"rotate"}},
			"hostname; tail -n 2 /etc/hosts; cat /etc/resolv.conf", "web1\n127.0.0.1 web1\n192.0.2.3 db\nnameserver 192.0.2.1\nsearch a\noptions rotate\n"},
		"one capability": {taskspec.Container{CapabilityAdd: []string{"CHOWN"}}, "grep CapEff /proc/self/status; touch x; chown 5 x; stat -c %u x; touch /usr/x 2>/dev/null || echo no", "CapEff:\t0000000000000001\n5\nno\n"},
		"limits":         {taskspec.Container{Ulimits: []taskspec.Ulimit{{Name: "nofile", Soft: 100, Hard: 200}}, Sysctls: map[string]string{"kernel.msgmax": "4000"}}, "ulimit -n; cat /proc/sys/kernel/msgmax", "100\n4000\n"},
		"terminal":       {taskspec.Container{TTY: true}, "tty; echo $TERM", "/dev/pts/0\r\nxterm\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			task, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(),
				Program: taskspec.Program{Image: process.Image, Command: []string{"/bin/sh", "-c", c.script}, Network: taskspec.NetworkNone, Container: c.container}})
			if err != nil {
				t.Fatal(err)
			}
			defer task.Remove(context.Background())
			if _, err := task.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := logs(t, task); got != c.want {
				t.Errorf("printed %q, want %q", got, c.want)
			}
		})
	}
	for name, c := range map[string]taskspec.Container{
		"a user": {User: "daemon"}, "a group": {Groups: []string{"daemon"}}, "a capability of the node": {CapabilityAdd: []string{"NET_ADMIN"}}, "no folder": {Workdir: "/warden-no-such-folder"},
		"no signal": {StopSignal: "SIGWARDEN"}, "no ulimit": {Ulimits: []taskspec.Ulimit{{Name: "warden"}}},
	} {
		_, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: process.Image, Command: []string{"/bin/true"}, Container: c}})
		if warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("Start(%s) = %v, want code %s", name, err, warden.CodeInvalid)
		}
	}
}
