package main

import (
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// timerSlack is how late the kernel may end a sleep of a test's process; see PR_SET_TIMERSLACK in
// prctl(2). With the default of 50 µs, the monitor thread of each busy Go program wakes
// thousands of times a second, and a run has hundreds of such programs.
const timerSlack = 2 * time.Millisecond

// startWithSlack starts the command with timerSlack, which all its descendants inherit.
func startWithSlack(cmd *exec.Cmd) error {
	// The slack belongs to a thread, and a child process inherits it from the thread that starts
	// the child.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// If the kernel refuses, the tests only cost more.
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	return cmd.Start()
}
