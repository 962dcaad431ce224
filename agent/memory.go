package agent

import (
	"slices"

	"warden/executor"
	"warden/taskspec"
)

const sigkill = 9

// memoryKill is the error of a task that the kernel has ended for lack of memory.
const memoryKill = "it reached its memory limit, and the kernel killed a process (exit code 137)"

// endedForMemory reports whether a kill at the memory limit has ended the program. The kernel
// counts these kills over a task's whole life, and a program can outlive a killed child. The
// program itself must therefore have ended by SIGKILL. The function checks the exit code and not
// the signal, because a shell passes on only the code of the program that it has started.
func endedForMemory(exit executor.Exit) bool {
	return exit.OutOfMemory && exit.Code == 128+sigkill
}

// killedByOperator reports whether an operator has sent SIGKILL to the task.
func (t *task) killedByOperator() bool {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	return slices.ContainsFunc(t.signals.sent, func(k signalKey) bool { return taskspec.SignalNumber(k.name) == sigkill })
}
