package docker_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// TestNames checks the files in /etc of a task with its own network, whether the daemon or the
// engine writes them.
func TestNames(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	onHost := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(onHost, []byte("bound"), 0o644); err != nil {
		t.Fatal(err)
	}
	const show = `echo $(cat /etc/hostname) $(grep -w db /etc/hosts) $(grep ^127 /etc/hosts) $(for k in nameserver options search; do grep ^$k /etc/resolv.conf; done)`
	const shown = "box 10.9.8.7 db 127.0.0.1 localhost nameserver 127.0.0.11 options ndots:0 search example.org"
	for name, c := range map[string]struct {
		script, want string
		change       func(*executor.Spec)
	}{
		"another user":     {show, shown, func(s *executor.Spec) { s.Container.User = "app" }},
		"a read-only root": {show, shown, func(s *executor.Spec) { s.Container.ReadOnly = true }},
		"root adds a line": {`echo more >>/etc/hosts; tail -n 1 /etc/hosts`, "more", func(*executor.Spec) {}},
		// The engine's network setup would mount the file.
		"no network setup": {`grep -c ' /etc/hosts ' /proc/mounts; true`, "0", func(*executor.Spec) {}},
		"a config": {`cat /etc/resolv.conf`, "mine", func(s *executor.Spec) {
			s.Configs = []executor.SecretFile{{Target: "/etc/resolv.conf", Mode: 0o444, Data: sensitive.New([]byte("mine"))}}
		}},
		"a bind mount": {`cat /etc/hosts`, "bound", func(s *executor.Spec) {
			s.Mounts = []taskspec.Mount{{Type: taskspec.MountBind, Source: onHost, Target: "/etc/hosts", Allowed: []string{onHost}}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			spec := executor.Spec{Program: taskspec.Program{Image: l.base, Network: taskspec.NetworkOwn, Command: script(c.script), Container: taskspec.Container{
				Confinement: taskspec.ConfinementOrdinary, Hostname: "box", Hosts: []taskspec.HostEntry{{Name: "db", Address: "10.9.8.7"}}, DNSSearches: []string{"example.org"}}}}
			c.change(&spec)
			task := start(t, e, spec)
			wait(t, task)
			if got := strings.TrimSpace(logs(t, task)); got != c.want {
				t.Errorf("output = %q, want %q", got, c.want)
			}
		})
	}
}
