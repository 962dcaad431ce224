package auditlog_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/audit"
	"warden/store/auditlog"
)

func TestScanAndTreeAt(t *testing.T) {
	h := newHistory()
	r := newReplica(t, h)
	h.add(40, r)
	r.takeSnapshot()
	h.add(20, r)
	for range 2 {
		r.wantAll()
		for n := range uint64(61) {
			if got, err := r.TreeAt(n); err != nil || got != h.treeAt(n) {
				t.Fatalf("TreeAt(%d) = a tree of %d, %v", n, got.Size(), err)
			}
			from, to := 60-n+1, min(60-n+13, 60)
			if got, err := r.scan(auditlog.Range{From: from, To: from + 12}); err != nil || len(got) != int(to+1-from) {
				t.Fatalf("Scan(%d to %d) = %d records, %v", from, to, len(got), err)
			}
		}
		r.restart()
	}
	if _, err := r.TreeAt(61); warden.CodeOf(err) != warden.CodeNotFound {
		t.Errorf("TreeAt(61) = %v, want [not-found]", err)
	}
	enough := errors.New("enough")
	if err := r.Scan(t.Context(), auditlog.Range{}, func(uint64, []byte) error { return enough }); err != enough {
		t.Errorf("Scan = %v, want the error of the function", err)
	}
	if len(r.names()) < 4 {
		t.Errorf("the files are %q, want several segments", r.names())
	}
	for _, name := range r.names() {
		if bytes.Contains(r.content(name), []byte("alice")) {
			t.Errorf("%s holds a record in clear", name)
		}
	}
}

// The largest block is an almost full one that takes a record of the greatest length.
func TestLargestBlock(t *testing.T) {
	var tree audit.Tree
	l := auditlog.Open(auditlog.Config{Files: auditlog.Memory()})
	defer l.Close()
	l.Reset(tree, 1)
	var lines [][]byte
	for _, size := range []int{64<<10 - 2, audit.LineMax} {
		probe := tree
		padding := size - len(nextLine(&probe, epoch, "x")) + 1
		lines = append(lines, nextLine(&tree, epoch, strings.Repeat("x", padding)))
	}
	l.Append(lines, 1)
	if err := l.Check(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestAwait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory()
		r := newReplica(t, h)
		done := make(chan error, 2)
		go func() { done <- r.Await(t.Context(), 2) }()
		go func() { done <- r.Await(t.Context(), 3) }()
		h.add(1, r)
		if synctest.Wait(); len(done) > 0 {
			t.Fatal("Await returned after one record")
		}
		h.add(1, r)
		r.must(<-done)
		r.Close()
		if err := <-done; warden.CodeOf(err) != warden.CodeUnavailable {
			t.Errorf("Await after Close = %v, want [unavailable]", err)
		}
	})
}

// A search by time reads only the segments that can match, also after the time has gone back.
func TestScanByTime(t *testing.T) {
	h := newHistory()
	r := newReplica(t, h)
	h.add(200, r)
	h.now = epoch.Add(time.Hour)
	h.add(1, r)
	h.now = epoch.Add(200 * time.Second)
	h.add(200, r)
	h.now = epoch.Add(2 * time.Hour)
	h.add(1, r)
	r.takeSnapshot()
	r.restart()
	r.must(r.Flush())
	r.files.read.Store(0)
	got, err := r.scan(auditlog.Range{SinceNs: epoch.Add(time.Hour).UnixNano()})
	has := func(i int) bool {
		return slices.ContainsFunc(got, func(line []byte) bool { return bytes.Equal(line, h.lines[i]) })
	}
	if err != nil || !has(200) || !has(401) || len(got) > 10 || r.files.read.Load() > 6000 {
		t.Errorf("Scan(since) = %d records, %v, and read %d bytes", len(got), err, r.files.read.Load())
	}
	if got, err = r.scan(auditlog.Range{UntilNs: epoch.Add(time.Second).UnixNano()}); err != nil || !has(0) || len(got) > 5 {
		t.Errorf("Scan(until) = %d records, %v", len(got), err)
	}
}

// The records after the snapshot may come from entries that another leader has replaced, or may be
// torn. A start keeps none of them.
func TestStartCutsBackToTheSnapshot(t *testing.T) {
	for kept := range 25 {
		h := newHistory()
		r := newReplica(t, h)
		h.add(kept, r)
		tree := h.tree
		h.add(25-kept, r)
		r.must(errors.Join(r.Sync(tree), r.Flush()))
		r.snapshot.Store(tree.Size())
		r.Close()
		last := r.names()[len(r.names())-1]
		r.replace(last, append(r.content(last), "a torn block"...))

		h.lines, h.tree, h.action = h.lines[:kept], tree, "remove service"
		r.open()
		h.add(3, r)
		r.wantAll()
		r.takeSnapshot()
		r.restart()
		r.wantAll()
		for _, name := range r.names() {
			if bytes.Contains(r.content(name), []byte("torn")) {
				t.Errorf("with %d records in the snapshot, %s keeps its torn end", kept, name)
			}
		}
	}
}

