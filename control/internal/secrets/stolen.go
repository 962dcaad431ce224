package secrets

import (
	"slices"
	"sync"
	"time"

	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/internal/clients/specrule"
	"warden/internal/keys/makerlogin"
	"warden/store"
)

// This file finds the services that use a secret version which a compromised node had. A rollback
// can bring such a version back after its rotation.

// thefts tells which secret versions the compromised nodes had.
type thefts struct {
	v       *store.View
	manager *api.Tombstone // the last compromised manager, or nil
	// the last compromised node that had a version, by the version's ID
	exposed map[string]*api.Tombstone
}

// theftsOf costs one pass over the tombstones, and over the exposures of the compromised ones.
func theftsOf(v *store.View) thefts {
	all := thefts{v: v, exposed: map[string]*api.Tombstone{}}
	for _, t := range v.Tombstones() {
		if !t.Compromised {
			continue
		}
		if t.WasManager && t.RemovedNs > all.manager.GetRemovedNs() {
			all.manager = t
		}
		for _, e := range v.ExposuresByNode(t.Id) {
			version := v.SecretVersion(e.SecretId, e.Version)
			if version == nil || e.NotConfidential || !v.Had(t, version) {
				continue
			}
			if t.RemovedNs > all.exposed[version.Id].GetRemovedNs() {
				all.exposed[version.Id] = t
			}
		}
	}
	return all
}

func (t thefts) none() bool { return t.manager == nil && len(t.exposed) == 0 }

// thief returns the last compromised node that had the version of the secret, or nil. s may be nil.
func (t thefts) thief(s *api.Secret, number uint64) *api.Tombstone {
	version := t.v.SecretVersion(s.GetId(), number)
	if version == nil {
		return nil
	}
	last := t.exposed[version.Id]
	managerWasLast := t.manager.GetRemovedNs() > last.GetRemovedNs() && t.v.Had(t.manager, version)
	if managerWasLast && !t.v.Exposure(t.manager.Id, version).GetNotConfidential() {
		return t.manager
	}
	return last
}

// Stolen reports whether a compromised node had the current version of the secret.
func Stolen(v *store.View, s *api.Secret) bool {
	return theftsOf(v).thief(s, s.GetCurrentVersion()) != nil
}

// NeedsEviction returns a function that reports whether a maker needs the rounds of an eviction. A
// maker needs them if a compromised node had one of the maker's current values, and nobody has
// requested such rounds since that node's removal. For a job with a seed, the previous version of
// each secret counts too.
func NeedsEviction(v *store.View) func(job *api.Service) bool {
	t := sync.OnceValue(func() thefts { return theftsOf(v) })
	return func(job *api.Service) bool {
		m := job.Spec.Task.Makes
		return slices.ContainsFunc(m.Names(), func(name string) bool {
			s := v.SecretByName(name)
			stolen := func(number uint64) bool { return t().thief(s, number).GetRemovedNs() > job.Rounds.GetEvictedNs() }
			return stolen(s.GetCurrentVersion()) || m.Seed != "" && stolen(s.GetCurrentVersion()-1)
		})
	}
}

// pinned finds each stolen version that the service pins although the secret has a
// newer one. sv may be nil.
func (t thefts) pinned(sv *api.Service) (found finding.List) {
	for _, r := range sv.GetSpec().GetTask().GetSecrets() {
		s := t.v.Secret(r.SecretId)
		if thief := t.thief(s, r.Version); thief != nil && r.Version != s.CurrentVersion {
			following := specrule.Following(api.Kind_KIND_SECRET, r, sv.Spec.Task)
			found.Add(finding.StolenPinned, sv.Spec.Name, s.Name, r.Version, thief.Hostname, following)
		}
	}
	return found
}

// MadeAdvice completes the advice to rotate stolen secrets, if a job makes some of them.
const MadeAdvice = ". For a secret that a job makes, add `--job --compromised`. For a job's own login, see " + makerlogin.Manual

// ReportStolen reports the secrets that a thief can still use, and the services that have stolen
// versions.
func ReportStolen(r report.Status, v *store.View, now time.Time) {
	t := theftsOf(v)
	t.reportUsable(r, now)
	if t.none() {
		return
	}
	var pins finding.List
	var behind []string
	for _, sv := range v.Services() {
		own := t.pinned(sv)
		pins = append(pins, own...)
		if len(own) == 0 && t.lags(sv) {
			behind = append(behind, sv.Spec.Name)
		}
	}
	slices.Sort(behind)
	r.Join(pins.Sorted().First(report.ProblemsMax, "and %d more pins of stolen values, which appear once you remove the pins above"))
	r.Add(finding.StolenInTasks, behind)
}

// lags reports whether a task of the service has a stolen version that is not the current one.
func (t thefts) lags(sv *api.Service) bool {
	var checked *api.TaskSpec // Consecutive tasks usually share one spec.
	for _, task := range t.v.PresentByService(sv.Id) {
		if task.Spec == checked || !task.Holds() || t.v.Node(task.NodeId) == nil {
			continue
		}
		checked = task.Spec
		for _, r := range checked.GetSecrets() {
			if s := t.v.Secret(r.SecretId); r.Version != s.GetCurrentVersion() && t.thief(s, r.Version) != nil {
				return true
			}
		}
	}
	return false
}

// StolenPins returns a warning for each stolen version that the service pins. sv may be nil.
func StolenPins(v *store.View, sv *api.Service) []string {
	if slices.ContainsFunc(sv.GetSpec().GetTask().GetSecrets(), func(ref *api.SecretReference) bool { return ref.Version != 0 }) {
		return theftsOf(v).pinned(sv).Lines()
	}
	return nil
}
