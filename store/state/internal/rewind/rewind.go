// Package rewind knows the times in the records of the state, and moves them when the cluster's
// time is set back. It is pure.
package rewind

import (
	"google.golang.org/protobuf/proto"

	"warden/api"
)

// Record is a record of the state.
type Record interface {
	proto.Message
	GetMeta() *api.Meta
}

// Admits reports whether the record is a token that is not revoked, or a node with an approval.
func Admits(r Record) bool {
	switch r := r.(type) {
	case *api.Token:
		return r.GetRevokedNs() == 0
	case *api.Node:
		return r.GetApprovedNs() != 0
	}
	return false
}

// Back returns a copy of the record in which each field of PastTimes is mapped through the
// function back. A deadline keeps its distance from the moment when it was set. A token is revoked
// as of now, and a node loses its approval.
func Back[R Record](old R, now int64, back func(int64) int64) R {
	next := api.Clone(old)
	follow := func(deadline *int64, set int64) {
		if moved := set - back(set); *deadline != 0 && moved != 0 {
			*deadline = max(*deadline, set) - moved
		}
	}
	switch r := any(next).(type) {
	case *api.Cluster:
		if rotation := r.GetRootRotation(); rotation != nil {
			follow(&rotation.DeadlineNs, rotation.GetStartedNs())
		}
		for _, issuer := range r.GetCompanyCa().GetIssuers() {
			if awaitsOverlap(r, issuer) {
				follow(&issuer.SignsFromNs, r.GetMeta().GetUpdatedNs())
			}
		}
	case *api.Task:
		follow(&r.StartAfterNs, r.GetMeta().GetCreatedNs())
	case *api.Token:
		follow(&r.ExpiresNs, r.GetMeta().GetCreatedNs())
		if r.GetRevokedNs() == 0 {
			r.RevokedNs = now
		}
	case *api.Node:
		r.ApprovedNs = 0
	case *api.Operator:
		for _, k := range r.GetKeys() {
			follow(&k.ExpiresNs, k.GetIssuedNs())
		}
		for _, g := range r.GetGrants() {
			follow(&g.EndsNs, r.GetMeta().GetUpdatedNs())
		}
	}
	for _, at := range PastTimes(next) {
		*at = back(*at)
	}
	return next
}

// awaitsOverlap reports whether the company CA did not sign yet at the last change of the record.
// Its start is then a deadline, and the record still has the key of the CA that signs until then.
func awaitsOverlap(c *api.Cluster, issuer *api.CompanyIssuer) bool {
	return issuer.GetSignsFromNs() > c.GetMeta().GetUpdatedNs()
}

// PastTimes returns the fields of the record that say when something happened. The validity of a
// certificate is not among them: it is signed, and only a new certificate changes it.
func PastTimes(r Record) []*int64 {
	times := []*int64{&r.GetMeta().CreatedNs, &r.GetMeta().UpdatedNs}
	revoked := func(certificates ...*api.IssuedCertificate) {
		for _, c := range certificates {
			if c != nil {
				times = append(times, &c.RevokedNs)
			}
		}
	}
	switch r := r.(type) {
	case *api.Cluster:
		times = append(times, &r.LeafTtlChangedNs, &r.DekChangedNs, &r.BrakeReleasedNs)
		revoked(r.GetOldIssuers()...)
		times = append(times, &r.SharesDroppedNs)
		if restore := r.GetRestore(); restore != nil {
			times = append(times, &restore.KnownNs)
		}
		if rotation := r.GetWorkloadCa().GetRotation(); rotation != nil {
			times = append(times, &rotation.StepNs)
		}
		for _, issuer := range r.GetCompanyCa().GetIssuers() {
			times = append(times, &issuer.ExposedNs)
			if !awaitsOverlap(r, issuer) {
				times = append(times, &issuer.SignsFromNs)
			}
		}
		for _, root := range r.GetOldRoots() {
			times = append(times, &root.LeftNs)
		}
		if rotation := r.GetRootRotation(); rotation != nil {
			times = append(times, &rotation.StartedNs, &rotation.EndedNs)
		}
	case *api.Node:
		revoked(r.GetIssued()...)
	case *api.Tombstone:
		times = append(times, &r.JoinedNs, &r.RemovedNs)
		revoked(r.GetIssued()...)
	case *api.Token:
		times = append(times, &r.RevokedNs)
	case *api.Service:
		times = append(times, &r.RetriedNs)
		if update := r.GetUpdateStatus(); update != nil {
			times = append(times, &update.StartedNs, &update.EndedNs)
		}
		if rounds := r.GetRounds(); rounds != nil {
			times = append(times, &rounds.ScheduledNs, &rounds.BegunNs, &rounds.EndedNs, &rounds.SucceededNs, &rounds.AskedNs, &rounds.EvictedNs)
		}
	case *api.Task:
		times = append(times, &r.RunningNs, &r.AttemptsSinceNs, &r.MovingSinceNs, &r.AbsentSinceNs)
		if status := r.GetStatus(); status != nil {
			times = append(times, &status.TimeNs)
		}
		if next := r.GetNextImage(); next != nil {
			times = append(times, &next.AskedNs)
		}
		for _, state := range r.GetStates() {
			times = append(times, &state.TimeNs)
		}
	case *api.Volume:
		times = append(times, &r.BackedUpNs)
		if stop := r.GetStop(); stop != nil {
			times = append(times, &stop.BegunNs, &stop.EndedNs)
		}
	case *api.SecretVersion:
		revoked(r.GetLeaf())
	case *api.Exposure:
		times = append(times, &r.FirstNs, &r.LastNs)
		if theft := r.GetTheft(); theft != nil {
			times = append(times, &theft.RemovedNs)
			revoked(theft.GetLeaf())
		}
	case *api.Operator:
		for _, k := range r.GetKeys() {
			times = append(times, &k.IssuedNs)
		}
	}
	return times
}
