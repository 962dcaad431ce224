package sealedlog

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"github.com/tink-crypto/tink-go/v2/keyset"
	"github.com/tink-crypto/tink-go/v2/streamingaead"
	"github.com/tink-crypto/tink-go/v2/tink"

	"warden"
	"warden/internal/lazy"
)

const (
	snapshotDir   = "snapshots" // in the raft directory; has one subdirectory per snapshot
	metaFile      = "meta"      // holds the plaintext owner, a newline and the sealed metadata
	stateFile     = "state"     // holds the sealed body
	tmpSuffix     = ".tmp"      // marks the directory of an incomplete snapshot
	metaBytesMax  = 1 << 20
	retainDefault = 2
	bodyFormat    = 1 // first byte of every body, because Tink cannot read an empty stream
)

// snapshotID matches the ID of a snapshot, which is also the name of its directory. The ID consists
// of the term, the index and the Unix time in milliseconds, all in decimal.
var snapshotID = lazy.Regexp(`^[0-9]{1,20}-[0-9]{1,20}-[0-9]{1,15}$`)

// Snapshots is a raft.SnapshotStore. Tink's streaming AEAD encrypts each body under its own key.
// That key is stored in the metadata, which the Sealer seals. Body and metadata are both bound to
// the cluster, the node and the snapshot ID. All methods are safe for concurrent use, even while
// snapshots and sinks are open.
type Snapshots struct {
	dir    string
	owner  owner
	sealer Sealer
	retain int
	logger *slog.Logger

	// mu guards open and replaced. It is also held while metadata is sealed, while entries of
	// dir are renamed or removed, and while a snapshot is listed or opened.
	mu   sync.Mutex
	open map[string]struct{} // IDs of the sinks that are being written
	// replaced maps the old ID of a resealed snapshot to its new ID, for callers that got the old
	// ID from List.
	replaced map[string]string

	resealing sync.Mutex // held across Reseal
}

var _ raft.SnapshotStore = (*Snapshots)(nil)

// meta is the sealed metadata of a snapshot.
type meta struct {
	ID                 string   `json:"id"`
	Index              uint64   `json:"index"`
	Term               uint64   `json:"term"`
	Servers            []server `json:"servers"`
	ConfigurationIndex uint64   `json:"configuration_index"`
	Size               int64    `json:"size"` // size of the plaintext body
	Key                []byte   `json:"key"`  // the body's Tink keyset, encrypted by the Sealer
}

// server is one member of the raft configuration.
type server struct {
	ID       string              `json:"id"`
	Address  string              `json:"address"`
	Suffrage raft.ServerSuffrage `json:"suffrage"`
}

// OpenSnapshots opens dir/snapshots, and creates the directories if they do not exist. It removes
// the leftovers of interrupted snapshots, and reads the whole newest snapshot so that damage is
// reported before raft starts. It never falls back to an older snapshot, because the log entries
// between the two may already be deleted.
//
// retain is the number of snapshots to keep; a value below 1 means 2. OpenSnapshots returns
// CodeCorrupt, CodeForeign or CodeUnsupported with the file's name and a hint.
func OpenSnapshots(dir, clusterID, nodeID string, s Sealer, retain int, logger *slog.Logger) (*Snapshots, error) {
	if retain < 1 {
		retain = retainDefault
	}
	sn := &Snapshots{
		dir:    filepath.Join(dir, snapshotDir),
		owner:  owner{Format: format, Cluster: clusterID, Node: nodeID},
		sealer: s, retain: retain, logger: logger,
		open: map[string]struct{}{}, replaced: map[string]string{},
	}
	if err := errors.Join(makeDir(dir), makeDir(sn.dir)); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(sn.dir)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "opening "+sn.dir, err)
	}
	for _, e := range entries {
		id, isTmp := strings.CutSuffix(e.Name(), tmpSuffix)
		switch {
		case !snapshotID().MatchString(id):
			logger.Warn("ignored unknown file among snapshots", "path", filepath.Join(sn.dir, e.Name()))
		case isTmp:
			if err := os.RemoveAll(filepath.Join(sn.dir, e.Name())); err != nil {
				return nil, warden.Recode(warden.CodeInternal, "removing an interrupted snapshot", err)
			}
			logger.Info("removed interrupted snapshot", "snapshot_id", id)
		}
	}
	// A killed process may have left unsynced directory entries, which a power loss could undo.
	if err := syncDir(sn.dir); err != nil {
		return nil, err
	}
	list, err := sn.List()
	if err != nil || len(list) == 0 {
		return sn, err
	}
	start := time.Now()
	_, body, err := sn.Open(list[0].ID)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	if _, err := io.Copy(io.Discard, body); err != nil {
		return nil, err
	}
	logger.Info("verified newest snapshot", "snapshot_id", list[0].ID, "bytes", list[0].Size, "took", time.Since(start))
	return sn, nil
}

// List returns only the newest snapshot, if there is one. At startup, raft v1.8 silently falls back
// to the next snapshot in the list if it cannot restore the first, even though log entries are then
// missing. Older snapshots are kept for operators, and can be opened by ID. List returns the same
// errors as OpenSnapshots.
func (sn *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	ids, err := sn.ids()
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	m, _, err := sn.readMeta(ids[0])
	if err != nil {
		return nil, err
	}
	return []*raft.SnapshotMeta{m.raft()}, nil
}

