package state_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

// states returns the states that a task has had, each with the seconds since start.
func states(t *api.Task, start int64) (out []string) {
	for _, s := range t.GetStates() {
		out = append(out, fmt.Sprintf("%s %d", s.State.Word(), (s.TimeNs-start)/1e9))
	}
	return
}

// TestTimesOfTaskStates checks that each state of a task gets the time of the command that set it,
// whether a manager or the task's node proposed the change. Times that the proposer sends are
// ignored.
func TestTimesOfTaskStates(t *testing.T) {
	w := newWorld(t)
	start := w.now
	task := storetest.Task(w.web, 3)
	now := func() *api.Task { return w.s.View().Task(task.Id) }
	lie := []*api.StateTime{{State: api.TaskState_TASK_RUNNING, TimeNs: 7}}
	task.States = lie
	w.ok(store.Put(task, 0))
	w.ok(put(now(), func(t *api.Task) { t.StartAfterNs = 5 }))
	w.ok(put(now(), func(t *api.Task) { t.NodeId, t.Status.State, t.States = w.worker.Id, api.TaskState_TASK_ASSIGNED, lie }))
	w.ok(storetest.Report(now(), api.TaskState_TASK_PREPARING))
	w.ok(storetest.Report(now(), api.TaskState_TASK_RUNNING))
	before := now()
	ready := storetest.Report(now(), api.TaskState_TASK_RUNNING)
	ready.GetReportTask().Status.Message = "started"
	w.ok(ready)
	w.ok(put(now(), func(t *api.Task) { t.DesiredState, t.States = api.TaskState_TASK_SHUTDOWN, nil }))
	w.ok(storetest.Report(now(), api.TaskState_TASK_SHUTDOWN))
	want := []string{"pending 1", "assigned 3", "preparing 4", "running 5", "shutdown 8"}
	if got := states(now(), start); !slices.Equal(got, want) {
		t.Errorf("the states are %q, want %q", got, want)
	}
	if got := states(before, start); !slices.Equal(got, want[:4]) {
		t.Errorf("an earlier view has the states %q, want %q", got, want[:4])
	}
}

// TestTimesOfTaskStatesFromVersion4 checks that a task created before warden.StateTimesVersion has
// times only for the states that it entered afterwards.
func TestTimesOfTaskStatesFromVersion4(t *testing.T) {
	w := newWorldOf(t, 3)
	w.ok(storetest.Report(w.running, api.TaskState_TASK_PREPARING))
	if got := w.s.View().Task(w.running.Id).States; got != nil {
		t.Errorf("under version 3 the states are %v", got)
	}
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = 4 }))
	w.ok(put(w.s.View().Task(w.running.Id), func(t *api.Task) { t.DesiredState = api.TaskState_TASK_SHUTDOWN }))
	start := w.now
	w.ok(storetest.Report(w.running, api.TaskState_TASK_SHUTDOWN))
	if got := states(w.s.View().Task(w.running.Id), start); !slices.Equal(got, []string{"shutdown 1"}) {
		t.Errorf("the states are %q, want one", got)
	}
}

// TestTasksShareTimesOfStates checks that tasks that change state in the same command share one
// StateTime message, even after a restore.
func TestTasksShareTimesOfStates(t *testing.T) {
	w := newWorld(t)
	a, b := storetest.Task(w.web, 3), storetest.Task(w.web, 4)
	w.ok(store.Put(a, 0), store.Put(b, 0))
	back, err := state.Read(bytes.NewReader(w.snapshot()))
	if err != nil {
		t.Fatal(err)
	}
	for what, v := range map[string]*state.View{"state": w.s.View(), "restored": back.View()} {
		if one, other := v.Task(a.Id).States, v.Task(b.Id).States; len(one) != 1 || one[0] != other[0] {
			t.Errorf("%s: the states are %v and %v, want the same", what, one, other)
		}
	}
}
