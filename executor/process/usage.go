package process

import "warden/executor"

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
