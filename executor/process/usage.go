package process

import (
	"golang.org/x/sys/unix"

	"warden/executor"
	"warden/executor/internal/proclist"
)

// Usage implements executor.Metered. The supervisor is outside the task's cgroup, so the figures
// leave it out.
func (t *task) Usage() (executor.Usage, bool) {
	netPID := 0
	if t.netns {
		netPID = t.pid
	}
	u := t.meter.Read(t.cgroup.paths, netPID)
	return u, !t.hasEnded() // Once the supervisor has ended, its PID may belong to another process.
}

// Processes implements executor.ProcessLister.
func (t *task) Processes(limit int) ([]executor.Process, int, error) {
	list, omitted, err := proclist.OfSupervisor(t.pid, limit)
	// Once the supervisor has been reaped, its PID may belong to another process.
	if t.hasEnded() || t.process.Signal(unix.Signal(0)) != nil {
		return nil, 0, proclist.ErrEnded
	}
	return list, omitted, err
}
