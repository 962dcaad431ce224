package keyio

import (
	"warden/backup/backupkey"
	"warden/shares"
)

// Backup is the kind of backup keys. backupkey.Parse reads their text.
var Backup = Kind{
	Kind: shares.Kind{Purpose: shares.Backup, Key: backupkey.FromSecret},
	Use:  `To use a backup, run "wardenctl backup verify" or "warden restore"`,
	Loss: "restore a backup",
}

// BackupRecipient returns the public half of a key of the kind Backup.
func (k *NewKey) BackupRecipient() (recipient string, _ error) {
	err := k.Text.Use(func(text []byte) error {
		keys, err := backupkey.Parse(text, nil)
		if err == nil {
			recipient = backupkey.RecipientOf(keys[0])
		}
		return err
	})
	return recipient, err
}
