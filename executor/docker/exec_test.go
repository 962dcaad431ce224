package docker_test

import (
	"strings"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/executor/conformance"
	"warden/taskspec"
)

// TestProcesses runs the cases for process 1 and for commands.
func TestProcesses(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	conformance.RunProcesses(t, func(t *testing.T) executor.Executor { return l.executor(t, tasksDir(t)) }, l.conforms(t))
}

func TestAttach(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	conformance.RunAttach(t, func(t *testing.T) executor.Executor { return l.executor(t, tasksDir(t)) }, l.conforms(t))
}

// TestRunnerKilled checks that a program that is process 1 cannot look into its runner. If the
// program kills the runner and lives on, the task is unhealthy, and Exec says why it cannot work.
func TestRunnerKilled(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	task := start(t, l.executor(t, tasksDir(t)), executor.Spec{Program: taskspec.Program{Network: taskspec.NetworkNone,
		Container: taskspec.Container{Confinement: taskspec.ConfinementOrdinary, Init: taskspec.InitNever},
		Health:    taskspec.Health{Test: []string{taskspec.HealthCommand, "true"}, Interval: 50 * time.Millisecond},
		Command: script(`p=$(grep -la 'internal-[r]unner' /proc/[0-9]*/cmdline | cut -d/ -f3)
			seen=$(cat /proc/$p/environ /proc/$p/maps 2>/dev/null | wc -c)
			kill -KILL $p; while grep -qs 'State:.[RSD]' /proc/$p/task/*/status; do sleep 0.05; done; echo $seen; exec sleep 1000`)}})
	if got := firstLine(t, task); got != "0" {
		t.Errorf("the program read %q bytes of the runner", got)
	}
	if _, err := task.(executor.Execer).Exec(t.Context(), executor.Command{Args: []string{"true"}}); warden.CodeOf(err) != warden.CodeConflict || !strings.Contains(err.Error(), "runner") {
		t.Errorf("Exec() = %v, want code %s", err, warden.CodeConflict)
	}
	var last executor.Health
	if err := task.Health(t.Context(), func(h executor.Health) { last = h }); err != nil || last.State != executor.HealthUnhealthy || !strings.Contains(last.Failure, "runner") {
		t.Errorf("Health() = %v, and told %+v last", err, last)
	}
}
