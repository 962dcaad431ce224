package convergence_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/convergence"
	"warden/scheduler"
)

var start = time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)

// listed returns the tasks of s as Browse lists them.
func listed(s *api.Service, tasks ...*api.Task) (lines []*api.Line) {
	outdated := api.Outdated(s.GetSpec().GetTask())
	for _, t := range slices.SortedFunc(slices.Values(tasks), api.CompareTasks) {
		lines = append(lines, &api.Line{Object: &api.Object{Of: &api.Object_Task{Task: t}}, Current: new(!outdated(t))})
	}
	return lines
}

// after returns the second of two looks at the same tasks, which are d apart.
func after(w *convergence.Watch, d time.Duration, s *api.Service, tasks ...*api.Task) convergence.Progress {
	w.Look(s, listed(s, tasks...), start)
	return w.Look(s, listed(s, tasks...), start.Add(d))
}

// TestLook follows services through a series of looks.
func TestLook(t *testing.T) {
	const run, stop = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	pending, failed := api.TaskState_TASK_PENDING, api.TaskState_TASK_FAILED
	s := &api.Service{Id: "svc", Meta: &api.Meta{Version: 1}, Spec: &api.ServiceSpec{Name: "web", Replicas: 2, Task: &api.TaskSpec{Image: "new", Restart: api.RestartCondition_RESTART_ON_FAILURE}}}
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
		looks []string // the result of each look; looks are a second apart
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
			if n == 2 { // A node has joined.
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
		{"the old task may still write from a lost node", []string{"1/2 stuck 0s"}, func(int) []*api.Task {
			next := task("c", 2, run, pending, "task web.2 may still write")
			next.Status.ReasonClass = scheduler.ClassWriter
			return []*api.Task{done, task("b", 2, stop, run, ""), next}
		}},
		{"the update is stuck, the older task runs", []string{"0/2 stuck 0s", "0/2 stuck 1s"}, func(int) []*api.Task {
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
		var w convergence.Watch
		for n, want := range life.looks {
			o := w.Look(s, listed(s, life.tasks(n)...), start.Add(time.Duration(n)*time.Second))
			got := fmt.Sprintf("%d/%d", o.Up, o.Total)
			switch {
			case o.Verifying > 0:
				got += " verifying " + o.Verifying.String()
			case o.Obstacle == convergence.Unplaced, o.Obstacle == convergence.Failing:
				got += " stuck " + o.Unchanged.String()
			case o.Obstacle == convergence.Ended:
				got += " over " + o.Unchanged.String()
			}
			if got != want {
				t.Errorf("%s: look %d = %q, want %q (monitor time %v)", life.name, n, got, want, monitor)
			}
		}
	}
	// A running task that does not listen on its port is not up, and the progress gives the reason.
	deafTask := task("a", 1, run, run, "running")
	deafTask.Address = "10.192.0.2"
	one := &api.Service{Id: "svc", Spec: &api.ServiceSpec{Name: "web", Replicas: 1, Task: deafTask.Spec}}
	for why, want := range map[string]string{"": "1 of 1 tasks run, but not yet for 5s, or they take no connections yet", "nothing listens on port 99/tcp": "1 of 1 tasks run, but nothing listens on port 99/tcp"} {
		// A ready task stays ready when a port is added.
		for _, ready := range []bool{false, true} {
			deafTask.Status.Error, deafTask.Status.Ready = why, ready
			o := after(&convergence.Watch{}, time.Minute, one, deafTask)
			if up := ready && why == ""; o.Up == 1 != up || (o.Obstacle == convergence.NotListening) != (why != "") || !up && o.String() != want {
				t.Errorf("Look() of a running task that is ready %t, %q: up %d, obstacle %q, %q", ready, why, o.Up, o.Obstacle, o)
			}
		}
	}
	// After scaling during a paused update, tasks of the older spec count.
	paused := api.Clone(s)
	paused.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED}
	for scaling, want := range map[bool]int{true: 1, false: 0} {
		if o := after(&convergence.Watch{Scaling: scaling}, monitor, paused, task("a", 1, run, pending, "no suitable node"), older); o.Up != want {
			t.Errorf("Look() with Scaling %t = %d up, want %d", scaling, o.Up, want)
		}
	}
	var w convergence.Watch
	o := w.Look(s, listed(s, task("b", 2, stop, failed, "exit code 1"), task("c", 2, run, pending, "waiting 1s\x1b[2J"), older), start)
	if got, want := o.String(), "0 of 2 tasks run the new version: pending: exit code 1; waiting 1s\x1b[2J"; got != want {
		t.Errorf("String() = %q, want %q", got, want)
	}
}

// Grace periods and update delays count as progress, so that a script waits for an update however
// long its old tasks take to stop.
func TestPatience(t *testing.T) {
	const run, stop = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	spec := &api.TaskSpec{Image: "new", StopGraceNs: int64(time.Hour)}
	s := &api.Service{Id: "svc", Meta: &api.Meta{Version: 1}, Spec: &api.ServiceSpec{Name: "web", Replicas: 2, Task: spec, Update: &api.UpdatePolicy{DelayNs: int64(time.Minute)}}}
	task := func(id string, slot uint64, desired, state api.TaskState) *api.Task {
		return &api.Task{Id: id, ServiceId: "svc", NodeId: "w1", Slot: slot, DesiredState: desired, Spec: spec, Status: &api.TaskStatus{State: state}}
	}
	older := task("b", 2, run, run)
	older.Spec = &api.TaskSpec{Image: "old"}
	var w convergence.Watch
	for _, look := range []struct {
		after, want time.Duration // times of the look and of the last progress, since the start
		tasks       []*api.Task
	}{
		{0, 0, []*api.Task{task("a", 1, stop, run), task("c", 1, run, api.TaskState_TASK_PENDING), older}},
		{50 * time.Minute, 50 * time.Minute, []*api.Task{task("a", 1, stop, run), task("c", 1, run, api.TaskState_TASK_PENDING), older}},
		{51 * time.Minute, 50 * time.Minute, []*api.Task{task("a", 1, stop, stop), task("c", 1, run, api.TaskState_TASK_STARTING), older}},
		// The update delay counts as progress.
		{52 * time.Minute, 53 * time.Minute, []*api.Task{task("c", 1, run, run), older}},
		// A failure is no progress,
		{54 * time.Minute, 53 * time.Minute, []*api.Task{task("c", 1, run, api.TaskState_TASK_FAILED), older}},
		// and neither is a restart.
		{55 * time.Minute, 53 * time.Minute, []*api.Task{task("d", 1, run, run), older}},
		// The grace period counts as progress.
		{56 * time.Minute, 56 * time.Minute, []*api.Task{task("d", 1, run, run), task("b", 2, stop, run)}},
		// The grace period is over.
		{117 * time.Minute, 56 * time.Minute, []*api.Task{task("d", 1, run, run), task("b", 2, stop, run)}},
	} {
		o := w.Look(s, listed(s, look.tasks...), start.Add(look.after))
		if got := o.LastProgress.Sub(start); got != look.want {
			t.Errorf("Look() after %s: last progress after %s, want %s", look.after, got, look.want)
		}
	}
}

// A service's mode and update policy decide when it has converged.
func TestLookByMode(t *testing.T) {
	look := func(s *api.Service, statuses ...*api.TaskStatus) convergence.Progress {
		s.Id, s.Spec.Name, s.Spec.Task = "svc", "web", &api.TaskSpec{Image: "host"}
		var tasks []*api.Task
		for _, status := range statuses {
			tasks = append(tasks, &api.Task{Id: "a", ServiceId: "svc", Slot: 1, DesiredState: api.TaskState_TASK_RUNNING, Spec: s.Spec.Task, Status: status})
		}
		return new(convergence.Watch).Look(s, listed(s, tasks...), start)
	}
	for state, want := range map[api.UpdateState]bool{api.UpdateState_UPDATE_UPDATING: false, api.UpdateState_UPDATE_COMPLETED: true} {
		global := &api.Service{Spec: &api.ServiceSpec{Mode: api.ServiceMode_SERVICE_MODE_GLOBAL}, UpdateStatus: &api.UpdateStatus{State: state}}
		if got := look(global).AllUp(); got != want {
			t.Errorf("AllUp() of a global service without nodes, %s = %t, want %t", state.Word(), got, want)
		}
	}
	job := &api.Service{Spec: &api.ServiceSpec{Mode: api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, Replicas: 3, MaxConcurrent: 1}}
	o := look(job, &api.TaskStatus{State: api.TaskState_TASK_PENDING, Message: "no suitable node"})
	if want := "0 of 3 tasks have completed: pending: no suitable node"; o.Obstacle != convergence.Unplaced || o.String() != want {
		t.Errorf("Look(job) = %q, obstacle %q, want %q, unplaced", o, o.Obstacle, want)
	}
	watched := &api.Service{Spec: &api.ServiceSpec{Replicas: 1, Update: &api.UpdatePolicy{MonitorNs: int64(2 * time.Minute)}}}
	o = look(watched, &api.TaskStatus{State: api.TaskState_TASK_RUNNING})
	if allowed := o.LastProgress.Sub(start); allowed != 2*time.Minute || !strings.Contains(o.String(), "not yet for 2m0s") {
		t.Errorf("Look(watched) = %q and allows %v, want 2m0s in both", o, allowed)
	}
}

// A ready task is up although some of its ports are silent. If all are, it is
// up only with a health check.
func TestSilentPorts(t *testing.T) {
	const tcp = api.Protocol_PROTOCOL_TCP
	http, https := &api.HostPort{Protocol: tcp, Port: 80}, &api.HostPort{Protocol: tcp, Port: 443}
	for _, c := range []struct {
		status *api.TaskStatus
		up     bool
	}{
		{&api.TaskStatus{Ready: true, Silent: []*api.HostPort{https}}, true},
		{&api.TaskStatus{Silent: []*api.HostPort{https}}, false},
		{&api.TaskStatus{Ready: true, Silent: []*api.HostPort{http, https}}, false},
		{&api.TaskStatus{Ready: true, Silent: []*api.HostPort{http, https}, Health: api.Health_HEALTH_HEALTHY}, true},
	} {
		c.status.State, c.status.Error = api.TaskState_TASK_RUNNING, api.SilenceText(c.status.Silent)
		task := &api.Task{Id: "a", ServiceId: "svc", Slot: 1, Address: "10.192.0.2", DesiredState: api.TaskState_TASK_RUNNING, Status: c.status, Spec: &api.TaskSpec{Image: "host"}}
		s := &api.Service{Id: "svc", Spec: &api.ServiceSpec{Name: "web", Replicas: 1, Task: task.Spec}, Ports: []*api.PortConfig{{Protocol: tcp, Target: 80}, {Protocol: tcp, Target: 443}}}
		if o := after(&convergence.Watch{}, time.Minute, s, task); o.AllUp() != c.up || (o.Obstacle == convergence.NotListening) == c.up || len(o.Silent) > 0 != c.up {
			t.Errorf("Look(%v): converged %t, obstacle %q, silent %v; want it up: %t", c.status, o.AllUp(), o.Obstacle, o.Silent, c.up)
		}
	}
}

// A watch gives each row's verdict after the row's delay, and none a nanosecond earlier.
func TestVerdict(t *testing.T) {
	const run, stop, pending = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_PENDING
	spec := &api.TaskSpec{Image: "host", Restart: api.RestartCondition_RESTART_NONE}
	task := func(id string, desired, state api.TaskState, why string) *api.Task {
		return &api.Task{Id: id, Slot: 1, DesiredState: desired, Spec: spec, Status: &api.TaskStatus{State: state, Error: why}}
	}
	update := func(index uint64, state api.UpdateState, message string, rebalances bool) *api.UpdateStatus {
		return &api.UpdateStatus{Index: index, State: state, Message: message, Rebalances: rebalances}
	}
	up, waits := []*api.Task{task("a", run, run, "")}, task("b", run, pending, "no suitable node")
	retrying, retry := update(1, api.UpdateState_UPDATE_PAUSED, "a task failed", false), api.Clone(waits)
	retrying.Retries, retrying.EndedNs = &api.Retries{NewVersions: []string{"db@2"}}, start.UnixNano()
	retry.Restarts, retry.Meta = 1, &api.Meta{CreatedNs: start.UnixNano()}
	for _, c := range []struct {
		name    string
		tasks   []*api.Task
		update  *api.UpdateStatus // from the second look on
		scaling bool
		after   time.Duration // The verdict must come exactly this long after the first look.
		want    convergence.Verdict
	}{
		{"up", up, nil, false, warden.UpdateMonitor, convergence.Converged},
		{"no node", []*api.Task{waits}, nil, false, convergence.SettleTime, convergence.Unplaced},
		{"failing", []*api.Task{task("a", stop, api.TaskState_TASK_FAILED, "exit code 1"), waits}, nil, false, convergence.SettleTime, convergence.Failing},
		{"ended", []*api.Task{task("a", run, api.TaskState_TASK_FAILED, "exit code 1")}, nil, false, convergence.SettleTime, convergence.Ended},
		{"not listening", []*api.Task{task("a", run, run, "nothing listens on port 80/tcp")}, nil, false, 30 * time.Second, convergence.NotListening},
		{"paused", up, update(1, api.UpdateState_UPDATE_PAUSED, "a task failed", false), false, 0, convergence.Paused},
		{"the old secret works", up, retrying, false, warden.UpdateMonitor, convergence.Paused},
		{"both secrets fail", []*api.Task{retry}, retrying, false, time.Minute, convergence.Paused},
		{"scaled while paused", up, update(1, api.UpdateState_UPDATE_PAUSED, "a task failed", false), true, warden.UpdateMonitor, convergence.Converged},
		{"rebalancing paused", up, update(1, api.UpdateState_UPDATE_PAUSED, "a task failed", true), false, 0, convergence.RebalancePaused},
		{"rebalancing", up, update(1, api.UpdateState_UPDATE_UPDATING, "", true), false, time.Hour, convergence.UnderWay},
		{"rolling back", up, update(2, api.UpdateState_UPDATE_ROLLING_BACK, "a task failed", false), false, time.Hour, convergence.UnderWay},
		{"rolled back", up, update(2, api.UpdateState_UPDATE_ROLLED_BACK, "a task failed", false), false, 0, convergence.RolledBack},
		{"rolled back before the watch", up, update(1, api.UpdateState_UPDATE_ROLLED_BACK, "a task failed", false), false, warden.UpdateMonitor, convergence.Converged},
		{"another update", up, update(2, api.UpdateState_UPDATE_COMPLETED, "", false), false, warden.UpdateMonitor, convergence.Converged},
	} {
		s := &api.Service{Spec: &api.ServiceSpec{Replicas: 1, Task: spec}, UpdateStatus: update(1, api.UpdateState_UPDATE_UPDATING, "", false)}
		w := convergence.Watch{Scaling: c.scaling}
		w.Look(s, listed(s, c.tasks...), start)
		if c.update != nil {
			s.UpdateStatus = c.update
		}
		if c.update == retrying { // The wait counts from the first look that sees the pause.
			w.Look(s, listed(s, c.tasks...), start)
		}
		if c.after > 0 {
			if got := w.Look(s, listed(s, c.tasks...), start.Add(c.after-1)).Verdict; got != convergence.UnderWay {
				t.Errorf("%s: Look() before %v = %q, want no verdict yet", c.name, c.after, got)
			}
		}
		if got := w.Look(s, listed(s, c.tasks...), start.Add(c.after)).Verdict; got != c.want {
			t.Errorf("%s: Look() after %v = %q, want %q", c.name, c.after, got, c.want)
		}
	}
}

func TestRemedy(t *testing.T) {
	nodes := []*api.Node{{Hostname: "w1", Zone: "default", Availability: api.Availability_AVAILABILITY_ACTIVE},
		{Hostname: "m", Zone: "pci", Role: api.Role_ROLE_MANAGER, DesiredRole: api.Role_ROLE_MANAGER, Availability: api.Availability_AVAILABILITY_DRAIN},
		{Hostname: "w;2", Zone: "pci", Availability: api.Availability_AVAILABILITY_PAUSE}}
	for zone, want := range map[string]string{"dmz": "join-token --zone dmz worker", "pci": "--availability active 'w;2'", "default": "`wardenctl node ls`"} {
		if got := convergence.Remedy(&api.ServiceSpec{Name: "web", Task: &api.TaskSpec{Zone: zone}}, nodes); !strings.Contains(got, want) {
			t.Errorf("Remedy(%s) = %q, want %q in it", zone, got, want)
		}
	}
	fenced := &api.TaskSpec{Exclusive: true, Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv"}}}
	if got := convergence.Remedy(&api.ServiceSpec{Name: "db", Replicas: 2, Task: fenced}, nodes); !strings.Contains(got, "scale db=1") {
		t.Errorf("Remedy(two replicas of an exclusive service) = %q, want the command that scales it down", got)
	}
}

// A watch waits for a pull, and gives its failure as the reason why the service does not converge.
func TestLookAtAPull(t *testing.T) {
	s := &api.Service{Spec: &api.ServiceSpec{Name: "web", Replicas: 1, Task: &api.TaskSpec{Image: "new"}}}
	for _, c := range []struct {
		answer  *api.PullResult
		verdict convergence.Verdict
		reason  string
	}{
		{nil, convergence.UnderWay, "its node is pulling the new image"},
		{&api.PullResult{UpdateIndex: 1, Error: "of an earlier update"}, convergence.UnderWay, "its node is pulling the new image"},
		{&api.PullResult{UpdateIndex: 2, Error: "denied"}, convergence.Failing, "its node cannot pull the new image: denied"},
	} {
		old := &api.Task{Id: "t", Slot: 1, DesiredState: api.TaskState_TASK_RUNNING, Spec: &api.TaskSpec{Image: "old"},
			NextImage: &api.NextImage{Image: "new", UpdateIndex: 2}, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Pull: c.answer}}
		got := after(&convergence.Watch{}, time.Minute, s, old)
		if want := "0 of 1 tasks run the new version: " + c.reason; got.Verdict != c.verdict || got.String() != want {
			t.Errorf("Look() with the answer %v = %q, %q, want %q, %q", c.answer, got.Verdict, got, c.verdict, want)
		}
	}
}
