package state

import (
	"warden/api"
)

// This file has the leader's steps in a paused update. They apply from warden.RetriesVersion on.
// orchestrator/retries.go decides on them.

// advancePause records what the retries of the service get, or ends its pause.
func advancePause(x *tx, old *api.Service, a *api.AdvanceUpdate) error {
	was := old.GetUpdateStatus()
	next := api.Shallow(old)
	switch {
	case !a.GetResumes():
		if a.GetState() != was.GetState() { // The report is from before the pause.
			return nil
		}
		next.UpdateStatus = api.Shallow(was)
		next.UpdateStatus.Retries = a.GetRetries()
	case was.GetState() == api.UpdateState_UPDATE_ROLLBACK_PAUSED:
		return followAgain(x, old)
	default:
		next.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_UPDATING, Index: x.index, StartedNs: x.now,
			Renews: was.GetRenews(), VersionsBefore: was.GetVersionsBefore()}
	}
	x.amend(api.Kind_KIND_SERVICE, next)
	return nil
}

// followAgain ends a paused rollback. It removes the rollback's pins of secrets, and starts an
// update to the current versions. The service is then as it was during the rotation, with the
// pinned versions as its way back.
func followAgain(x *tx, old *api.Service) error {
	next := api.Shallow(old)
	next.Spec = old.Unpinned()
	if next.Spec == nil {
		return nil
	}
	if _, err := x.put(&api.Put{Object: Wrap(next), Expect: old.GetMeta().GetVersion()}); err != nil {
		return err
	}
	done, pinned := api.Shallow(next), versionsOfSpec(x, old.GetSpec())
	done.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_UPDATING, Index: x.index, StartedNs: x.now}
	if old.GetUpdateStatus().GetRenews() { // Reverse undoRenewal.
		done.UpdateStatus.Renews, done.UpdateStatus.VersionsBefore = true, pinned
		for _, r := range old.GetSpec().GetTask().GetSecrets() {
			if old.PinnedByRollback(r) {
				done.Previous = withVersion(done.Previous, r.GetSecretId(), x.currentVersion(r.GetSecretId()))
			}
		}
	} else {
		done.Previous = &api.PreviousSpec{Spec: done.GetSpec(), SpecVersion: done.GetSpecVersion(), SecretVersions: pinned}
	}
	x.amend(api.Kind_KIND_SERVICE, done)
	return nil
}
