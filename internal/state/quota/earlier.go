package quota

import "warden/api"

// This file keeps the earlier specs of a service from being a way around a quota.

// Peak returns the Service.quota_peak of next, which replaces old. Running tasks keep their
// reservations if the task spec changes, and if fewer tasks of a job may run at once.
func Peak(old, next *api.Service) *api.QuotaPeak {
	was, is, before := old.GetSpec(), next.GetSpec(), old.GetQuotaPeak()
	changes := old.GetSpecVersion() != next.GetSpecVersion() || was.GetMaxConcurrent() != is.GetMaxConcurrent()
	if before == nil && !changes {
		return nil
	}
	leavesZone := zoneOf(was) != zoneOf(is)
	isBetweenRounds := next.GetRounds() != nil && next.Rounds.Open == 0
	if leavesZone || is.GetRun().GetStopped() || isBetweenRounds {
		return nil
	}
	p := &api.QuotaPeak{NanoCpus: before.GetNanoCpus(), MemoryBytes: before.GetMemoryBytes(), Tasks: before.GetTasks()}
	if cpus, memory := reserved(was); changes {
		p.NanoCpus, p.MemoryBytes, p.Tasks = max(p.NanoCpus, cpus), max(p.MemoryBytes, memory), max(p.Tasks, atOnce(was, was.GetReplicas()))
	}
	if !is.GetMode().Global() {
		p.Tasks = min(p.Tasks, is.GetReplicas())
	}
	reservesNothing := p.NanoCpus == 0 && p.MemoryBytes == 0
	if p.Tasks == 0 || reservesNothing {
		return nil
	}
	// The next change adds the new spec, so a peak within that spec is not needed.
	cpus, memory := reserved(is)
	isWithinSpec := p.NanoCpus <= cpus && p.MemoryBytes <= memory && p.Tasks <= atOnce(is, is.GetReplicas())
	if isWithinSpec {
		return nil
	}
	return p
}

// RevivesPrevious reports whether a failure of the update from old to next could exceed a quota of
// the zone z. That is so if the service would roll back to a spec that no longer counts, and that
// spec asks for more of a limited resource than the current one.
func RevivesPrevious(c *api.Cluster, z *api.Zone, old, next *api.Service) bool {
	if next.GetPrevious() == nil || next.Previous != old.GetPrevious() || mayReturn(old) || next.GetUpdateStatus().GetRenews() {
		return false
	}
	was, is := asked(next.Previous.Spec, next.Spec.GetReplicas()), asked(next.Spec, next.Spec.GetReplicas())
	for r := range Resource(len(Names)) {
		if was.on(1, r) > is.on(1, r) && Limit(c, z, r) != None {
			return true
		}
	}
	return false
}
