package state

import (
	"slices"

	"warden"
	"warden/api"
	"warden/internal/state/quota"
)

// ruleUpdate maintains the update status and the previous spec of a service. An update begins when
// the task spec changes. A paused update starts again if the proposer leaves out the update status.
// A container has no updates, because a rollback would start it again. A job with rounds has none
// either, because each round uses the spec as it is then.
func ruleUpdate(x *tx, old, next *api.Service) {
	if x.version() < warden.UpdatesVersion {
		return
	}
	if x.isContainer(next) || next.GetRounds() != nil {
		next.UpdateStatus, next.Previous = nil, nil
		return
	}
	resumed := next.GetUpdateStatus() == nil && old.GetUpdateStatus().GetState().Paused()
	next.UpdateStatus, next.Previous = old.GetUpdateStatus(), old.GetPrevious()
	if resumed && old.GetSpecVersion() == next.GetSpecVersion() && unprovenRenewal(old.GetUpdateStatus()) {
		beginRenewal(x, old, next)
	} else if old.GetSpecVersion() != next.GetSpecVersion() || resumed {
		beginUpdate(x, old, next)
		// A resumed rebalancing has not changed the spec, so the previous spec stays as it was.
		if resumed && old.GetUpdateStatus().GetRebalances() && old.GetSpecVersion() == next.GetSpecVersion() {
			next.Previous = old.GetPrevious()
		}
	}
}

// updateUsersOfCurrent begins an update of each service whose tasks must be replaced because a
// secret or config that it follows gets a new version. checkUsersOfCurrent verifies separately that
// these services can use the new version.
func updateUsersOfCurrent(x *tx, secretID string) {
	if x.version() < warden.UpdatesVersion {
		return
	}
	if x.renewing() {
		x.after = append(x.after, func(x *tx) error {
			renewPrevious(x, secretID)
			return nil
		})
	}
	replaces := func(r *api.SecretReference) bool {
		changesInPlace := x.version() >= warden.RefreshVersion && r.InPlace()
		return r.GetSecretId() == secretID && r.GetVersion() == 0 && !changesInPlace
	}
	for _, s := range usersOfCurrent(x, secretID) {
		if s.GetRounds() != nil && x.cmd.GetActor().GetKind() != "system" {
			setRounds(x, s, s.GetRounds().Mended(x.now))
		}
		hasUpdates := !x.isContainer(s) && s.GetRounds() == nil
		if !hasUpdates || !slices.ContainsFunc(s.GetSpec().GetTask().Files(), replaces) {
			continue
		}
		// A round can store several secrets at once. The service is updated once for all of them,
		// so that a rollback does not mix new and old values.
		if x.version() >= warden.RoundsVersion && s.GetUpdateStatus().GetIndex() == x.index {
			continue
		}
		next := api.Shallow(s)
		if x.renewing() {
			beginRenewal(x, s, next)
		} else {
			beginUpdate(x, s, next)
			overtakeDeploy(s, next)
		}
		// No quota refuses a rotation, so a failure of this update must not lead to a larger spec.
		if x.version() >= warden.QuotasVersion && quota.RevivesPrevious(x.cluster(), x.zoneNamed(s.GetSpec().GetTask().GetZone()), s, next) {
			next.Previous = nil
		}
		x.amend(api.Kind_KIND_SERVICE, next)
	}
}

// beginUpdate starts the update of a service from old to next. old is nil for a new service. If the
// spec of old is known to work, it becomes the previous spec, which is the target of a rollback.
// Otherwise the earlier previous spec is kept.
func beginUpdate(x *tx, old, next *api.Service) {
	if old != nil && hasWorked(x, old, next) {
		next.Previous = &api.PreviousSpec{Spec: old.GetSpec(), SpecVersion: old.GetSpecVersion(), SecretVersions: versionsOfSpec(x, old.GetSpec())}
	}
	next.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_UPDATING, Index: x.index, StartedNs: x.now}
	overtakeRenewal(old, next)
}

// hasWorked reports whether the update to next may return to the spec of old.
func hasWorked(x *tx, old, next *api.Service) bool {
	status := old.GetUpdateStatus()
	switch {
	case status == nil, status.GetRebalances():
		return true
	case status.GetState().Paused():
		return false
	case status.GetSteady(), status.GetRenews():
		return true
	}
	return proven(x, old) || mayFallBack(x, old, next)
}

// proven reports whether a task has been running the service's current spec for the monitor period
// of an update. The update status alone is not enough, because a service may find nodes for its
// tasks long after its update has ended.
func proven(x *tx, s *api.Service) bool {
	if x.version() < warden.RollbackVersion {
		return false
	}
	return slices.ContainsFunc(list[*api.Task](x.txn, api.Kind_KIND_TASK, byService, s.GetId()), func(t *api.Task) bool {
		if t.GetSpecVersion() != s.GetSpecVersion() || !t.Serves() {
			return false
		}
		since := t.GetRunningNs()
		return since > 0 && x.now-since >= int64(s.Policy().Monitor())
	})
}

