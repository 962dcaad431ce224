package state

import (
	"warden"
	"warden/api"
)

// count changes the counts of the task's service. The change needs no log entry of its own, and
// wakes no watcher. It is applied at the end of the command, because an earlier call of mark would
// also hide the later operations on the service from watchers.
func count(x *tx, t *api.Task, add func(*api.ServiceCounts)) {
	if x.version() < warden.CountsVersion {
		return
	}
	x.after = append(x.after, func(x *tx) error {
		if s := x.service(t.GetServiceId()); s != nil {
			s = api.Shallow(s)
			s.Counts = &api.ServiceCounts{Restarts: s.Counts.GetRestarts(), MemoryKills: s.Counts.GetMemoryKills()}
			add(s.Counts)
			x.mark(api.Kind_KIND_SERVICE, s)
		}
		return nil
	})
}

// keepCounts ignores the proposed counts of a service.
func keepCounts(x *tx, old, next *api.Service) {
	if x.version() >= warden.CountsVersion {
		next.Counts = old.GetCounts()
	}
}
