package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/test/ptytest"
)

// TestLook goes through a service's life, one look after the other.
func TestLook(t *testing.T) {
	const run, stop = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	pending, failed := api.TaskState_TASK_PENDING, api.TaskState_TASK_FAILED
	s := &api.Service{Id: "svc", Meta: meta(1), Spec: &api.ServiceSpec{Name: "web", Replicas: 2, Task: &api.TaskSpec{Image: "new", Restart: api.RestartCondition_RESTART_ON_FAILURE}}}
	task := func(id string, slot uint64, desired, state api.TaskState, reason string) *api.Task {
		t := &api.Task{Id: id, ServiceId: "svc", Slot: slot, DesiredState: desired, Spec: s.Spec.Task, Status: &api.TaskStatus{State: state, Message: reason}}
		if state > pending {
			t.NodeId = "w1"
		}
		return t
	}
	older := task("old", 2, run, run, "")
	older.Spec = &api.TaskSpec{Image: "old"}
	done := task("done", 1, run, api.TaskState_TASK_COMPLETE, "")
	monitor := warden.UpdateMonitor
	for _, life := range []struct {
		name  string
		looks []string // what each shows, a second after the one before
		tasks func(second int) []*api.Task
	}{
		{"comes up", []string{"0/2", "0/2", "0/2 verifying 5s", "0/2 verifying 4s", "0/2 verifying 3s", "0/2 verifying 2s", "1/2 verifying 1s", "2/2"}, func(n int) []*api.Task {
			switch n {
			case 0:
				return nil
			case 1:
				return []*api.Task{task("a", 1, run, run, ""), task("b", 2, run, api.TaskState_TASK_STARTING, "")}
			}
			return []*api.Task{task("a", 1, run, run, ""), task("b", 2, run, run, "")}
		}},
		{"no node", []string{"0/2 stuck 0s", "0/2 stuck 1s", "0/2"}, func(n int) []*api.Task {
			if n == 2 { // a node came
				return []*api.Task{task("a", 1, run, api.TaskState_TASK_ASSIGNED, ""), task("b", 2, run, pending, "no suitable node")}
			}
			return []*api.Task{task("a", 1, run, pending, "no suitable node"), task("b", 2, run, pending, "no suitable node")}
		}},
		{"nobody has looked for a node yet", []string{"0/2", "0/2"}, func(int) []*api.Task {
			return []*api.Task{task("a", 1, run, pending, ""), task("b", 2, run, pending, "")}
		}},
		{"the old task still stops", []string{"1/2"}, func(int) []*api.Task {
			return []*api.Task{done, task("b", 2, stop, run, ""), task("c", 2, run, pending, "waiting for the previous task to stop")}
		}},
		{"the update stands, the older task runs", []string{"0/2 stuck 0s", "0/2 stuck 1s"}, func(int) []*api.Task {
			return []*api.Task{task("a", 1, run, pending, "no suitable node"), older}
		}},
		{"work is done, and a failure is not repeated", []string{"1/2 over 0s", "1/2 over 1s"}, func(int) []*api.Task {
			return []*api.Task{done, task("b", 2, run, failed, "exit code 1")}
		}},
		{"a task fails before its time is over", []string{"1/2 verifying 5s", "1/2 verifying 4s", "1/2 stuck 0s", "1/2 verifying 5s"}, func(n int) []*api.Task {
			switch n {
			case 0, 1:
				return []*api.Task{done, task("b", 2, run, run, "")}
			case 2:
				return []*api.Task{done, task("b", 2, stop, failed, "exit code 1"), task("c", 2, run, pending, "waiting 1s before restart 1")}
			}
			return []*api.Task{done, task("b", 2, stop, failed, "exit code 1"), task("c", 2, run, run, "")}
		}},
	} {
		w := watch{seen: map[string]time.Time{}}
		for n, want := range life.looks {
			o := w.look(s, listedAs(t, s, life.tasks(n)...), testNow.Add(time.Duration(n)*time.Second))
			got := fmt.Sprintf("%d/%d", o.up, o.total)
			switch {
			case o.verifying > 0:
				got += " verifying " + o.verifying.String()
			case o.stuck:
				got += " stuck " + o.since.String()
			case o.over:
				got += " over " + o.since.String()
			}
			if got != want {
				t.Errorf("%s: look %d = %q, want %q (monitor time %v)", life.name, n, got, want, monitor)
			}
		}
	}
	// What runs and does not listen on its port is not up, and says so.
	deafTask := task("a", 1, run, run, "running")
	deafTask.Address = "10.192.0.2"
	one := &api.Service{Id: "svc", Spec: &api.ServiceSpec{Name: "web", Replicas: 1, Task: deafTask.Spec}}
	for why, want := range map[string]string{"": "1 of 1 tasks run, but not yet for 5s, or they take no connections yet", "nothing listens on port 99/tcp": "1 of 1 tasks run, but nothing listens on port 99/tcp"} {
		for _, ready := range []bool{false, true} { // one that was ready stays so when a port is added
			deafTask.Status.Error, deafTask.Status.Ready = why, ready
			w := watch{seen: map[string]time.Time{"a": testNow.Add(-time.Minute)}}
			o := w.look(one, listedAs(t, one, deafTask), testNow)
			if up := ready && why == ""; o.up == 1 != up || o.deaf != (why != "") || !up && o.String() != want {
				t.Errorf("look() of a running task that is ready %t, %q: up %d, deaf %t, %q", ready, why, o.up, o.deaf, o)
			}
		}
	}
	// After a scale while an update is paused, all tasks may be of the older version.
	for any, want := range map[bool]int{true: 1, false: 0} {
		w := watch{seen: map[string]time.Time{"old": testNow.Add(-warden.UpdateMonitor)}, any: any}
		if o := w.look(s, listedAs(t, s, task("a", 1, run, pending, "no suitable node"), older), testNow); o.up != want {
			t.Errorf("look() with older tasks counted: %t = %d up, want %d", any, o.up, want)
		}
	}
	w := watch{seen: map[string]time.Time{}}
	o := w.look(s, listedAs(t, s, task("b", 2, stop, failed, "exit code 1"), task("c", 2, run, pending, "waiting 1s\x1b[2J"), older), testNow)
	if got, want := o.String(), "0 of 2 tasks run the new version: pending: exit code 1; waiting 1s\x1b[2J"; got != want {
		t.Errorf("String() = %q, want %q", got, want)
	}
	if got := strings.Join(o.lines("web", 10), "\n"); strings.Contains(got, "\x1b") || !strings.Contains(got, `web.2: pending   exit code 1; waiting 1s\x1b[2J`) {
		t.Errorf("lines() = %q, want the reason without control characters", got)
	}
	many := outlook{total: 1000, slots: make([]place, 1000)}
	for i := range many.slots {
		many.slots[i] = place{number: uint64(i + 1), reason: "no suitable node"}
	}
	if got := len(many.lines("web", 10)); got > 10 {
		t.Errorf("lines(10) = %d lines", got)
	}
}