// mayFallBack reports whether the update to next may return to the spec of old, although no task
// has run that spec for long. The service must have no earlier spec that worked, as is the case for
// a new service. One of two conditions must also hold:
//
//   - A task accepts connections on its first attempt.
//   - The update asks for a rollback on failure, and no task has failed or lacked a node.
func mayFallBack(x *tx, old, next *api.Service) bool {
	if x.version() < warden.FallbackVersion || old.GetPrevious() != nil || old.GetSpec().GetMode().Job() {
		return false
	}
	spec := api.Resolve(old.GetSpec().GetTask(), x.currentVersion)
	changed, troubled := x.changes(spec), false
	for _, t := range list[*api.Task](x.txn, api.Kind_KIND_TASK, byPresent, old.GetId()) {
		switch {
		case t.GetDesiredState() != api.TaskState_TASK_RUNNING || changed(t.GetSpec()):
			continue
		case t.GetRestarts() > 0, t.GetStatus().GetReasonClass() != "", t.GetStatus().GetState().Ended() && !api.Finished(spec, t):
			troubled = true
		case t.Serves():
			return true
		}
	}
	return !troubled && next.GetSpec().GetUpdate().GetFailureAction() == api.FailureAction_FAILURE_ACTION_ROLLBACK
}

// rebalance starts an update that moves tasks of the service to better nodes. It returns the new
// version of the service record.
func rebalance(x *tx, r *api.Rebalance) (uint64, error) {
	op := "rebalancing service " + warden.Clip(r.GetServiceId())
	old := x.service(r.GetServiceId())
	if err := x.known(old).MayRebalance(); err != nil {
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

// rollBack restores the spec that worked before the service's last update, and starts an update to
// that spec. The number of replicas does not change, so that a rollback under load removes no
// tasks. rollBack returns the new version of the service record.
func rollBack(x *tx, r *api.RollBack) (uint64, error) {
	op := "rolling back service " + warden.Clip(r.GetServiceId())
	old := x.service(r.GetServiceId())
	target, automatic := old.RollbackTarget(), x.cmd.GetActor().GetKind() == "system"
	if automatic { // The update has failed.
		target = old.Fallback()
	}
	spec, err := (&api.Service{Spec: old.GetSpec(), Previous: target}).BeforeUpdate(func(id string, version uint64) bool {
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
	// The spec that is being rolled back never worked, so it cannot be the target of another
	// rollback.
	if next.GetPrevious() == old.GetPrevious() {
		done.Previous = nil
	}
	done.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_ROLLING_BACK, Index: x.index, StartedNs: x.now, Message: warden.Cut(r.GetMessage(), statusTextMax)}
	if old.GetUpdateStatus().GetRenews() && target != old.GetPrevious() {
		undoRenewal(old, done)
		done.Deploy = old.GetDeploy()
	} else {
		undoDeploy(old, done)
	}
	if automatic {
		notePins(x, old, done, target.GetSpec())
	}
	done.UpdateStatus = x.confinedMessage(done, old.GetSpec())
	x.amend(api.Kind_KIND_SERVICE, done)
	return version, nil
}

// noteRepost records that a client has posted the spec of a service again.
func noteRepost(x *tx, r *api.NoteRepost) error {
	if x.version() < warden.AsPostedVersion {
		return errUnknownOperation
	} else if old := x.service(r.GetServiceId()); old != nil && old.GetMeta().GetVersion() == r.GetVersion() {
		next := api.Shallow(old)
		next.RepostedVersion = r.GetVersion()
		x.mark(api.Kind_KIND_SERVICE, next)
	}
	return nil
}

// countNodes records how many nodes are eligible for a global service.
func countNodes(x *tx, c *api.CountNodes) {
	old := x.service(c.GetServiceId())
	if old == nil || old.GetNodes() == c.GetNodes() {
		return
	}
	next := api.Shallow(old)
	next.Nodes = c.GetNodes()
	x.amend(api.Kind_KIND_SERVICE, next)
}

// currentVersion returns the current version of the secret or config, or 0 if it does not exist.
func (x *tx) currentVersion(id string) uint64 {
	if s := as[*api.Secret](x.find(api.Kind_KIND_SECRET, id)); s != nil {
		return s.GetCurrentVersion()
	}
	return as[*api.Secret](x.find(api.Kind_KIND_CONFIG, id)).GetCurrentVersion()
}

// advanceUpdate records the progress of an ongoing or paused update. It ignores a report about any
// other update.
func advanceUpdate(x *tx, a *api.AdvanceUpdate) error {
	old := x.service(a.GetServiceId())
	status := old.GetUpdateStatus()
	hasRetries := x.version() >= warden.RetriesVersion
	if hasRetries && status.GetState().Paused() && status.GetIndex() == a.GetIndex() {
		return advancePause(x, old, a)
	}
	if !status.GetState().Ongoing() || status.GetIndex() != a.GetIndex() {
		return nil
	}
	next := api.Shallow(old)
	next.UpdateStatus = &api.UpdateStatus{State: status.GetState(), Index: status.GetIndex(), StartedNs: status.GetStartedNs(), Steady: status.GetSteady() || a.GetSteady(), Message: status.GetMessage(), Rebalances: status.GetRebalances()}
	next.UpdateStatus.Renews, next.UpdateStatus.VersionsBefore = status.GetRenews(), status.GetVersionsBefore()
	switch state := a.GetState(); {
	case state == status.GetState():
	case state.Ends(status.GetState()):
		if state.Paused() {
			next.UpdateStatus.Message = warden.Cut(a.GetMessage(), statusTextMax)
			if hasRetries {
				next.UpdateStatus.Retries = a.GetRetries()
			}
		} else if x.version() >= warden.QuotasVersion && !status.GetRebalances() {
			next.QuotaPeak = nil
		}
		if !state.Paused() {
			next.UpdateStatus.VersionsBefore = nil
		}
		next.UpdateStatus.State, next.UpdateStatus.EndedNs = state, x.now
	default:
		return nil
	}
	x.amend(api.Kind_KIND_SERVICE, next)
	return nil
}
