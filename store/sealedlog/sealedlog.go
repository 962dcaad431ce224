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
const hintCorrupt = "if files were moved, put them back. " +
	"Otherwise, if there are other managers, remove this one for good with `wardenctl node rm --force` and join it again as a new node. " +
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
