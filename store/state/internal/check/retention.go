package check

import (
	"slices"

	"warden"
	"warden/api"
)

// Retention checks a changed retention. 0 stands for the default.
func Retention(old, next *api.Cluster) error {
	if next.GetApplyVersion() < warden.AuditVersion || next.GetAuditRetentionNs() == old.GetAuditRetentionNs() && old.GetApplyVersion() >= warden.AuditVersion {
		return nil
	}
	return api.CheckAuditRetention(next.AuditRetention())
}

// Age returns CodeCorrupt unless the marks of a snapshot ascend within a log of size records.
func Age(age *api.AuditAge, size uint64) error {
	last := &api.AuditMark{Size: age.GetPruned()}
	for _, m := range append(slices.Clip(age.GetMarks()), &api.AuditMark{WitnessedNs: age.GetWitnessedNs(), Size: size}) {
		if m.GetSize() < last.GetSize() || m.GetWitnessedNs() < last.GetWitnessedNs() {
			return warden.Errorf(warden.CodeCorrupt, "", "the ages of the audit records are out of order")
		}
		last = m
	}
	return nil
}
