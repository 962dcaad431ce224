package docker_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"warden/executor"
	"warden/taskspec"
)

// TestEndedTaskShedsItsLayer checks that the container of an ended task is removed. The task keeps
// its log and its exit status, also after the next daemon has adopted it.
func TestEndedTaskShedsItsLayer(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	dir := tasksDir(t)
	e := l.executor(t, dir)
	task := start(t, e, executor.Spec{Program: taskspec.Program{Image: l.base, Network: taskspec.NetworkNone,
		Container: taskspec.Container{Confinement: taskspec.ConfinementOrdinary},
		Command:   script(`echo one >&2; perl -e 'print "x" x 2e6' >/x; echo two; echo three; exit 3`)}})
	wait(t, task)
	read := func(task executor.Task, o executor.LogOptions) (lines []executor.Line) {
		t.Helper()
		err := task.Logs(t.Context(), o, func(l executor.Line) error {
			l.Data = slices.Clone(l.Data)
			lines = append(lines, l)
			return nil
		})
		if err != nil {
			t.Fatalf("Logs(%+v) = %v", o, err)
		}
		return lines
	}
	all := read(task, executor.LogOptions{Tail: -1})
	if len(all) != 3 {
		t.Fatalf("Logs() = %+v, want 3 lines", all)
	}
	await(t, 2*time.Minute, func() error {
		if len(l.containers(t, task.ID())) > 0 {
			return errors.New("the ended task still has its container")
		}
		return nil
	})
	adopted, err := l.executor(t, dir).Adopt(t.Context())
	if err != nil || len(adopted) != 1 || wait(t, adopted[0]).Code != 3 {
		t.Fatalf("Adopt() = %v, %v, want the task with its exit code", adopted, err)
	}
	defer adopted[0].Remove(t.Context())
	later := slices.DeleteFunc(slices.Clone(all), func(l executor.Line) bool { return l.Time.Before(all[2].Time) })
	for o, want := range map[executor.LogOptions][]executor.Line{
		{Tail: -1}: all, {Tail: 9}: all, {Tail: 2, Follow: true}: all[1:], {Tail: 0, Follow: true}: nil, {Tail: -1, Since: all[2].Time}: later,
	} {
		for _, task := range []executor.Task{task, adopted[0]} {
			if got := read(task, o); !reflect.DeepEqual(got, want) {
				t.Errorf("Logs(%+v) = %+v, want %+v", o, got, want)
			}
		}
	}
	if folders := e.Folders(); len(folders) != 3 {
		t.Errorf("Folders() = %q, want the engine's data root too", folders)
	}
}
