package confine

import "syscall"

// Reap waits for all children of a task's process 1 until the process program ends, and returns
// the status of program.
//
// Deprecated: use Reaper.Until.
func Reap(program int) (syscall.WaitStatus, error) { return new(Reaper).Until(program) }
