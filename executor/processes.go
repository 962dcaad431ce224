package executor

import "time"

// ProcessLister is implemented by a Task that can list its processes.
type ProcessLister interface {
	// Processes returns at most limit processes of the task, sorted by ID, and the number of the
	// others. It reads the kernel's files, and runs nothing. Errors: CodeConflict if the task has
	// ended.
	Processes(limit int) (list []Process, omitted int, err error)
}

// Process is a process of a task. The IDs are those that the task sees.
type Process struct {
	PID, ParentPID, UID uint32
	Age, CPU            time.Duration
	Terminal            string // such as "pts/0", or ""
	Command             string // the start of the command line, in valid UTF-8
}
