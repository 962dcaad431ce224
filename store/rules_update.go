package store

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
)

// ruleUpdate sets how far the update of a service is, and what worked before. An update begins where what tasks run changes; a paused
// one begins again where the proposer leaves its state out.
func (x *tx) ruleUpdate(old, next *api.Service) {
	if x.version() < 2 {
		return
	}
	resumed := next.GetUpdateStatus() == nil && old.GetUpdateStatus().GetState().Paused()
	next.UpdateStatus, next.Previous = old.GetUpdateStatus(), old.GetPrevious()
	if old.GetSpecVersion() != next.GetSpecVersion() || resumed {
		x.beginUpdate(old, next)
		if resumed && old.GetUpdateStatus().GetRebalances() && old.GetSpecVersion() == next.GetSpecVersion() { // nothing to go back to but itself
			next.Previous = old.GetPrevious()
		}
	}
}

// updateFollowers begins an update of the services whose tasks are replaced because the secret or config that they follow is about to have another
// version. That they can have it followersBear checks.
func (x *tx) updateFollowers(secretID string) {
	if x.version() < 2 {
		return
	}
	replaces := func(r *api.SecretReference) bool {
		return r.GetSecretId() == secretID && r.GetVersion() == 0 && (x.version() < 4 || !r.InPlace())
	}
	for _, s := range x.followers(secretID) {
		if !slices.ContainsFunc(s.GetSpec().GetTask().Files(), replaces) {
			continue
		}
		next := api.Shallow(s)
		x.beginUpdate(s, next)
		x.amend(api.Kind_KIND_SERVICE, next)
	}
}

// beginUpdate has the update of a service begin, from old (nil: it is new) to next. What old asks for becomes the previous spec where it
// works, as far as known; else that which worked before it stays.
func (x *tx) beginUpdate(old, next *api.Service) {
	status := old.GetUpdateStatus()
	if old != nil && (status == nil || status.GetRebalances() || !status.GetState().Paused() && (status.GetSteady() || x.proven(old) || x.fallback(old, next))) {
		next.Previous = &api.PreviousSpec{Spec: old.GetSpec(), SpecVersion: old.GetSpecVersion()}
		for _, r := range old.GetSpec().GetTask().Files() {
			next.Previous.SecretVersions = append(next.Previous.SecretVersions, cmp.Or(r.GetVersion(), x.currentVersion(r.GetSecretId())))
		}
	}
	next.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_UPDATING, Index: x.index, StartedNs: x.now}
}

// proven reports whether a task has run what the service asks for, for as long as an update watches it: a service may have found its nodes long after
// its update had ended.
func (x *tx) proven(s *api.Service) bool {
	if x.version() < 4 {
		return false
	}
	return slices.ContainsFunc(list[*api.Task](x.txn, api.Kind_KIND_TASK, byService, s.GetId()), func(t *api.Task) bool {
		return t.GetSpecVersion() == s.GetSpecVersion() && t.Serves() && t.GetRunningNs() > 0 && x.now-t.GetRunningNs() >= int64(s.Policy().Monitor())
	})
}

// fallback reports whether the update to next may return to the spec of old, although no task has
// run this spec for long. The service must have no earlier version that worked, as when it is new.
// One task that takes connections at its first attempt is then enough. If next asks for a rollback
// on failure, it is also enough that no task has failed or lacked a node.
func (x *tx) fallback(old, next *api.Service) bool {
	if x.version() < warden.FallbackVersion || old.GetPrevious() != nil || old.GetSpec().GetMode().Job() {
		return false
	}
	spec := api.Resolve(old.GetSpec().GetTask(), x.currentVersion)
	changed, troubled := api.Changes(spec), false
	for _, t := range list[*api.Task](x.txn, api.Kind_KIND_TASK, byPresent, old.GetId()) {
		switch {
		case t.GetDesiredState() != api.TaskState_TASK_RUNNING || changed(t.GetSpec()):
		case t.GetRestarts() > 0, t.GetStatus().GetReasonClass() != "", t.GetStatus().GetState().Ended() && !api.Finished(spec, t):
			troubled = true
		case t.Serves():
			return true
		}
	}
	return !troubled && next.GetSpec().GetUpdate().GetFailureAction() == api.FailureAction_FAILURE_ACTION_ROLLBACK
}

