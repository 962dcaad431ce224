package state

import (
	"slices"
	"strconv"
	"time"

	"warden"
	"warden/api"
)

// The age of an audit record is measured in witnessed time, which no wall clock affects. A leader
// measures an interval on its monotonic clock and adds it with WitnessTime. Time without a leader
// is not counted, so witnessed time never runs faster than real time.

// WitnessMax is the longest interval that one WitnessTime can add.
const WitnessMax = time.Hour

// markEvery is the least witnessed time between two marks. Records are pruned up to a mark.
const markEvery = 24 * time.Hour

// AuditFirst returns the number of the oldest record of the audit log that is kept. It is 1 until
// the first pruning.
func (v *View) AuditFirst() uint64 { return v.log.age.GetPruned() + 1 }

// Witnessed returns the time that the leaders have witnessed since the audit log began.
func (v *View) Witnessed() time.Duration { return time.Duration(v.log.age.GetWitnessedNs()) }

// AuditDue returns the number of the oldest record that the retention still covers. The log can be
// pruned if that is more than AuditFirst.
func (v *View) AuditDue() uint64 { return due(v.log.age, v.Cluster()) }

func due(age *api.AuditAge, c *api.Cluster) uint64 {
	size := age.GetPruned()
	for _, m := range age.GetMarks() {
		if age.GetWitnessedNs()-m.GetWitnessedNs() < int64(c.AuditRetention()) {
			break
		}
		size = m.GetSize()
	}
	return size + 1
}

// witnessTime advances the witnessed time, and marks the size of the log once a day. It changes no
// object and gets no record.
func witnessTime(x *tx, w *api.WitnessTime) error {
	const op = "counting the age of the audit log"
	switch {
	case x.cmd.GetActor().GetKind() != "system":
		return warden.Errorf(warden.CodeDenied, op, "only the leader does this")
	case w.GetElapsedNs() <= 0 || w.GetElapsedNs() > int64(WitnessMax):
		return warden.Errorf(warden.CodeInvalid, op, "the interval is out of range")
	case w.GetFromNs() != x.age.GetWitnessedNs() || x.age != x.s.log.age:
		return warden.Errorf(warden.CodeConflict, op, "a part of the interval was already counted")
	}
	next := &api.AuditAge{Pruned: x.age.GetPruned(), WitnessedNs: w.GetFromNs() + w.GetElapsedNs(), Marks: x.age.GetMarks()}
	last := &api.AuditMark{WitnessedNs: -int64(markEvery), Size: next.Pruned}
	if len(next.Marks) > 0 {
		last = next.Marks[len(next.Marks)-1]
	}
	if size := x.s.log.tree.Size(); size > last.Size && next.WitnessedNs-last.WitnessedNs >= int64(markEvery) {
		next.Marks = append(slices.Clip(next.Marks), &api.AuditMark{WitnessedNs: next.WitnessedNs, Size: size})
	}
	x.age = next
	return nil
}

// pruneAudit drops the records whose numbers are below first, and adds a record of the pruning.
func pruneAudit(x *tx, first uint64) error {
	const op = "pruning the audit log"
	switch {
	case x.cmd.GetActor().GetKind() != "system":
		return warden.Errorf(warden.CodeDenied, op, "only the leader does this")
	case first <= x.age.GetPruned()+1:
		return warden.Errorf(warden.CodeConflict, op, "the records are already pruned")
	case first > due(x.age, x.cluster()):
		return warden.Errorf(warden.CodeDenied, op, "record %d is younger than the retention", first-1)
	}
	x.age = prunedTo(x.age, first)
	r := x.newRecord(x.cmd.GetActor(), "prune audit log")
	r.Objects = []*api.AuditObject{x.clusterObject("first", strconv.FormatUint(first, 10))}
	x.noted = append(x.noted, r)
	return nil
}

// prunedTo returns the ages without the records whose numbers are below first.
func prunedTo(age *api.AuditAge, first uint64) *api.AuditAge {
	return &api.AuditAge{Pruned: first - 1, WitnessedNs: age.GetWitnessedNs(),
		Marks: slices.DeleteFunc(slices.Clone(age.GetMarks()), func(m *api.AuditMark) bool { return m.GetSize() < first })}
}

// checkRetention checks a changed retention. 0 stands for the default.
func checkRetention(old, next *api.Cluster) error {
	if next.GetApplyVersion() < warden.AuditVersion {
		return nil
	}
	wasChecked := old.GetApplyVersion() >= warden.AuditVersion
	if wasChecked && next.GetAuditRetentionNs() == old.GetAuditRetentionNs() {
		return nil
	}
	return api.CheckAuditRetention(next.AuditRetention())
}

// checkAuditAge returns CodeCorrupt unless the marks of a snapshot ascend within a log of size
// records.
func checkAuditAge(age *api.AuditAge, size uint64) error {
	last := &api.AuditMark{Size: age.GetPruned()}
	for _, m := range append(slices.Clip(age.GetMarks()), &api.AuditMark{WitnessedNs: age.GetWitnessedNs(), Size: size}) {
		if m.GetSize() < last.GetSize() || m.GetWitnessedNs() < last.GetWitnessedNs() {
			return warden.Errorf(warden.CodeCorrupt, "", "the ages of the audit records are out of order")
		}
		last = m
	}
	return nil
}
