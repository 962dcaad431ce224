package state

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
	"warden/policy"
)

// This file keeps the list of what a thief can still use, from warden.StolenValuesVersion on. The
// removal of a compromised node marks the node's exposures with an api.Theft. Neither a rotation
// nor the removal of the secret clears a mark, because an outside system may still accept the
// value. Only the rounds of a job with a seed clear it, or an operator's EndTheft.

// Stolen returns the exposures of the values that a thief may still use.
func (v *View) Stolen() []*api.Exposure {
	return list[*api.Exposure](v.txn(), api.Kind_KIND_EXPOSURE, byStolen, yes)
}

// ruleTheft sets next.Theft, and marks the node's exposures when the node becomes compromised.
func ruleTheft(x *tx, old, next *api.Tombstone) {
	if x.version() < warden.StolenValuesVersion {
		return
	}
	next.Theft = old.GetTheft()
	becomesCompromised := next.GetCompromised() && next.Theft == nil
	if !becomesCompromised {
		return
	}
	next.Theft = &api.HostTheft{}
	if c := x.cluster(); next.GetWasManager() {
		next.Theft.UnlockKeyId = c.GetUnlockKeyId()
		if c.GetRootPlace() == api.RootPlace_ROOT_PLACE_STATE && !rootReplacedSince(c, next.GetRemovedNs()) {
			next.Theft.RootCert = c.GetRootCert()
		}
		exposeToManager(x, next)
	}
	for _, e := range list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, byNode, next.GetId()) {
		e = api.Shallow(e)
		e.Theft = theftOf(x, e, next)
		if e.Theft != nil {
			x.mark(api.Kind_KIND_EXPOSURE, e)
		}
	}
}

// markEarlierThefts handles the nodes that were removed as compromised under an older version.
func markEarlierThefts(x *tx) error {
	for _, t := range slices.Collect(every[*api.Tombstone](x.txn, api.Kind_KIND_TOMBSTONE)) {
		if t.GetCompromised() {
			next := api.Shallow(t)
			ruleTheft(x, t, next)
			x.mark(api.Kind_KIND_TOMBSTONE, next)
		}
	}
	return nil
}

// exposeToManager records that a removed manager knew every secret outside guarded zones. These
// versions get an exposure: the newest one, the newest supplied one, and those with a valid
// certificate. From warden.HostHistoryVersion on, so do all others, except those that a job or a
// period has made. A silent manager may have an older version, and a file may still hold its value.
func exposeToManager(x *tx, t *api.Tombstone) {
	for s := range every[*api.Secret](x.txn, api.Kind_KIND_SECRET) {
		if s.GetGuarded() {
			continue
		}
		known := slices.DeleteFunc(list[*api.SecretVersion](x.txn, api.Kind_KIND_SECRET_VERSION, bySecret, s.GetId()),
			func(v *api.SecretVersion) bool { return v.GetMeta().GetCreatedNs() > t.GetRemovedNs() })
		slices.SortFunc(known, func(a, b *api.SecretVersion) int { return cmp.Compare(b.GetVersion(), a.GetVersion()) })
		supplied := slices.IndexFunc(known, (*api.SecretVersion).GetSupplied)
		renewed := s.GetRotateEveryNs() != 0 || makerOf(x.txn, s.GetName()) != nil
		for i, v := range known {
			e := managerExposure(t.GetId(), s, v)
			lasting := x.version() >= warden.HostHistoryVersion && (v.GetSupplied() || !renewed)
			certified := cmp.Or(v.GetLeaf().GetNotAfterNs(), v.GetNotAfterNs()) > x.now
			newest := i == 0 || i == supplied
			mayStillWork := newest || certified || lasting
			if mayStillWork && x.find(api.Kind_KIND_EXPOSURE, e.Id) == nil {
				x.store(api.Kind_KIND_EXPOSURE, nil, e)
			}
		}
	}
}

// theftOf returns the mark for an exposure to a compromised node, or nil if the value needs none.
func theftOf(x *tx, e *api.Exposure, t *api.Tombstone) *api.Theft {
	s := as[*api.Secret](x.find(api.Kind_KIND_SECRET, e.GetSecretId()))
	v := as[*api.SecretVersion](x.find(api.Kind_KIND_SECRET_VERSION, SecretVersionID(e.GetSecretId(), e.GetVersion())))
	// A removed version, and one of release 0.4, does not say who supplied it. But no job has made
	// a value that is older than the job.
	job := makerOf(x.txn, s.GetName())
	beforeJob := func(ns int64) bool { return ns != 0 && ns < job.GetMeta().GetCreatedNs() }
	made := job != nil && !beforeJob(v.GetMeta().GetCreatedNs()) && !beforeJob(e.GetFirstNs())
	generated := s.GetRecipe() != nil
	supplied := v.GetSupplied() || (!generated && !made)
	theft := &api.Theft{Hostname: t.GetHostname(), RemovedNs: t.GetRemovedNs(), Leaf: v.GetLeaf(), Supplied: supplied}
	// A secret with a period is shared only by tasks, so its value ends when no task has it.
	endsByItself := !supplied && s.GetRotateEveryNs() != 0
	if endsByItself || endedByRounds(x, e, theft) {
		return nil
	}
	return theft
}

