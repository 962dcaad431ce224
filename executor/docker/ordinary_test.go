package docker_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"warden/executor"
	"warden/executor/conformance"
	"warden/taskspec"
)

// become is a command prefix that runs a command as the image's user "app". The entrypoints of
// official images do the same with gosu or su-exec.
const become = `perl -e '$( = 1235; $) = "1235 1235"; $< = $> = 1234; exec @ARGV or die' `

// TestOrdinary checks that the usual steps in the entrypoints of official images work without any
// option, and that a task gets no other rights unless its service asks for them.
func TestOrdinary(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	file, canary := password()
	file.Mode = 0o444
	ordinary := func(change func(*executor.Spec)) executor.Spec {
		s := executor.Spec{Program: taskspec.Program{Image: l.base, Network: taskspec.NetworkNone, Container: taskspec.Container{Confinement: taskspec.ConfinementOrdinary}}, Secrets: []executor.SecretFile{file}}
		change(&s)
		return s
	}
	for _, c := range []struct {
		name, script, want string
		change             func(*executor.Spec)
	}{
		{"root prepares the data and changes its user", `mkdir -p /data/db && chown 1234:1235 /data/db 2>/dev/null || perl -e 'chown 1234, 1235, "/data/db" or die'; touch /run/pid; ` + become +
			`sh -c 'touch /data/db/x && echo $(id -u):$(id -g) $(cat /run/secrets/password)'`, "1234:1235 " + canary, nil},
		{"the log is process 1's", `echo here >/proc/1/fd/1`, "here", nil},
		{"no mount, no device, no other right", `mount -t tmpfs x /tmp 2>/dev/null && echo mounted; mknod /tmp/m b 7 0 2>/dev/null && echo made; grep CapBnd /proc/self/status | tr -d '\t'`, "CapBnd:00000000000005fb", nil},
		{"its user", `echo $(id -u):$(id -g) $(id -G)`, "1234:1235 1235 7", func(s *executor.Spec) { s.Container.User, s.Container.Groups = "app", []string{"7"} }},
		{"a name for the node", `grep -w node /etc/hosts | tr '\t' ' '`, "127.0.0.1 node", func(s *executor.Spec) {
			s.Network, s.Container.Hosts = taskspec.NetworkHost, []taskspec.HostEntry{{Name: "node", Address: taskspec.HostGateway}}
		}},
		{"a root that is read-only", `touch /x 2>/dev/null || echo refused`, "refused", func(s *executor.Spec) { s.Container.ReadOnly = true }},
		{"no capability but one", `grep CapBnd /proc/self/status | tr -d '\t'`, "CapBnd:0000000000000001", func(s *executor.Spec) {
			s.Container.CapabilityDrop, s.Container.CapabilityAdd = []string{"ALL"}, []string{"CHOWN"}
		}},
		{"its host, folder and names", `echo $(hostname) $(perl -MCwd -e 'print getcwd') $(grep -c '^10.9.8.7.*db$' /etc/hosts) $(cat /proc/sys/kernel/shmmni)`, "box /usr 1 99", func(s *executor.Spec) {
			s.Container.Hostname, s.Container.Workdir, s.Container.Hosts = "box", "/usr", []taskspec.HostEntry{{Name: "db", Address: "10.9.8.7"}}
			s.Container.Sysctls = map[string]string{"kernel.shmmni": "99"}
		}},
		{"its limits", `grep 'open files' /proc/self/limits | tr -s ' ' | cut -d' ' -f4,5`, "77 88", func(s *executor.Spec) { s.Container.Ulimits = []taskspec.Ulimit{{Name: "nofile", Soft: 77, Hard: 88}} }},
		{"an entrypoint of its own", ``, "one two", func(s *executor.Spec) {
			s.Container.Entrypoint, s.Command = []string{"/bin/printf", "%s %s\n", "one"}, []string{"two"}
		}},
		{"a terminal", `test -t 1 && echo yes`, "yes", func(s *executor.Spec) { s.Container.TTY = true }},
	} {
		t.Run(c.name, func(t *testing.T) {
			spec := ordinary(func(s *executor.Spec) {
				s.Command = script(c.script)
				if c.change != nil {
					c.change(s)
				}
			})
			task := start(t, e, spec)
			if exit := wait(t, task); exit.Code != 0 {
				t.Errorf("exit = %+v", exit)
			}
			if got := strings.TrimSpace(logs(t, task)); got != c.want {
				t.Errorf("output = %q, want %q", got, c.want)
			}
		})
	}
}

// TestHealth checks that a health check runs with the same rights as the task's program.
func TestHealth(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	conformance.Health(t, l.executor(t, tasksDir(t)), l.conforms(t))
}

// TestOrdinaryStops checks that the program gets the spec's stop signal even after it has switched
// to another user.
func TestOrdinaryStops(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	task := start(t, e, executor.Spec{Program: taskspec.Program{Command: script("exec " + become + `sh -c 'trap "echo bye; exit 3" QUIT; echo up; ` + conformance.Idle + `'`),
		Container: taskspec.Container{Confinement: taskspec.ConfinementOrdinary, StopSignal: "SIGQUIT"}}})
	if got := firstLine(t, task); got != "up" {
		t.Fatalf("first line = %q", got)
	}
	if b, err := os.ReadFile(fmt.Sprintf("/proc/%s/status", child(t, l.inspect(t, task.ID()).State.Pid))); err != nil || !strings.Contains(string(b), "\nUid:\t1234") {
		t.Errorf("the program runs as: %s, %v", b, err)
	}
	if err := task.Stop(t.Context(), limit); err != nil {
		t.Fatal(err)
	}
	if exit := wait(t, task); exit.Code != 3 {
		t.Errorf("exit = %+v, want code 3", exit)
	}
}
