package executor

// Metered is implemented by tasks that can say what they use.
type Metered interface {
	// Usage returns the kernel's current figures for the task, or false if the task has ended. It
	// reads a few of the kernel's files, and does not wait for an engine.
	Usage() (Usage, bool)
}

// Usage holds the figures of api.TaskUsage, which describes them. A figure is nil if this machine
// cannot measure it.
type Usage struct {
	CPUNanos                                         *uint64
	MemoryBytes, InactiveFileBytes, MemoryLimitBytes *uint64
	MemoryKills, Processes                           *uint64
	DiskReadBytes, DiskWrittenBytes                  *uint64
	ReceivedBytes, SentBytes                         *uint64
}
