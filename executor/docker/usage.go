package docker

import (
	"warden/executor"
	"warden/internal/cgroups"
)

// Usage implements executor.Metered. The engine is not involved, because its own call for the
// figures costs far more than reading them.
func (t *task) Usage() (executor.Usage, bool) {
	netPID := t.record.PID
	if t.record.HostNetwork {
		netPID = 0
	}
	u := t.meter.Read(func() map[string]string { return cgroups.OfContainer(t.record.Container, t.record.PID) }, netPID)
	return u, t.isAlive() // Once the process has exited, its PID may belong to another process.
}
