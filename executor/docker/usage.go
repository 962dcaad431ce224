package docker

import (
	"warden/executor"
	"warden/executor/internal/proclist"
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

// Processes implements executor.ProcessLister. The engine's own list is not used, because the
// engine runs ps on the node for it.
func (t *task) Processes(limit int) ([]executor.Process, int, error) {
	list, omitted, err := proclist.OfContainer(t.record.PID, limit)
	if !t.isAlive() { // as in Usage
		return nil, 0, proclist.ErrEnded
	}
	return list, omitted, err
}
