// Package audit defines the formats of the audit log: the JSON line of a record, the Merkle tree
// over these lines, and the signed checkpoints of the tree. It also verifies an exported log.
//
// The package is pure. Package store/state decides what gets a record, and store/auditlog keeps the
// records on disk.
package audit
