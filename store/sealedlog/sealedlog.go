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
// streaming AEAD (AES256-GCM-HKDF, 1 MiB segments).
package sealedlog

import (
	"encoding/binary"
	"encoding/json"
	"os"
	"path/filepath"

	"warden"
)

// Sealer encrypts and authenticates data for the disk. The associated data aad identifies where the
// bytes belong, and is not part of the result. Open returns an error for any input that Seal did
// not produce with the same aad. Both methods must be safe for concurrent use.
type Sealer interface {
	Seal(plaintext, aad []byte) ([]byte, error)
	Open(sealed, aad []byte) ([]byte, error)
}

// Rotating is a Sealer whose keys rotate. Seal uses the current primary key, and Open also accepts
// older keys. UnderPrimary reports whether an output of Seal is under the current primary key, and
// need not authenticate it.
//
// The keys may change at any time. An older key must remain usable for Open until Reseal has
// succeeded and Stale has returned 0 under the newer key.
type Rotating interface {
	Sealer
	UnderPrimary(sealed []byte) bool
}

// rotating returns s as a Rotating. Errors: CodeUnsupported.
func rotating(op string, s Sealer) (Rotating, error) {
	if r, ok := s.(Rotating); ok {
		return r, nil
	}
	return nil, warden.Errorf(warden.CodeUnsupported, op, "its sealer cannot change its key")
}

// format is the base version of the log and snapshot formats. Log.Require raises the number in a
// log's header to the apply version that its entries need. A build that does not know that version
// refuses the file with CodeUnsupported, instead of applying the entries under older rules.
const format = 1

// owner identifies the cluster and node that a file belongs to. It is stored in the clear in the
// file's header, so that a foreign file can be told from a damaged one. The sealed values
// authenticate the owner, because they are all bound to it.
type owner struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
}

// aad returns the associated data for a value in the named place. Each part is prefixed with its
// length, so that different places never have the same associated data.
func (o owner) aad(place string, parts ...[]byte) []byte {
	b := []byte("warden sealedlog 1")
	for _, p := range append([][]byte{[]byte(o.Cluster), []byte(o.Node), []byte(place)}, parts...) {
		b = binary.BigEndian.AppendUint32(b, uint32(len(p)))
		b = append(b, p...)
	}
	return b
}

// check compares the header of the file at path with o, and returns its format. Errors:
// CodeCorrupt, CodeUnsupported, CodeForeign.
func (o owner) check(path string, header []byte) (int, error) {
	var h owner
	if err := json.Unmarshal(header, &h); err != nil {
		return 0, corrupt(path, "its header does not parse")
	}
	if h.Format < format || h.Format > warden.ApplyVersion {
		return 0, warden.Hint(warden.Errorf(warden.CodeUnsupported, "opening "+path, "it has format %d; this version of Warden reads up to %d", h.Format, warden.ApplyVersion),
			"run the version of Warden that wrote the file, or a newer one")
	}
	if h.Cluster != o.Cluster || h.Node != o.Node {
		return 0, warden.Hint(warden.Errorf(warden.CodeForeign, "opening "+path, "it belongs to node %.64q of cluster %.64q, not to node %q of cluster %q",
			h.Node, h.Cluster, o.Node, o.Cluster), "a raft directory works only on the node that created it: restore this node's own directory, or join this node again")
	}
	return h.Format, nil
}

// hintCorrupt is the hint for a damaged file. The package never repairs a file by dropping data,
// because a manager that forgets a vote or an acknowledged entry could break consensus.
const hintCorrupt = "if there are other managers, remove this one with `wardenctl node rm --force` and join it again as a new node. " +
	"If this is the only manager, restore its state directory from a backup"

func corrupt(path, why string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeCorrupt, "opening "+path, why, args...), hintCorrupt)
}

// makeDir creates dir and any missing parents with mode 0700, and syncs the parent directory.
func makeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return warden.Recode(warden.CodeInternal, "making "+dir, err)
	}
	return syncDir(filepath.Dir(dir))
}

// syncDir syncs the directory entries of dir to disk.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return warden.Recode(warden.CodeInternal, "syncing "+dir, err)
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return warden.Recode(warden.CodeInternal, "syncing "+dir, err)
	}
	return nil
}
