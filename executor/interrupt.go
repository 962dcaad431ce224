package executor

import "errors"

// Values of Exit.Error for a task that the host has ended.
const (
	HostStopped   = "the host stopped the task, as it does at a shutdown"
	HostRestarted = "the host restarted while the task ran"
)

// ErrInterrupted matches an error of Start if the host is at fault and the task is not, because the
// Docker Engine has stopped.
var ErrInterrupted = errors.New("the host interrupted the start")
