package api

import (
	"cmp"
	"time"

	"warden"
)

// The default and the bounds of the time for which the audit log keeps a record.
const (
	AuditRetentionDefault = 400 * 24 * time.Hour
	AuditRetentionMin     = 7 * 24 * time.Hour
	AuditRetentionMax     = 3660 * 24 * time.Hour
)

// AuditRetention returns the time for which the audit log keeps a record, or 0 if the cluster
// has no audit log yet.
func (c *Cluster) AuditRetention() time.Duration {
	if c.GetApplyVersion() < warden.AuditVersion {
		return 0
	}
	return cmp.Or(time.Duration(c.GetAuditRetentionNs()), AuditRetentionDefault)
}

// CheckAuditRetention returns CodeInvalid for a retention that is out of bounds.
func CheckAuditRetention(d time.Duration) error {
	if d < AuditRetentionMin || d > AuditRetentionMax {
		const day = 24 * time.Hour
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the retention of the audit log must be from %d to %d days", AuditRetentionMin/day, AuditRetentionMax/day),
			"give a number of days: `wardenctl swarm update --audit-retention 400d`")
	}
	return nil
}

// Field returns the values of the object's field with the name, or nil.
func (o *AuditObject) Field(name string) []string {
	for _, f := range o.GetFields() {
		if f.GetName() == name {
			return f.GetValues()
		}
	}
	return nil
}