// endedByRounds reports whether a job with a seed has replaced the value in the outside system.
// That system accepts the previous value too, so this takes two rounds. A certificate stays valid
// after its replacement, and so may a value whose job has reported a problem.
func endedByRounds(x *tx, e *api.Exposure, theft *api.Theft) bool {
	if theft.GetSupplied() || theft.GetLeaf() != nil {
		return false
	}
	s := as[*api.Secret](x.find(api.Kind_KIND_SECRET, e.GetSecretId()))
	job := makerOf(x.txn, s.GetName())
	rounds := job.GetRounds()
	hasSeed := job.GetSpec().GetTask().GetMakes().GetSeed() != ""
	if !hasSeed || !rounds.Settled() || rounds.GetEvictionProblem() != "" {
		return false
	}
	if replacedTwice := e.GetVersion()+1 < s.GetCurrentVersion(); replacedTwice {
		return true
	}
	// After a restore, the stolen version can have a higher number than its successor.
	current := x.find(api.Kind_KIND_SECRET_VERSION, SecretVersionID(s.GetId(), s.GetCurrentVersion()))
	replaced := e.GetVersion() < s.GetCurrentVersion() || metaOf(current).GetCreatedNs() > theft.GetRemovedNs()
	ranEvictionRounds := rounds.GetEvictedNs() >= theft.GetRemovedNs()
	return replaced && ranEvictionRounds
}

// endTheftsByRounds runs after a maker's round has succeeded.
func endTheftsByRounds(x *tx, m *api.Making) {
	for _, e := range list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, byStolen, yes) {
		if slices.Contains(m.Names(), e.GetSecretName()) && endedByRounds(x, e, e.GetTheft()) {
			unmark(x, e)
		}
	}
}

// unmark ends a theft. The exposure's time of update then says when the theft has ended.
func unmark(x *tx, e *api.Exposure) {
	next := api.Shallow(e)
	next.Theft = nil
	x.store(api.Kind_KIND_EXPOSURE, e, next)
	forgetExposures(x, []*api.Exposure{next})
}

func canBeStolen(kind api.Kind) bool {
	return kind == api.Kind_KIND_EXPOSURE || kind == api.Kind_KIND_TOMBSTONE
}

// stolenRecord returns the exposure or the tombstone that the operation names, or nil.
func stolenRecord(find func(api.Kind, string) Record, end *api.EndTheft) Record {
	if !canBeStolen(end.GetKind()) {
		return nil
	}
	return find(end.GetKind(), end.GetId())
}

// endTheft applies an EndTheft. A tombstone keeps its metadata, because a new version of a
// manager's tombstone would rotate the cluster's keys.
func endTheft(x *tx, end *api.EndTheft) error {
	switch r := stolenRecord(x.find, end); {
	case x.version() < warden.StolenValuesVersion:
		return errUnknownOperation
	case end.GetNotConfidential() && x.version() >= warden.FingerprintsVersion:
		return declassify(x, end)
	case as[*api.Exposure](r).GetTheft() != nil:
		unmark(x, as[*api.Exposure](r))
	case as[*api.Tombstone](r).GetTheft() != nil:
		t := api.Clone(as[*api.Tombstone](r))
		t.Theft.Revoked = true
		x.mark(api.Kind_KIND_TOMBSTONE, t)
	default:
		return errListChanged
	}
	return nil
}

var errListChanged = warden.Errorf(warden.CodeConflict, "", "the list of stolen values has changed meanwhile")

// endTheft requires the right to change the stolen secret. A host, and a secret that was removed,
// need an admin.
func (g *guard) endTheft(end *api.EndTheft) error {
	e := as[*api.Exposure](stolenRecord(g.find, end))
	if s := as[*api.Secret](g.find(api.Kind_KIND_SECRET, e.GetSecretId())); s != nil && g.version() >= warden.StolenValuesVersion {
		return g.file(s)
	}
	return g.require(policy.Administer, "")
}
