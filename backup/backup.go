// Package backup writes and reads the backups of a cluster, and runs a manager's schedule of
// backups. A backup is one age file with a manifest, the replicated state and the newest audit
// records. Every later version must read the format below.
//
// Package backupkey has the keys, and package control decides who may take a backup.
//
// Invariants:
//   - A backup is encrypted to the recipients in the state that it holds, and to nobody else.
//   - Open returns nothing of a file before it has read and checked the whole file.
//   - No check depends on the current time.
//
// # Format
//
// A backup is a binary age file (https://age-encryption.org/v1); a post-quantum key needs age 1.3.
// Its header has one more stanza, "-> warden-backup CLUSTER KEY...", so `head -n 2` shows which
// keys open it. A key's ID is the first 16 hexadecimal digits of the SHA-256 sum of its recipient's
// text.
//
// The plaintext is the line "warden-backup/1", then frames, then zeros up to a multiple of 64 KiB.
// A frame is one letter, the length of its body in four big-endian bytes, and a body of at most 1
// MiB. The constants in internal/state/backupfile/format.go list the kinds. The state is an
// api.SnapshotHeader, each api.Object and each api.StoredResult, all length-delimited. It has no
// node key, DEK or unlock key. Nothing is compressed, because the size would then tell the role
// "backup" about the content.
package backup

import (
	"io"

	"filippo.io/age"

	"warden/internal/state/backupfile"
)

// File is a backup that Open has checked. It is not safe for concurrent use.
type File = backupfile.File

// Label is what a backup says about itself in clear. Anybody can forge a label.
type Label = backupfile.Label

// Open reads and checks a whole backup with one of the keys. See [backupfile.Open].
func Open(r io.ReadSeeker, keys ...age.Identity) (*File, error) { return backupfile.Open(r, keys...) }

// ReadLabel reads the label of a backup, which needs no key. See [backupfile.ReadLabel].
func ReadLabel(r io.ReadSeeker) (Label, error) { return backupfile.ReadLabel(r) }
