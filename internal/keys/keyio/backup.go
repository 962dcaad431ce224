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
