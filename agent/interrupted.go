package agent

import (
	"slices"

	"warden/api"
	"warden/executor"
)

// interrupted ends a task that the host has ended. TASK_SHUTDOWN with an error tells the managers
// that the task is not at fault and has not done its work; see api.Task.CutOff.
func (t *task) interrupted(exit executor.Exit) {
	t.setExit(api.TaskState_TASK_SHUTDOWN, "interrupted", exit.Error, exit)
}

// stoppedByOperator reports whether an operator has asked for the end of the task.
func (t *task) stoppedByOperator() bool {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	return slices.ContainsFunc(t.signals.sent, func(k signalKey) bool { return k.stop })
}

// runsOnce reports whether the task belongs to a container without a restart policy. Such a task is
// never replaced, so its client must see a start that did not succeed as a failure.
func (t *task) runsOnce() bool {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	return t.record.GetOfRun() && t.record.GetSpec().GetRestart() == api.RestartCondition_RESTART_NONE
}

func (t *task) stoppedUnstarted() {
	t.set(api.TaskState_TASK_SHUTDOWN, "stopped before it was started", "")
}