// TestPatience: a service's own times are none in which it makes no progress, so that a script waits for an update however long its old tasks take to stop.
func TestPatience(t *testing.T) {
	const run, stop = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	spec := &api.TaskSpec{Image: "new", StopGraceNs: int64(time.Hour)}
	s := &api.Service{Id: "svc", Meta: meta(1), Spec: &api.ServiceSpec{Name: "web", Replicas: 2, Task: spec, Update: &api.UpdatePolicy{DelayNs: int64(time.Minute)}}}
	task := func(id string, slot uint64, desired, state api.TaskState) *api.Task {
		return &api.Task{Id: id, ServiceId: "svc", NodeId: "w1", Slot: slot, DesiredState: desired, Spec: spec, Status: &api.TaskStatus{State: state}}
	}
	older := task("b", 2, run, run)
	older.Spec = &api.TaskSpec{Image: "old"}
	w := watch{seen: map[string]time.Time{}, gained: testNow}
	for _, look := range []struct {
		after, want time.Duration // since the start: of the look, and of the last progress that it knows
		tasks       []*api.Task
	}{
		{0, 0, []*api.Task{task("a", 1, stop, run), task("c", 1, run, api.TaskState_TASK_PENDING), older}},
		{50 * time.Minute, 50 * time.Minute, []*api.Task{task("a", 1, stop, run), task("c", 1, run, api.TaskState_TASK_PENDING), older}},
		{51 * time.Minute, 50 * time.Minute, []*api.Task{task("a", 1, stop, stop), task("c", 1, run, api.TaskState_TASK_STARTING), older}},
		{52 * time.Minute, 53 * time.Minute, []*api.Task{task("c", 1, run, run), older}},                       // the next one is replaced after the delay
		{54 * time.Minute, 53 * time.Minute, []*api.Task{task("c", 1, run, api.TaskState_TASK_FAILED), older}}, // and what fails again and again
		{55 * time.Minute, 53 * time.Minute, []*api.Task{task("d", 1, run, run), older}},                       // is none
		{56 * time.Minute, 56 * time.Minute, []*api.Task{task("d", 1, run, run), task("b", 2, stop, run)}},     // stops
		{117 * time.Minute, 56 * time.Minute, []*api.Task{task("d", 1, run, run), task("b", 2, stop, run)}},    // for longer than it may: its node is down
	} {
		w.look(s, listedAs(t, s, look.tasks...), testNow.Add(look.after))
		if got := w.gained.Sub(testNow); got != look.want {
			t.Errorf("look() after %s: last progress after %s, want %s", look.after, got, look.want)
		}
	}
}

