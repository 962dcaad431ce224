package guest_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/test/guest"
	"warden/test/testcluster"
)

// command runs a command and returns what it printed.
func command(t *testing.T, args ...string) string {
	t.Helper()
	t.Logf("%.200q", args)
	out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
	return string(out)
}

// patience is the timeout of a wait. It is so long that only a failing test reaches it.
const patience = 5 * time.Minute

// await waits until ok.
func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	testcluster.Await(t, patience, func() error {
		if !ok() {
			return fmt.Errorf("want that %s", what)
		}
		return nil
	})
}

// awaitOutput runs wardenctl until the command succeeds and its output contains text, which may be
// empty. The command can fail meanwhile: if the guest stalls, its node misses heartbeats and must
// open a new session.
func awaitOutput(t *testing.T, text string, args ...string) {
	t.Helper()
	testcluster.Await(t, patience, func() error {
		if out, err := exec.Command("wardenctl", args...).CombinedOutput(); err != nil || !strings.Contains(string(out), text) {
			return fmt.Errorf("wardenctl %q = %q, %v, want success and %q", args, out, err, text)
		}
		return nil
	})
}

// supervisors returns the supervisors of running tasks by the scopes that they are in.
func supervisors(t *testing.T) map[string]string {
	t.Helper()
	found := map[string]string{}
	scopes, err := filepath.Glob("/sys/fs/cgroup/warden.slice/*.scope")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range scopes {
		pids, err := os.ReadFile(filepath.Join(s, "supervisor", "cgroup.procs"))
		if err == nil {
			found[filepath.Base(s)] = strings.TrimSpace(string(pids))
		}
	}
	return found
}

// inGuest skips a test that runs on a host which TestSystemd boots.
func inGuest(t *testing.T) {
	t.Helper()
	if os.Getenv(guest.Var) == "" {
		t.Skip("it runs in a guest: TestSystemd")
	}
}

// TestUnit is the life of dist/warden.service on a host with systemd and cgroup v2, after
// TestInstall.
func TestUnit(t *testing.T) {
	inGuest(t)
	await(t, "the daemon has its socket", func() bool { _, err := os.Stat("/run/warden/warden.sock"); return err == nil })
	command(t, "wardenctl", "swarm", "init", "--availability", "active", "--advertise-addr", "127.0.0.1:2377")
	const replicas = 3
	command(t, "wardenctl", "--timeout", "5m", "service", "create", "--detach=false", "--replicas", "3", "--limit-cpu", "0.1", "--name", "busy",
		"host", "sh", "-c", "while :; do /bin/true; done")
	tasks := supervisors(t)
	if len(tasks) != replicas {
		t.Fatalf("tasks with a scope: %v, want %d", tasks, replicas)
	}
	for scope := range tasks {
		limits, err := filepath.Glob("/sys/fs/cgroup/warden.slice/" + scope + "/*/pids.max")
		if err != nil || !strings.Contains(command(t, append([]string{"cat"}, limits...)...), "512") {
			t.Errorf("the processes of %s are not limited by %v, %v", scope, limits, err)
		}
		if got := strings.TrimSpace(command(t, "cat", "/sys/fs/cgroup/warden.slice/"+scope+"/pids.max")); got != "max" {
			t.Errorf("systemd limits %s to %s processes, whatever the task's limit is", scope, got)
		}
	}
	pid := func() string { return command(t, "systemctl", "show", "--property=MainPID", "warden") }
	for _, step := range []struct {
		name string
		args []string
	}{
		{"restart", []string{"restart", "warden"}},
		{"crash", []string{"kill", "--kill-who=main", "--signal=KILL", "warden"}},
		{"stop", []string{"stop", "warden"}},
		{"start", []string{"start", "warden"}},
	} {
		before := pid()
		command(t, append([]string{"systemctl"}, step.args...)...)
		if step.name == "stop" {
			if got := supervisors(t); !maps.Equal(got, tasks) {
				t.Errorf("%s: tasks = %v, want %v", step.name, got, tasks)
			}
			continue
		}
		var shown string
		await(t, "the next daemon shows the service after "+step.name, func() bool {
			out, err := exec.Command("wardenctl", "service", "ps", "busy").CombinedOutput()
			shown = string(out)
			return err == nil && pid() != before
		})
		if strings.Count(shown, "\n") != replicas+1 || strings.Count(shown, " Running ") != 2*replicas {
			t.Errorf("%s: tasks were replaced:\n%s", step.name, shown)
		}
		if got := supervisors(t); !maps.Equal(got, tasks) {
			t.Errorf("%s: tasks = %v, want %v", step.name, got, tasks)
		}
	}
	command(t, "wardenctl", "service", "rm", "busy")
	await(t, "the scopes are gone", func() bool { return len(supervisors(t)) == 0 })

	// What systemd does to each task before the machine stops.
	command(t, "wardenctl", "--timeout", "5m", "service", "create", "--detach=false", "--name", "polite", "host", "sh", "-c",
		"n=0; trap 'n=$((n+1))' TERM; echo ready; while test $n = 0; do sleep 0.1; done; sleep 1; sleep 1; echo asked $n times")
	awaitOutput(t, "| ready", "service", "logs", "polite")
	for scope := range supervisors(t) {
		command(t, "systemctl", "stop", scope)
	}
	awaitOutput(t, "asked 1 times", "service", "logs", "polite")
	command(t, "wardenctl", "service", "rm", "polite")
	await(t, "the scopes are gone", func() bool { return len(supervisors(t)) == 0 })

	withoutScopes(t)
	command(t, "systemctl", "restart", "warden")
	if left := command(t, "systemctl", "status", "--no-pager", "warden"); !strings.Contains(left, "sleep 1234") {
		t.Errorf("a task without a scope ended with a restart:\n%s", left)
	}
	command(t, "systemctl", "stop", "warden")
	if failed := command(t, "systemctl", "--failed", "--no-legend", "--plain"); failed != "" {
		t.Errorf("failed units: %s", failed)
	}
}

// withoutScopes leaves the unit's cgroup as a version did that made no scopes: with a task in it,
// and controllers handed to its children.
func withoutScopes(t *testing.T) {
	t.Helper()
	const unit = "/sys/fs/cgroup/system.slice/warden.service"
	command(t, "sh", "-ec", `cd "$1"; mkdir warden-daemon warden-old
		for pid in $(cat cgroup.procs); do echo $pid >warden-daemon/cgroup.procs; done
		echo "+memory +cpu +pids" >cgroup.subtree_control
		echo "+memory +cpu +pids" >warden-old/cgroup.subtree_control
		mkdir warden-old/task
		sh -c 'echo $$ >warden-old/task/cgroup.procs; exec sleep 1234 >/dev/null 2>&1' &`, "sh", unit)
	await(t, "the task runs", func() bool {
		pids, err := os.ReadFile(filepath.Join(unit, "warden-old/task/cgroup.procs"))
		return err == nil && len(pids) > 0
	})
}