// rebalance begins to move tasks of the service to nodes that should have them. It returns the service's version.
func (x *tx) rebalance(r *api.Rebalance) (uint64, error) {
	op := "rebalancing service " + warden.Clip(r.GetServiceId())
	old := as[*api.Service](x.find(api.Kind_KIND_SERVICE, r.GetServiceId()))
	if err := old.MayRebalance(); err != nil {
		return 0, warden.Wrap(op, err)
	}
	next := api.Shallow(old)
	version, err := x.put(&api.Put{Object: Wrap(next), Expect: r.GetExpect()})
	if err != nil {
		return 0, warden.Wrap(op, err)
	}
	done := api.Shallow(next)
	done.Previous = old.GetPrevious()
	done.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_UPDATING, Index: x.index, StartedNs: x.now, Rebalances: true}
	x.amend(api.Kind_KIND_SERVICE, done)
	return version, nil
}

// rollBack gives the service what worked before its last update. That begins an update to there, and the number of its tasks stays: a rollback under load
// takes none away. It returns the service's version.
func (x *tx) rollBack(r *api.RollBack) (uint64, error) {
	op := "rolling back service " + warden.Clip(r.GetServiceId())
	old := as[*api.Service](x.find(api.Kind_KIND_SERVICE, r.GetServiceId()))
	spec, err := old.BeforeUpdate(func(id string, version uint64) bool {
		return x.find(api.Kind_KIND_SECRET_VERSION, SecretVersionID(id, version)) != nil || x.find(api.Kind_KIND_CONFIG_VERSION, SecretVersionID(id, version)) != nil
	}, x.currentVersion)
	if err != nil {
		return 0, warden.Wrap(op, err)
	}
	next := api.Shallow(old)
	next.Spec = spec
	version, err := x.put(&api.Put{Object: Wrap(next), Expect: r.GetExpect()})
	if err != nil {
		return 0, warden.Wrap(op, err)
	}
	done := api.Shallow(next)
	if next.GetPrevious() == old.GetPrevious() { // what was rolled back has not worked, so that there is nothing to go back to
		done.Previous = nil
	}
	done.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_ROLLING_BACK, Index: x.index, StartedNs: x.now, Message: warden.Cut(r.GetMessage(), statusTextMax)}
	x.amend(api.Kind_KIND_SERVICE, done)
	return version, nil
}

// countNodes notes how many nodes fit a global service.
func (x *tx) countNodes(c *api.CountNodes) {
	old := as[*api.Service](x.find(api.Kind_KIND_SERVICE, c.GetServiceId()))
	if old == nil || old.GetNodes() == c.GetNodes() {
		return
	}
	next := api.Shallow(old)
	next.Nodes = c.GetNodes()
	x.amend(api.Kind_KIND_SERVICE, next)
}

// currentVersion returns the current version of the secret or config; 0 where there is none.
func (x *tx) currentVersion(id string) uint64 {
	if s := as[*api.Secret](x.find(api.Kind_KIND_SECRET, id)); s != nil {
		return s.GetCurrentVersion()
	}
	return as[*api.Secret](x.find(api.Kind_KIND_CONFIG, id)).GetCurrentVersion()
}

// advanceUpdate notes how far an update is that is under way.
func (x *tx) advanceUpdate(a *api.AdvanceUpdate) {
	old := as[*api.Service](x.find(api.Kind_KIND_SERVICE, a.GetServiceId()))
	status := old.GetUpdateStatus()
	if !status.GetState().Ongoing() || status.GetIndex() != a.GetIndex() {
		return
	}
	next := api.Shallow(old)
	next.UpdateStatus = &api.UpdateStatus{State: status.GetState(), Index: status.GetIndex(), StartedNs: status.GetStartedNs(), Steady: status.GetSteady() || a.GetSteady(), Message: status.GetMessage(), Rebalances: status.GetRebalances()}
	switch state := a.GetState(); {
	case state == status.GetState():
	case state.Ends(status.GetState()):
		if state.Paused() {
			next.UpdateStatus.Message = warden.Cut(a.GetMessage(), statusTextMax)
		}
		next.UpdateStatus.State, next.UpdateStatus.EndedNs = state, x.now
	default:
		return
	}
	x.amend(api.Kind_KIND_SERVICE, next)
}
