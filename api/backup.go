package api

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"

	"warden"
)

// BackupKeyID returns the ID of a recipient's key.
func BackupKeyID(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:8])
}

// BackupKeyIDs returns the IDs of the keys to which backups are encrypted.
func (c *Cluster) BackupKeyIDs() (ids []string) {
	for _, r := range c.GetBackupRecipients() {
		ids = append(ids, r.GetId())
	}
	return ids
}

// CheckBackupReady returns nil if a state with this record can be backed up. c may be nil.
func (c *Cluster) CheckBackupReady() error {
	switch {
	case c == nil:
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "this manager has not loaded the cluster's state yet"),
			"try again when `wardenctl status` shows a leader; if the other managers are lost, use `warden recover`, "+
				"which loses the changes that this manager lacks")
	case len(c.BackupRecipients) == 0:
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the cluster has no backup key"), "an admin can make one with `wardenctl backup key`")
	}
	return nil
}

// Note returns the note for the audit log that says that the file was stored. A local backup may
// hold an old state, so it does not count as the cluster's last backup.
func (s *BackupSummary) Note(clusterID string, local bool) *AuditNote {
	fields := []*AuditField{
		{Name: "file_hash", Values: []string{hex.EncodeToString(s.Sha256)}},
		{Name: "file_bytes", Values: []string{strconv.FormatUint(s.Bytes, 10)}},
		{Name: "backup_recipients", Values: s.RecipientIds},
	}
	return &AuditNote{Action: "store backup", BackupStored: !local, Objects: []*AuditObject{{Kind: Kind_KIND_CLUSTER, Id: clusterID, Fields: fields}}}
}

const postQuantum = "post-quantum"

// Type returns "post-quantum", "x25519", "ssh-ed25519" or "ssh-rsa".
func (r *BackupRecipient) Type() string {
	if word, _, isSSH := strings.Cut(r.GetKey(), " "); isSSH {
		return word
	}
	if strings.HasPrefix(r.GetKey(), "age1pq1") {
		return postQuantum
	}
	return "x25519"
}

// CheckBackupMix returns nil if age can encrypt one file to the cluster's recipients and to added.
// Errors: CodeInvalid.
func (c *Cluster) CheckBackupMix(added *BackupRecipient) error {
	for _, r := range c.GetBackupRecipients() {
		if (r.Type() == postQuantum) != (added.Type() == postQuantum) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "post-quantum keys cannot be mixed with other keys: the new key is %s, and recipient %s is %s", added.Type(), r.GetId(), r.Type()),
				"give a key of the same sort (`age-keygen -pq` makes a post-quantum key), or remove all other recipients with --replace")
		}
	}
	return nil
}
