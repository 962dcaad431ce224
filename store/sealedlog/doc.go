// Package sealedlog keeps a manager's raft state on disk, sealed (encrypted and authenticated). The
// log and the stable values are in one bbolt file, the newest entries are in a journal next to it,
// and each snapshot has its own directory.
//
// The package does not decide what goes into the log, and does not create or store keys; the caller
// provides a Sealer. It never deletes data that it cannot read. Instead it returns an error that
// names the file and says what to do.
//
// Invariants:
//   - The files reveal only raft indexes and terms, the IDs of the cluster and the node, key names,
//     and sizes.
//   - Every value is bound to its place. A value that was truncated, modified, or moved to another
//     index, key, snapshot, node or cluster is refused with CodeCorrupt. If the file's header names
//     another owner, the code is CodeForeign.
//   - The log has no gaps. Open refuses a file that lacks a stable value or an entry, whether in
//     the middle or at either end.
//   - An acknowledged write is on disk. After a crash, a write has happened either completely or
//     not at all.
//   - A file is checked before it is mapped into memory, and a fault in the mapping causes an error
//     instead of a crash.
//
// The callers detect a log or a snapshot that is missing entirely: see daemon/damage.go and
// store/coverage.go.
//
// The package cannot detect the following:
//   - A whole file or directory was rolled back to an earlier state.
//   - The last transaction was lost together with its meta page, or the last frames of the journal
//     were lost after a crash. Both look like writes that a power loss interrupted.
//   - An entry that raft had replaced was put back at its index.
//
// The package trusts the Sealer's keys and the operating system. It does not trust the files.
//
// References: the contracts of raft.LogStore, raft.MonotonicLogStore, raft.StableStore and
// raft.SnapshotStore in hashicorp/raft v1.8; the page format of go.etcd.io/bbolt v1.5; Tink's
// streaming AEAD (AES256-GCM-HKDF). Segments have 4 KiB, or 1 MiB in releases up to 0.3. Each
// snapshot's key records the size, so every release reads both.
//
// # The log store
//
// bbolt syncs twice for each write, so appends first go to a journal that takes one sync.
// hashicorp/raft-wal syncs once too, but its entries cannot be sealed again when the DEK changes.
//
// A manager refuses a log, journal or snapshot that is missing or damaged, because it would have
// forgotten its votes and entries. Some damage goes unnoticed: after a crash, damage to the
// journal's last appends looks like a torn write. These are at most 128 appends, from the last
// second before the crash, or before the disk filled up.
//
// For a new DEK, the log is copied beside the running raft, and the old file is overwritten. On
// disks that do not write in place, only the loss of the old DEK protects the old blocks.
package sealedlog