func TestRetention(t *testing.T) {
	h := newHistory()
	r := newReplica(t, h)
	h.add(50, r)
	for first := uint64(1); first <= 51; first++ {
		r.Append(nil, first)
		r.wantAll()
		if got, err := r.TreeAt(first - 1); err != nil || got != h.treeAt(first-1) {
			t.Fatalf("TreeAt(First()-1) with First() = %d: %v", first, err)
		}
		if len(r.names()) > 1 && r.firstOf(1) <= first {
			t.Fatalf("with First() = %d, the files are %q", first, r.names())
		}
	}
	if _, err := r.scan(auditlog.Range{From: 50}); warden.CodeOf(err) != warden.CodeNotFound {
		t.Errorf("Scan of a pruned record = %v, want [not-found]", err)
	}
}

// Retention deletes data even if the cluster is too quiet to fill a segment.
func TestSegmentsRollByAge(t *testing.T) {
	h := newHistory()
	r := newReplica(t, h)
	h.add(1, r)
	h.now = h.now.Add(25 * time.Hour)
	h.add(1, r)
	r.Append(nil, 2)
	r.wantAll()
	if len(r.names()) != 1 || r.firstOf(0) != 2 {
		t.Errorf("the files are %q, want one that starts with the record 2", r.names())
	}
}

// A full disk is reported, and unwritten records do not pile up in memory. Once there is room, all
// records are written and survive a restart.
func TestFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory()
		r := newReplica(t, h)
		h.add(15, r)
		r.takeSnapshot()
		full := error(syscall.ENOSPC)
		r.files.write.Store(&full)
		h.add(300, r)
		time.Sleep(time.Minute)
		if health := r.Health(); !errors.Is(health.Failure, full) || health.Unwritten != 300 || !strings.Contains(health.Trouble(), "no space left") {
			t.Errorf("Health = %+v, want a full disk and 300 unwritten records", health)
		}
		if n := r.Waiting(); n > 1000 {
			t.Errorf("%d bytes wait in memory", n)
		}
		if err := r.Sync(h.tree); !errors.Is(err, full) {
			t.Errorf("Sync = %v, want the full disk", err)
		}
		if got, err := r.scan(auditlog.Range{}); len(got) != 15 || err == nil || !strings.Contains(err.Error(), "records 16 to 315") {
			t.Errorf("Scan = %d records, %v; want 15 and an error that names the rest", len(got), err)
		}
		r.files.write.Store(nil)
		h.add(5, r)
		time.Sleep(2 * time.Second)
		r.wantAll()
		r.takeSnapshot()
		r.restart()
		r.wantAll()
	})
}

// If audit records that are newer than the snapshot get lost, Sync fails, which prevents a further
// snapshot. The log then derives these records again.
func TestLossAfterTheSnapshot(t *testing.T) {
	for name, harm := range map[string]func(*replica){
		"a sync fails":               func(r *replica) { r.files.sync.Store(new(error(syscall.EIO))) },
		"the active file is deleted": func(r *replica) { r.must(r.files.Remove(r.names()[len(r.names())-1])) },
		"another file is deleted":    func(r *replica) { r.must(r.files.Remove(r.names()[len(r.names())-2])) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHistory()
				r := newReplica(t, h)
				h.add(15, r)
				r.takeSnapshot()
				h.add(40, r)
				time.Sleep(time.Second)
				harm(r)
				if err := r.Sync(h.tree); err == nil {
					t.Error("Sync succeeded")
				}
				time.Sleep(2 * time.Second)
				r.takeSnapshot()
				r.restart()
				r.wantAll()
			})
		})
	}
}

// After a key rotation, Reseal leaves the blocks as they are, and the next record starts a new
// segment. All records can then be read without the old key.
func TestReseal(t *testing.T) {
	h := newHistory()
	r := newReplica(t, h)
	h.add(35, r)
	r.takeSnapshot()
	before := r.names()
	blocks := r.content(before[0])[headerBytes:]
	r.keys.Rotate(t)
	if n, err := r.Stale(); n != len(before) || err != nil {
		t.Errorf("Stale = %d, %v, want %d", n, err, len(before))
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.Reseal(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Reseal with an ended context = %v", err)
	}
	r.must(r.Reseal(t.Context()))
	if n, err := r.Stale(); n != 0 || err != nil {
		t.Errorf("Stale after Reseal = %d, %v", n, err)
	}
	if !bytes.Equal(blocks, r.content(before[0])[headerBytes:]) {
		t.Error("Reseal has rewritten the blocks")
	}
	h.add(1, r)
	r.must(r.Flush())
	if r.firstOf(len(r.names())-1) != 36 {
		t.Errorf("the files are %q, want a new segment for the record 36", r.names())
	}
	r.keys.Drop(t)
	r.restart()
	r.wantAll()
}
