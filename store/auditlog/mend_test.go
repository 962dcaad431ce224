package auditlog_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store/auditlog"
)

func wantGap(t *testing.T, err error, code warden.Code, from, to uint64) {
	t.Helper()
	g, _ := errors.AsType[auditlog.Gap](err)
	if warden.CodeOf(err) != code || g.From != from || g.To != to || warden.HintOf(err) == "" || !strings.Contains(err.Error(), fmt.Sprintf("records %d to %d", from, to)) {
		t.Fatalf("the error is %v [%s], want [%s] and the records %d to %d", err, warden.CodeOf(err), code, from, to)
	}
}

func TestGapAfterAnInstalledSnapshot(t *testing.T) {
	for _, c := range []struct{ had, first uint64 }{{0, 1}, {14, 1}, {14, 27}} {
		h := newHistory()
		leader, r := newReplica(t, h), newReplica(t, h)
		h.add(int(c.had), leader, r)
		h.add(60-int(c.had), leader)
		r.Append(nil, c.first)
		r.install()
		h.add(5, leader, r)
		_, err := r.scan(auditlog.Range{})
		wantGap(t, err, warden.CodeUnavailable, max(c.had+1, c.first), 60)
		r.takeSnapshot() // A gap does not hold snapshots up.
		if !r.Mend(t.Context(), sources(leader)) {
			t.Fatalf("Mend left %+v", r.Health().Gaps)
		}
		r.wantAll()
		if got, err := r.TreeAt(c.first - 1); err != nil || got != h.treeAt(c.first-1) {
			t.Errorf("TreeAt(%d): %v", c.first-1, err)
		}
		r.restart()
		r.Append(nil, c.first)
		r.wantAll()
	}
}

// Each harm is found by Check or by Scan, while the log runs or after a start, and is mended.
func TestDamageIsMended(t *testing.T) {
	flip := func(at ...int) func(*replica, string) {
		return func(r *replica, name string) {
			b := r.content(name)
			for _, i := range at {
				b[(i+len(b))%len(b)] ^= 1
			}
			r.replace(name, b)
		}
	}
	harms := map[string]func(r *replica, name string){
		"deleted":             func(r *replica, name string) { r.must(r.files.Remove(name)) },
		"empty":               func(r *replica, name string) { r.replace(name, nil) },
		"cut short":           func(r *replica, name string) { b := r.content(name); r.replace(name, b[:len(b)-30]) },
		"a length":            flip(headerBytes + 1),
		"a count":             flip(headerBytes + 7),
		"the first block":     flip(headerBytes + 50),
		"the last block":      flip(-1),
		"headers and a block": flip(50, 4096+50, -1),
		"replaced by another": func(r *replica, name string) { r.replace(name, r.content(r.names()[0])) },
	}
	for name, harm := range harms {
		for _, foundBy := range []string{"Check", "Scan", "a start"} {
			t.Run(name+", found by "+foundBy, func(t *testing.T) {
				h := newHistory()
				peer, r := newReplica(t, h), newReplica(t, h)
				h.add(4, peer, r)
				peer.restart()
				peer.takeSnapshot()
				peer.restart() // The segments of the two managers now start at different records.
				h.add(50, peer, r)
				r.takeSnapshot()
				to := r.firstOf(3) - 1
				harm(r, r.names()[2])
				if foundBy == "a start" {
					r.restart()
				}
				_, err := r.scan(auditlog.Range{From: 54})
				r.must(err)
				if foundBy == "Scan" {
					_, err = r.scan(auditlog.Range{})
				} else {
					err = r.Check(t.Context())
				}
				if g, _ := errors.AsType[auditlog.Gap](err); g.To != to || r.Health().Trouble() == "" {
					t.Fatalf("%s = %v, want a gap up to %d", foundBy, err, to)
				}
				r.Mend(t.Context(), sources(peer))
				r.wantAll()
				r.restart()
				r.wantAll()
			})
		}
	}
}

func TestDamagedHeaderIsRestored(t *testing.T) {
	h := newHistory()
	r := newReplica(t, h)
	h.add(30, r)
	r.takeSnapshot()
	name := r.names()[0]
	for _, at := range []int{50, 4096 + 50, 50} {
		b := r.content(name)
		b[at] ^= 1
		r.replace(name, b)
		r.restart()
		r.wantAll()
	}
}

