package backupkey

// The header of a backup names its keys in clear. These constants are here because wardenctl, which
// must recognize a backup, does not link package backup and the store behind it.
const (
	// AgeMagic is the first line of an age file.
	AgeMagic = "age-encryption.org/v1\n"
	// LabelStanza is the type of the stanza that names the cluster and the keys. age ignores
	// unknown stanzas.
	LabelStanza = "warden-backup"
	// FileStart begins every backup that a manager writes.
	FileStart = AgeMagic + "-> " + LabelStanza + " "
	// VolumeStanza is the type of the first stanza in the archive of a volume.
	VolumeStanza = "warden-volume"
)