// listedAs returns the lines of a service's tasks.
func listedAs(t *testing.T, s *api.Service, tasks ...*api.Task) []*api.Line {
	t.Helper()
	return linesIn(t, taskLines(tasks, nil, []*api.Service{s}, func(string) uint64 { return 0 }, nil))
}

func TestWayOut(t *testing.T) {
	nodes, _ := testNodes()
	for zone, want := range map[string]string{"dmz": "join-token --zone dmz worker", "pci": "--availability active w2", "default": "`wardenctl node ls`"} {
		if got := wayOut(&api.ServiceSpec{Name: "web", Task: &api.TaskSpec{Zone: zone}}, nodes); !strings.Contains(got, want) {
			t.Errorf("wayOut(%s) = %q, want %q in it", zone, got, want)
		}
	}
}

// screenOf runs a command with a pseudo-terminal for all three streams, and returns its exit code and all that the terminal got. saw is
// called with that at each line.
func screenOf(t *testing.T, ctx context.Context, saw func(soFar string), args ...string) (int, string) {
	t.Helper()
	user, program := ptytest.Open(t)
	const end = "end of screen"
	shown := make(chan string)
	go func() { // ends with the last line, or the terminal
		var all strings.Builder
		for lines := bufio.NewReader(user); !strings.Contains(all.String(), end); {
			line, err := lines.ReadString('\n')
			all.WriteString(line)
			saw(all.String())
			if err != nil {
				break
			}
		}
		shown <- all.String()
	}()
	exit := run(ctx, args, program, program, program)
	io.WriteString(program, end+"\n")
	screen, _, _ := strings.Cut(<-shown, end)
	return exit, screen
}

