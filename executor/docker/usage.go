package docker

import (
	"warden/executor"
	"warden/internal/cgroups"
)

// Usage implements executor.Metered. It reads the kernel's files directly, because the engine's
// call for stats costs far more.
func (t *task) Usage() (executor.Usage, bool) {
	netPID := t.record.PID
	if t.record.HostNetwork {
		netPID = 0
	}
	u := t.meter.Read(func() map[string]string { return cgroups.OfContainer(t.record.Container, t.record.PID) }, netPID)
	return u, t.isAlive() // Once the process has exited, its PID may belong to another process.
}