// Files that authenticate do not count if they belong to another node or another history.
func TestForeignSegments(t *testing.T) {
	// Both replicas must start their segments at the same records. With a real clock, a replica's
	// background writer can wake early and move a segment's start.
	synctest.Test(t, func(t *testing.T) {
		h, other := newHistory(), newHistory()
		other.action = "remove service"
		r, twin := newReplica(t, h), newReplica(t, other)
		twin.keys = r.keys
		twin.restart()
		h.add(30, r)
		other.add(30, twin)
		r.takeSnapshot()
		twin.takeSnapshot()
		r.replace(r.names()[0], twin.content(twin.names()[0]))
		r.restart()
		wantGap(t, r.Check(t.Context()), warden.CodeUnavailable, 1, r.firstOf(1)-1)
		twin.node = "another"
		twin.restart()
		wantGap(t, twin.Check(t.Context()), warden.CodeUnavailable, 1, 30)
	})
}

func TestFetchRefusesWhatDoesNotFit(t *testing.T) {
	h, other := newHistory(), newHistory()
	other.action = "remove service"
	peer, liar, r := newReplica(t, h), newReplica(t, other), newReplica(t, h)
	h.add(30, peer)
	other.add(30, liar)
	r.install()
	changed := func(change func(*api.AuditPiece)) auditlog.Source {
		return func(ctx context.Context, req *api.FetchAuditRequest, receive func(*api.AuditPiece) error) error {
			return peer.Serve(ctx, req, func(p *api.AuditPiece) error { change(p); return receive(p) })
		}
	}
	gap := r.Health().Gaps[0]
	for name, source := range map[string]auditlog.Source{
		"another history": liar.Serve,
		"nothing":         func(context.Context, *api.FetchAuditRequest, func(*api.AuditPiece) error) error { return nil },
		"a changed last record": changed(func(p *api.AuditPiece) {
			copy(p.Lines[bytes.LastIndex(p.Lines, []byte("alice")):], "carol")
		}),
		"a record less":      changed(func(p *api.AuditPiece) { p.Lines = p.Lines[:len(p.Lines)-len(h.lines[29])-1] }),
		"the records twice":  changed(func(p *api.AuditPiece) { p.Lines = bytes.Repeat(p.Lines, 2) }),
		"half a line":        changed(func(p *api.AuditPiece) { p.Lines = p.Lines[:len(p.Lines)-1] }),
		"another first tree": changed(func(p *api.AuditPiece) { p.Start.Edge[0] ^= 1 }),
		"another leaf hash":  changed(func(p *api.AuditPiece) { p.Start.Last[0] ^= 1 }),
		"no first tree":      changed(func(p *api.AuditPiece) { p.Start = nil }),
	} {
		if err := r.Fetch(t.Context(), gap, source); warden.CodeOf(err) != warden.CodeUnauthentic {
			t.Errorf("Fetch of %s = %v, want [unauthentic]", name, err)
		}
		if len(r.names()) > 0 || !slices.Equal(r.Health().Gaps, []auditlog.Gap{gap}) {
			t.Fatalf("Fetch of %s has left %q and the gaps %v", name, r.names(), r.Health().Gaps)
		}
	}
	r.Mend(t.Context(), sources(liar, peer))
	r.wantAll()
}