// ids returns the IDs of all snapshots, the newest first: by term, then index, then time.
func (sn *Snapshots) ids() ([]string, error) {
	entries, err := os.ReadDir(sn.dir)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "listing "+sn.dir, err)
	}
	var ids []string
	for _, e := range entries {
		if snapshotID().MatchString(e.Name()) {
			ids = append(ids, e.Name())
		}
	}
	slices.SortFunc(ids, func(a, b string) int { return slices.CompareFunc(numbers(b), numbers(a), cmp.Compare[uint64]) })
	return ids, nil
}

// numbers returns the three numbers of a snapshot ID. A number that overflows counts as the largest
// uint64.
func numbers(id string) []uint64 {
	var n []uint64
	for s := range strings.SplitSeq(id, "-") {
		v, _ := strconv.ParseUint(s, 10, 64) // returns the largest value on overflow
		n = append(n, v)
	}
	return n
}

// Open returns the metadata and the body of a snapshot. The caller closes the body. If the body is
// truncated or fails authentication, its Read returns an error that names the file. All bytes
// returned before that error are authentic. Open returns CodeNotFound for an unknown ID, and
// otherwise the same errors as OpenSnapshots.
func (sn *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	for next, ok := sn.replaced[id]; ok; next, ok = sn.replaced[id] {
		id = next
	}
	m, key, err := sn.readMeta(id)
	if err != nil {
		return nil, nil, err
	}
	path := filepath.Join(sn.dir, id, stateFile)
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, missing(path, err)
	}
	r, err := key.NewDecryptingReader(bufio.NewReaderSize(f, 64<<10), sn.owner.aad("snapshot body", []byte(id)))
	if err != nil {
		f.Close()
		return nil, nil, corrupt(path, "it cannot be decrypted")
	}
	b := &body{path: path, f: f, r: r, left: m.Size}
	var first [1]byte
	if _, err := io.ReadFull(r, first[:]); err != nil || first[0] != bodyFormat {
		f.Close()
		return nil, nil, b.corrupt()
	}
	return m.raft(), b, nil
}

// body is an open snapshot. It is not for concurrent use.
type body struct {
	path string
	f    *os.File
	r    io.Reader
	left int64 // number of bytes still expected
}

func (b *body) corrupt() error {
	return corrupt(b.path, "it does not authenticate: it was changed, moved or cut short")
}

// Read reads the decrypted body. It returns io.EOF only after the whole body was authenticated.
func (b *body) Read(p []byte) (int, error) {
	n, err := b.r.Read(p)
	b.left -= int64(n)
	if err == nil && b.left >= 0 || err == io.EOF && b.left == 0 {
		return n, err
	}
	return 0, b.corrupt()
}

// Close closes the file.
func (b *body) Close() error { return b.f.Close() }

// readSealed returns the path and the still sealed metadata of a snapshot, after checking its
// owner.
func (sn *Snapshots) readSealed(id string) (path string, sealed []byte, err error) {
	if !snapshotID().MatchString(id) {
		return "", nil, warden.Errorf(warden.CodeNotFound, "opening snapshot", "%.64q is not the ID of a snapshot", id)
	}
	path = filepath.Join(sn.dir, id, metaFile)
	f, err := os.Open(path)
	if err != nil {
		return "", nil, missing(path, err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, metaBytesMax+1))
	if err != nil {
		return "", nil, warden.Recode(warden.CodeInternal, "reading "+path, err)
	}
	clear, sealed, ok := bytes.Cut(b, []byte("\n"))
	if !ok || len(b) > metaBytesMax {
		return "", nil, corrupt(path, "it has no header, or is too large")
	}
	_, err = sn.owner.check(path, clear)
	return path, sealed, err
}

// readMeta reads, opens and checks the metadata of a snapshot and the key of its body.
func (sn *Snapshots) readMeta(id string) (*meta, tink.StreamingAEAD, error) {
	path, sealed, err := sn.readSealed(id)
	if err != nil {
		return nil, nil, err
	}
	plain, err := sn.sealer.Open(sealed, sn.owner.aad("snapshot", []byte(id)))
	if err != nil {
		return nil, nil, corrupt(path, "it does not authenticate under this manager's key: it was changed or moved")
	}
	var m meta
	d := json.NewDecoder(bytes.NewReader(plain))
	d.DisallowUnknownFields()
	if err := d.Decode(&m); err != nil || m.ID != id || m.Size < 0 {
		return nil, nil, corrupt(path, "its metadata does not parse")
	}
	if n := numbers(id); m.Term != n[0] || m.Index != n[1] {
		return nil, nil, corrupt(path, "its metadata has term %d and index %d, which do not match its name", m.Term, m.Index)
	}
	h, err := keyset.ReadWithAssociatedData(keyset.NewBinaryReader(bytes.NewReader(m.Key)), wrapper{sn.sealer}, sn.owner.aad("snapshot key", []byte(id)))
	if err != nil {
		return nil, nil, corrupt(path, "the key of its body does not open")
	}
	key, err := streamingaead.New(h)
	if err != nil {
		return nil, nil, corrupt(path, "the key of its body is not usable")
	}
	return &m, key, nil
}

