package docker

import (
	"context"

	"warden/executor"
	"warden/executor/mounts"
)

// takeUID returns the uid for a strict task whose image names no user. A task that mounts a network
// share gets a uid of its service (see mounts.Shares), which is the uid that the process executor
// would give it. Any other task gets a random uid. The caller calls release once the task is in
// e.tasks or has failed to start.
//
// All other containers have the same ids each time, so a share needs no care for them.
func (e *Executor) takeUID(ctx context.Context, spec executor.Spec) (uid uint32, release func(), err error) {
	if base, release, err := e.shares.Claim(ctx, spec.ServiceName, spec.Program); base != 0 || err != nil {
		return base + mounts.Stranger, release, err
	}
	uid = e.claimUID()
	return uid, func() { e.unclaimUID(uid) }, nil
}

// servicesWith returns the services whose running tasks have a uid of the slot that begins with
// base.
func (e *Executor) servicesWith(base uint32) (services []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, t := range e.tasks {
		if !t.hasEnded() && t.record.UID == base+mounts.Stranger {
			services = append(services, t.record.Service)
		}
	}
	return services
}
