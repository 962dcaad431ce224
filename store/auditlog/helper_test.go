package auditlog_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"warden/api"
	"warden/audit"
	"warden/store/auditlog"
	"warden/store/storetest"
)

// epoch is the time of the first record.
var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// nextLine returns the record that continues tree, and adds it to tree.
func nextLine(tree *audit.Tree, at time.Time, action string) []byte {
	r := &api.AuditRecord{Number: tree.Size() + 1, Index: tree.Size() + 7, TimeNs: at.UnixNano(), ActorKind: "operator", ActorName: "alice", Action: action}
	if last := tree.Last(); tree.Size() > 0 {
		r.Previous = last[:]
	}
	line := audit.AppendRecord(nil, r)
	tree.Append(line)
	return line
}

// history is what the state of a cluster has recorded.
type history struct {
	mu     sync.Mutex // guards lines, which Replay reads
	lines  [][]byte
	tree   audit.Tree
	now    time.Time
	action string
}

func newHistory() *history { return &history{now: epoch, action: "update service"} }

// add makes n records, a second apart, and appends them to the logs.
func (h *history) add(n int, to ...*replica) {
	for range n {
		h.now = h.now.Add(time.Second)
		line := nextLine(&h.tree, h.now, h.action)
		h.mu.Lock()
		h.lines = append(h.lines, line)
		h.mu.Unlock()
		for _, r := range to {
			r.Append([][]byte{line}, r.First())
		}
	}
}

func (h *history) treeAt(size uint64) (tree audit.Tree) {
	for _, line := range h.lines[:size] {
		tree.Append(line)
	}
	return tree
}

// faulty is a directory whose reads, writes or syncs can be made to fail.
type faulty struct {
	auditlog.Files
	write, sync atomic.Pointer[error]
	read        atomic.Int64 // bytes
	readable    atomic.Int64 // if not 0, a read fails at this offset
	// fullAfterHeader leaves room for headers, but not for blocks.
	fullAfterHeader atomic.Bool
}

type faultyFile struct {
	auditlog.File
	in *faulty
}

func (f *faulty) Open(name string, flag int) (auditlog.File, error) {
	file, err := f.Files.Open(name, flag)
	if err != nil {
		return nil, err
	}
	return faultyFile{file, f}, nil
}

func (f faultyFile) ReadAt(p []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(p, at)
	if end := f.in.readable.Load(); end != 0 && at+int64(n) > end {
		n, err = int(max(0, end-at)), syscall.EIO
	}
	f.in.read.Add(int64(n))
	return n, err
}

// WriteAt writes half of p before it fails.
func (f faultyFile) WriteAt(p []byte, at int64) (int, error) {
	if err := f.in.write.Load(); err != nil {
		n, _ := f.File.WriteAt(p[:len(p)/2], at)
		return n, *err
	}
	if f.in.fullAfterHeader.Load() && at >= headerBytes {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(p, at)
}

// Sync discards the blocks if it fails, as a kernel may do.
func (f faultyFile) Sync() error {
	if err := f.in.sync.Swap(nil); err != nil {
		return errors.Join(*err, f.Truncate(headerBytes))
	}
	return f.File.Sync()
}

const headerBytes = 8192

// replica is the log of one manager, with about ten records in a segment.
type replica struct {
	*auditlog.Log
	t        *testing.T
	h        *history
	files    *faulty
	keys     *storetest.Keyring
	node     string
	snapshot atomic.Uint64 // the size of the tree in the newest snapshot
}

func newReplica(t *testing.T, h *history) *replica {
	r := &replica{t: t, h: h, files: &faulty{Files: auditlog.Memory()}, keys: storetest.NewKeyring(t), node: "node"}
	r.open()
	t.Cleanup(func() { r.Close() })
	return r
}

func (r *replica) open() {
	r.Log = auditlog.Open(auditlog.Config{
		ClusterID: "cluster", NodeID: r.node, Files: r.files, Sealer: r.keys, SegmentBytes: 1500, QueueBytes: 500,
		Replay: func(_ context.Context, add func([]byte) error) error {
			r.h.mu.Lock()
			lines := r.h.lines[r.snapshot.Load():]
			r.h.mu.Unlock()
			for _, line := range lines {
				if err := add(line); err != nil {
					return err
				}
			}
			return nil
		},
	})
	r.Reset(r.h.treeAt(r.snapshot.Load()), 1)
}

// restart starts the log again from the snapshot, and replays the rest of the history.
func (r *replica) restart() {
	r.Close()
	r.open()
	for _, line := range r.h.lines[r.snapshot.Load():] {
		r.Append([][]byte{line}, 1)
	}
}

func (r *replica) takeSnapshot() {
	r.t.Helper()
	r.must(r.Sync(r.h.tree))
	r.snapshot.Store(r.h.tree.Size())
}

// install is the arrival of the leader's snapshot.
func (r *replica) install() {
	r.snapshot.Store(r.h.tree.Size())
	r.Reset(r.h.tree, r.First())
}

func (r *replica) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *replica) scan(in auditlog.Range) (lines [][]byte, err error) {
	err = r.Scan(r.t.Context(), in, func(number uint64, line []byte) error {
		if !bytes.Equal(line, r.h.lines[number-1]) {
			return fmt.Errorf("record %d is %s, want %s", number, line, r.h.lines[number-1])
		}
		lines = append(lines, line)
		return nil
	})
	return lines, err
}

// wantAll fails the test unless the log has exactly the history from First on.
func (r *replica) wantAll() {
	r.t.Helper()
	want := r.h.lines[r.First()-1:]
	if got, err := r.scan(auditlog.Range{}); err != nil || len(got) != len(want) {
		r.t.Fatalf("Scan = %d records, %v; want %d", len(got), err, len(want))
	}
	r.must(r.Check(r.t.Context()))
	if h := r.Health(); h.Trouble() != "" || h.Unwritten != 0 {
		r.t.Fatalf("Health = %+v, want a complete copy", h)
	}
}

func (r *replica) names() []string {
	names, err := r.files.List()
	r.must(err)
	return names
}

// firstOf returns the first record of the file with the index i.
func (r *replica) firstOf(i int) (first uint64) {
	_, err := fmt.Sscanf(strings.TrimLeft(r.names()[i], "0"), "%d.seg", &first)
	r.must(err)
	return first
}

func (r *replica) content(name string) []byte {
	f, err := r.files.Files.Open(name, os.O_RDONLY)
	r.must(err)
	b := make([]byte, 32<<10)
	n, _ := f.ReadAt(b, 0)
	return slices.Clone(b[:n])
}

func (r *replica) replace(name string, content []byte) {
	f, err := r.files.Files.Open(name, os.O_RDWR|os.O_CREATE)
	r.must(err)
	r.must(f.Truncate(0))
	_, err = f.WriteAt(content, 0)
	r.must(err)
}

func sources(replicas ...*replica) map[string]auditlog.Source {
	all := map[string]auditlog.Source{}
	for i, r := range replicas {
		all[fmt.Sprint("m", i)] = r.Serve
	}
	return all
}
