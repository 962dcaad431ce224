package state

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
)

// This file keeps a service's previous release through renewals. A renewal is a version of a secret
// that comes from a round, or from a rotation on a period. From warden.RenewalsVersion on:
//
//   - A renewal does not replace Service.previous. It moves that spec on to the new version, so
//     that a rollback keeps following the secret.
//   - While the tasks get the new version, the update's status has the versions that they had
//     before. A failure of the update returns to those (see api.Service.Fallback).

// renewing reports whether the versions that the command stores are renewals.
func (x *tx) renewing() bool {
	actor := x.cmd.GetActor()
	return x.version() >= warden.RenewalsVersion && actor.GetKind() == "system" && actor.GetName() == "renewal"
}

// versionsOfSpec returns the versions of the secrets and configs that a new task would get.
func versionsOfSpec(x *tx, spec *api.ServiceSpec) (versions []uint64) {
	for _, r := range spec.GetTask().Files() {
		versions = append(versions, cmp.Or(r.GetVersion(), x.currentVersion(r.GetSecretId())))
	}
	return versions
}

// unprovenRenewal reports whether the update brings renewed values that have failed, or have yet to
// show that they work.
func unprovenRenewal(status *api.UpdateStatus) bool {
	return len(status.GetVersionsBefore()) > 0 && (status.GetState().Paused() || !status.GetSteady())
}

// beginRenewal starts the update that gives the service's tasks a renewed secret. The secret must
// still have its old version.
func beginRenewal(x *tx, old, next *api.Service) {
	status := &api.UpdateStatus{State: api.UpdateState_UPDATE_UPDATING, Index: x.index, StartedNs: x.now}
	switch was := old.GetUpdateStatus(); {
	case unprovenRenewal(was):
		status.Renews, status.VersionsBefore = was.GetRenews(), was.GetVersionsBefore()
	case hasWorked(x, old, next):
		status.Renews, status.VersionsBefore = true, versionsOfSpec(x, old.GetSpec())
	default: // The renewal joins the update to a release that may still fail.
		status.VersionsBefore = old.GetPrevious().GetSecretVersions()
	}
	next.UpdateStatus = status
}

// overtakeRenewal keeps the way back to the values that worked, if an operator's update begins
// during an unproven renewal. beginUpdate has prepared next.
func overtakeRenewal(old, next *api.Service) {
	switch was := old.GetUpdateStatus(); {
	case !unprovenRenewal(was):
	case was.GetRenews() && was.GetState() == api.UpdateState_UPDATE_PAUSED:
		next.Previous = old.Fallback()
	// The versions belong to one spec, so they stay only if that is the previous spec.
	case next.GetPrevious() != nil && next.GetPrevious().GetSpecVersion() == old.Fallback().GetSpecVersion():
		next.UpdateStatus.VersionsBefore = was.GetVersionsBefore()
	}
}

// renewPrevious moves the previous specs that follow the secret on to its current version. It reads
// all services, because a previous spec may name a secret that the present spec lacks.
func renewPrevious(x *tx, secretID string) {
	version := x.currentVersion(secretID)
	for _, s := range slices.Collect(every[*api.Service](x.txn, api.Kind_KIND_SERVICE)) {
		p := withVersion(s.GetPrevious(), secretID, version)
		if p == s.GetPrevious() {
			continue
		}
		next := api.Shallow(s)
		next.Previous = p
		// The last update was a rotation, and a rollback would have nothing left to undo.
		if p.GetSpecVersion() == s.GetSpecVersion() && s.GetUpdateStatus().GetRenews() &&
			slices.Equal(p.GetSecretVersions(), versionsOfSpec(x, s.GetSpec())) {
			next.Previous = nil
		}
		x.amend(api.Kind_KIND_SERVICE, next)
	}
}

// withVersion returns a copy of p whose references that follow the secret have the version. It
// returns p itself if nothing changes. p may be nil.
func withVersion(p *api.PreviousSpec, secretID string, version uint64) *api.PreviousSpec {
	for i, r := range p.GetSpec().GetTask().GetSecrets() {
		follows := r.GetSecretId() == secretID && r.GetVersion() == 0 && !r.InPlace()
		if follows && i < len(p.GetSecretVersions()) && p.SecretVersions[i] != version {
			p = api.Shallow(p)
			p.SecretVersions = slices.Clone(p.SecretVersions)
			p.SecretVersions[i] = version
		}
	}
	return p
}

// undoRenewal completes the rollback of a renewal from old to done. The previous release stays, but
// its secrets return to the versions that the rollback has pinned.
func undoRenewal(old, done *api.Service) {
	before := old.GetUpdateStatus().GetVersionsBefore()
	done.Previous = old.GetPrevious()
	for i, r := range old.GetSpec().GetTask().GetSecrets() {
		if pin := done.GetSpec().GetTask().GetSecrets()[i].GetVersion(); pin != r.GetVersion() {
			done.Previous = withVersion(done.Previous, r.GetSecretId(), pin)
		}
	}
	done.UpdateStatus.Renews, done.UpdateStatus.VersionsBefore = true, before
}