// missing returns the error for a snapshot file that cannot be opened.
func missing(path string, err error) error {
	if errors.Is(err, os.ErrNotExist) {
		if _, e := os.Lstat(filepath.Dir(path)); errors.Is(e, os.ErrNotExist) {
			return warden.Errorf(warden.CodeNotFound, "opening snapshot", "%s does not exist", filepath.Dir(path))
		}
		return corrupt(path, "it is missing")
	}
	return warden.Recode(warden.CodeInternal, "opening "+path, err)
}

func (m *meta) raft() *raft.SnapshotMeta {
	out := &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: m.ID, Index: m.Index, Term: m.Term,
		ConfigurationIndex: m.ConfigurationIndex, Size: m.Size,
	}
	for _, s := range m.Servers {
		out.Configuration.Servers = append(out.Configuration.Servers,
			raft.Server{Suffrage: s.Suffrage, ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.Address)})
	}
	return out
}

// wrapper adapts a Sealer to Tink's AEAD interface, so that Tink can encrypt a keyset with it.
type wrapper struct{ s Sealer }

func (w wrapper) Encrypt(plaintext, aad []byte) ([]byte, error)  { return w.s.Seal(plaintext, aad) }
func (w wrapper) Decrypt(ciphertext, aad []byte) ([]byte, error) { return w.s.Open(ciphertext, aad) }

// Create starts a snapshot. List returns the snapshot only after its sink was closed successfully.
// The transport argument is unused.
func (sn *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	const op = "creating snapshot"
	if version != raft.SnapshotVersionMax {
		return nil, warden.Errorf(warden.CodeUnsupported, op, "snapshot version %d is not supported", version)
	}
	s := &sink{sn: sn, meta: meta{Index: index, Term: term, ConfigurationIndex: cIndex}}
	for _, m := range c.Servers {
		s.meta.Servers = append(s.meta.Servers, server{ID: string(m.ID), Address: string(m.Address), Suffrage: m.Suffrage})
	}
	if err := s.start(); err != nil {
		s.abandon()
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	return s, nil
}

// makeTmp creates the temporary directory of a new snapshot and returns the snapshot's ID.
func (sn *Snapshots) makeTmp(term, index uint64) (id string, err error) {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	ms := time.Now().UnixMilli()
	ids, err := sn.ids()
	if err != nil {
		return "", err
	}
	// Among snapshots with the same term and index, the new one must have the latest time, even if
	// the clock was set back.
	for _, other := range ids {
		if n := numbers(other); n[0] == term && n[1] == index {
			ms = max(ms, int64(n[2])+1)
		}
	}
	for ; ; ms++ {
		id = fmt.Sprintf("%d-%d-%d", term, index, ms)
		if _, err := os.Lstat(filepath.Join(sn.dir, id)); err == nil {
			continue
		}
		if err := os.Mkdir(filepath.Join(sn.dir, id+tmpSuffix), 0o700); !os.IsExist(err) {
			sn.open[id] = struct{}{}
			return id, err
		}
	}
}

// publish renames a finished snapshot into place, and removes all but the newest sn.retain
// snapshots. The caller holds sn.mu.
func (sn *Snapshots) publish(id string) error {
	if err := os.Rename(filepath.Join(sn.dir, id+tmpSuffix), filepath.Join(sn.dir, id)); err != nil {
		return err
	}
	if err := syncDir(sn.dir); err != nil {
		return err
	}
	ids, err := sn.ids()
	if err != nil {
		return err
	}
	for _, old := range ids[min(sn.retain, len(ids)):] {
		if err := sn.remove(old); err != nil {
			sn.logger.Warn("kept an old snapshot", "snapshot_id", old, "err", err)
			continue
		}
		sn.logger.Info("removed old snapshot", "snapshot_id", old)
	}
	return nil
}

// remove deletes a snapshot. It first renames the directory, so that a crash leaves either a
// complete snapshot or a temporary directory that the next start removes. It then overwrites the
// metadata, so that the freed blocks do not hold the body's key. The caller holds sn.mu.
func (sn *Snapshots) remove(id string) error {
	tmp := filepath.Join(sn.dir, id+tmpSuffix)
	// The rename is synced first. Otherwise a power loss could restore the old name of a snapshot
	// whose metadata is already overwritten.
	if err := errors.Join(os.Rename(filepath.Join(sn.dir, id), tmp), syncDir(sn.dir)); err != nil {
		return err
	}
	return removeTmp(tmp)
}

// removeTmp overwrites the metadata in a snapshot's temporary directory, and removes the directory.
func removeTmp(dir string) error {
	if f, err := os.OpenFile(filepath.Join(dir, metaFile), os.O_WRONLY|syscall.O_NOFOLLOW, 0); err == nil {
		_ = overwrite(f) // best effort; only the result of RemoveAll matters
		f.Close()
	}
	return os.RemoveAll(dir)
}