// Missing records give [unavailable] at first, and [corrupt] once every manager is known to lack
// them. Putting the file back, or pruning past it, closes the gap.
func TestLostRange(t *testing.T) {
	// The fake clock gives both replicas the same segments, as in TestForeignSegments.
	synctest.Test(t, func(t *testing.T) {
		h := newHistory()
		peer, r := newReplica(t, h), newReplica(t, h)
		h.add(60, peer, r)
		r.takeSnapshot()
		peer.takeSnapshot()
		name, from, to := r.names()[1], r.firstOf(1), r.firstOf(2)-1
		backup := r.content(name)
		r.must(errors.Join(r.files.Remove(name), peer.files.Remove(name)))
		wantGap(t, r.Check(t.Context()), warden.CodeUnavailable, from, to)

		all := sources(peer)
		all["down"] = func(context.Context, *api.FetchAuditRequest, func(*api.AuditPiece) error) error {
			return warden.Errorf(warden.CodeUnavailable, "", "connection refused")
		}
		r.Mend(t.Context(), all)
		if text := r.Health().Trouble(); !strings.Contains(text, "fetching from down: connection refused") {
			t.Errorf("Trouble = %q, want the manager that is down", text)
		}
		r.Mend(t.Context(), sources(peer))
		wantGap(t, r.Check(t.Context()), warden.CodeCorrupt, from, to)
		if held := r.Health().Held(); len(held) != 2 || held[0].From != 1 || held[0].To != from-1 || held[1].From != to+1 || held[1].To != 60 {
			t.Errorf("Held = %v, want all but %d to %d", held, from, to)
		}

		// The gap hinders neither snapshots nor searches elsewhere.
		h.add(1, r)
		r.takeSnapshot()
		if got, err := r.scan(auditlog.Range{SinceNs: h.now.UnixNano()}); err != nil || len(got) == 0 {
			t.Errorf("Scan of the last second = %d records, %v", len(got), err)
		}
		_, err := r.scan(auditlog.Range{SinceNs: epoch.Add(time.Duration(to) * time.Second).UnixNano()})
		wantGap(t, err, warden.CodeCorrupt, from, to)

		r.replace(name, backup)
		if !r.Mend(t.Context(), nil) {
			t.Error("Mend does not find the file that was put back")
		}
		r.wantAll()
		peer.Append(nil, to+1)
		h.lines = h.lines[:60]
		peer.wantAll()
	})
}

// The header of the segment that was active at a stop does not say where the segment ends. If the
// next start cannot read that segment to its end, the records return as soon as the file is whole.
func TestUnfinishedSegmentBecomesReadable(t *testing.T) {
	for _, harm := range []string{"cut short", "read error", "read error and restart", "read error and new key"} {
		t.Run(harm, func(t *testing.T) {
			h := newHistory()
			r := newReplica(t, h)
			for range 4 {
				h.add(1, r)
				r.takeSnapshot()
			}
			r.Close()
			name := r.names()[0]
			whole := r.content(name)
			if harm == "cut short" {
				r.replace(name, whole[:len(whole)-1])
			} else {
				r.files.readable.Store(int64(len(whole) - 1))
			}
			r.open()
			if err := r.Check(t.Context()); err == nil {
				t.Fatal("Check finds no gap")
			}
			if harm == "read error and new key" {
				r.keys.Rotate(t)
				r.must(r.Reseal(t.Context()))
				r.keys.Drop(t)
			}
			r.files.readable.Store(0)
			switch harm {
			case "cut short":
				r.replace(name, whole)
			case "read error and restart":
				r.restart()
			}
			r.Mend(t.Context(), nil)
			r.wantAll()
			r.restart()
			r.wantAll()
		})
	}
}

// A full disk can leave a segment without records. Such a segment says nothing about the times in
// a gap, so a search must not pass over the gap.
func TestGapAfterAnEmptySegment(t *testing.T) {
	h := newHistory()
	r := newReplica(t, h)
	r.files.fullAfterHeader.Store(true)
	h.add(2, r)
	if err := r.Flush(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("Flush = %v, want a full disk", err)
	}
	r.install()
	_, err := r.scan(auditlog.Range{UntilNs: h.now.UnixNano()})
	wantGap(t, err, warden.CodeUnavailable, 1, 2)
}

func TestMaintain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory()
		peer, r := newReplica(t, h), newReplica(t, h)
		h.add(30, peer)
		r.install()
		go r.Maintain(t.Context(), func() map[string]auditlog.Source { return sources(peer) }, func() {})
		time.Sleep(time.Second)
		r.wantAll()
		name := r.names()[0]
		r.must(r.files.Remove(name))
		time.Sleep(time.Hour)
		if r.names()[0] != name {
			t.Errorf("an hour after %s was deleted, the files are %q", name, r.names())
		}
	})
}