// TestServiceCreateAtATerminal: there the command waits, shows what it waits for, and ends where that will not come.
func TestServiceCreateAtATerminal(t *testing.T) {
	os.Unsetenv("TERM")
	f := newFakeManager(testNow)
	socket := t.TempDir() + "/s"
	stop, err := f.serve(socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	create := func(name, zone string, flags ...string) []string {
		return append(append([]string{"--host", "unix://" + socket, "service", "create", "--name", name, "--zone", zone}, flags...), "host", "sleep", "9")
	}
	quiet := func(string) {}
	t.Run("up", func(t *testing.T) {
		t.Parallel()
		exit, screen := screenOf(t, t.Context(), quiet, create("up", "pci", "--replicas", "2")...)
		for _, want := range []string{`(?m)^[0-9a-z]{25}\r$`, `up\.2: running +\[=+> *\]`, `verify: waiting \d s`, `\x1b\[4A\x1b\[J`, `overall progress: 2 out of 2 tasks`, `verify: service up converged\r\n\x1b\[\?7h$`} {
			if !regexp.MustCompile(want).MatchString(screen) {
				t.Errorf("the screen is %q, want %q", screen, want)
			}
		}
		if exit != exitDone {
			t.Errorf("service create = %d, want %d", exit, exitDone)
		}
	})
	t.Run("no node", func(t *testing.T) {
		t.Parallel()
		exit, screen := screenOf(t, t.Context(), quiet, create("stuck", "dmz")...)
		for _, want := range []string{"stuck.1: pending   no suitable node", "error: waiting for service stuck: 0 of 1 tasks run: pending: no suitable node (1 node not in zone \"dmz\") [unavailable]",
			"hint: the service was created and remains in the cluster: its tasks start once a node joins the zone, see `wardenctl swarm join-token --zone dmz worker`"} {
			if !strings.Contains(screen, want) {
				t.Errorf("the screen is %q, want %q", screen, want)
			}
		}
		if exit != exitFailed {
			t.Errorf("service create = %d, want %d", exit, exitFailed)
		}
	})
	t.Run("interrupted", func(t *testing.T) {
		t.Parallel()
		ctx, interrupt := context.WithCancel(t.Context())
		exit, screen := screenOf(t, ctx, func(soFar string) {
			if strings.Contains(soFar, "overall progress") {
				interrupt()
			}
		}, create("left", "pci")...)
		if exit != exitFailed || !strings.Contains(screen, "waiting for service left: interrupted") || !strings.Contains(screen, "the service was created, and Warden keeps trying to start its tasks: see `wardenctl service ps left`") {
			t.Errorf("service create, interrupted = %d, %q, want %d and that the service stays", exit, screen, exitFailed)
		}
	})
	t.Run("detached", func(t *testing.T) {
		t.Parallel()
		if exit, screen := screenOf(t, t.Context(), quiet, create("apart", "dmz", "--detach")...); exit != exitDone || !regexp.MustCompile(`^[0-9a-z]{25}\r\n$`).MatchString(screen) {
			t.Errorf("service create --detach = %d, %q, want its ID alone", exit, screen)
		}
	})
}

// The mode of a service and its update policy decide what is waited for.
func TestLookByMode(t *testing.T) {
	var w watch
	look := func(s *api.Service, statuses ...*api.TaskStatus) outlook {
		s.Id, s.Spec.Name, s.Spec.Task = "svc", "web", &api.TaskSpec{Image: "host"}
		var tasks []*api.Task
		for _, status := range statuses {
			tasks = append(tasks, &api.Task{Id: "a", ServiceId: "svc", Slot: 1, DesiredState: api.TaskState_TASK_RUNNING, Spec: s.Spec.Task, Status: status})
		}
		w = watch{seen: map[string]time.Time{}}
		return w.look(s, listedAs(t, s, tasks...), testNow)
	}
	for state, want := range map[api.UpdateState]bool{api.UpdateState_UPDATE_UPDATING: false, api.UpdateState_UPDATE_COMPLETED: true} {
		global := &api.Service{Spec: &api.ServiceSpec{Mode: api.ServiceMode_SERVICE_MODE_GLOBAL}, UpdateStatus: &api.UpdateStatus{State: state}}
		if got := look(global).converged(); got != want {
			t.Errorf("converged() of a global service without nodes, %s = %t, want %t", state.Word(), got, want)
		}
	}
	job := &api.Service{Spec: &api.ServiceSpec{Mode: api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, Replicas: 3, MaxConcurrent: 1}}
	o := look(job, &api.TaskStatus{State: api.TaskState_TASK_PENDING, Message: "no suitable node"})
	if want := "0 of 3 tasks have completed: pending: no suitable node"; !o.stuck || o.String() != want {
		t.Errorf("look(job) = %q, stuck %t, want %q, stuck", o, o.stuck, want)
	}
	watched := &api.Service{Spec: &api.ServiceSpec{Replicas: 1, Update: &api.UpdatePolicy{MonitorNs: int64(2 * time.Minute)}}}
	o = look(watched, &api.TaskStatus{State: api.TaskState_TASK_RUNNING})
	if allowed := w.gained.Sub(testNow); allowed != 2*time.Minute || !strings.Contains(o.String(), "not yet for 2m0s") {
		t.Errorf("look(watched) = %q and allows %v, want 2m0s in both", o, allowed)
	}
}
