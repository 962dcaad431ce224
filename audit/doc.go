// Package audit defines the formats of the audit log: the JSON line of a record, the Merkle tree
// over these lines, and the signed checkpoints of the tree. It also verifies an exported log.
//
// The package is pure. Package store/state decides what gets a record, and store/auditlog keeps the
// records on disk.
//
// # Checkpoints
//
// In an export, a record's line has the JSON member "number", and a checkpoint's line is
// {"checkpoint":NOTE,"key":KEY}. A leaf of the tree is a record's line without the line feed. NOTE
// is a C2SP checkpoint (https://c2sp.org/tlog-checkpoint), and KEY its Ed25519 verifier key;
// golang.org/x/mod/sumdb/note reads both. Compare KEY with a key that you trust. The note has these
// lines, with hashes in base64:
//
//   - warden/CLUSTER/EPOCH: the origin, and the key's name. The epoch starts at 0.
//   - SIZE: the number of the last record that the checkpoint covers.
//   - ROOT: the root of the tree.
//   - export SERIAL of LOGSIZE at TIME: the checkpoint's position in its export, from 0, and the
//     size of the whole log at that time. If the last checkpoint's SIZE is below LOGSIZE, the file
//     was cut.
//   - last HASH: the leaf hash of record SIZE.
//   - edge HASHES, only in an export's first checkpoint: the roots of the largest complete
//     subtrees, joined from left to right. With them, an export verifies without the earlier
//     records.
//
// An export has a checkpoint at its start, at its end, and at least after every 1,000 records.
// After a lost connection or a new key, --follow begins a new export in the same output.
package audit
