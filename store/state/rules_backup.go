package state

import (
	"slices"

	"warden"
	"warden/api"
)

// LastBackup returns the time at which the last backup was stored, in Unix nanoseconds, or 0.
func (v *View) LastBackup() int64 { return v.lastBackup }

// ruleBackupRecipients bounds the recipients. Package control parses their keys, because a rule
// must not change with the version of a library.
func ruleBackupRecipients(c *api.Cluster) error {
	if c.GetApplyVersion() < warden.BackupVersion {
		return nil
	}
	all := c.GetBackupRecipients()
	if len(all) > warden.BackupRecipientsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "a cluster can have at most %d backup recipients", warden.BackupRecipientsMax)
	}
	for i, r := range all {
		same := func(other *api.BackupRecipient) bool {
			return other.GetId() == r.GetId() || r.GetName() != "" && other.GetName() == r.GetName()
		}
		switch {
		case r.GetKey() == "" || len(r.GetKey()) > warden.BackupRecipientBytes || r.GetId() != api.BackupKeyID(r.GetKey()):
			return invalid("a backup recipient has a malformed key or ID")
		case r.GetName() != "" && warden.CheckName("recipient", r.GetName()) != nil:
			return invalid("a backup recipient has a malformed name")
		case slices.ContainsFunc(all[:i], same):
			return warden.Errorf(warden.CodeExists, "", "another backup recipient has the same key or name")
		}
	}
	return nil
}
