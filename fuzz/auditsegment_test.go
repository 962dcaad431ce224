package fuzz_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/audit"
	"warden/internal/keyset"
	"warden/store/auditlog"
)

const (
	segmentFile   = "00000000000000000001.seg"
	segmentHeader = 8192 // see store/auditlog/segment.go
)

// segmentOfSix returns a log with six records in three blocks, the records, and their tree.
func segmentOfSix(f *testing.F, cfg auditlog.Config) (l *auditlog.Log, lines [][]byte, tree audit.Tree) {
	l = auditlog.Open(cfg)
	f.Cleanup(l.Close)
	l.Reset(tree, 1)
	for i := range 6 {
		r := &api.AuditRecord{Number: tree.Size() + 1, TimeNs: int64(i), Action: "update service"}
		if last := tree.Last(); i > 0 {
			r.Previous = last[:]
		}
		lines = append(lines, audit.AppendRecord(nil, r))
		tree.Append(lines[i])
		if l.Append(lines[i:], 1); i%2 == 1 {
			if err := l.Sync(tree); err != nil {
				f.Fatal(err)
			}
		}
	}
	return l, lines, tree
}

// wantTrueRecords fails the test unless l gives the first of the lines, and reports the rest as a
// gap. It returns the number of records that l has.
func wantTrueRecords(t *testing.T, l *auditlog.Log, lines [][]byte) (n int) {
	err := l.Scan(t.Context(), auditlog.Range{}, func(number uint64, line []byte) error {
		if n++; number != uint64(n) || !bytes.Equal(line, lines[n-1]) {
			t.Fatalf("Scan gives the record %d as %q", number, line)
		}
		return nil
	})
	gap, lacks := errors.AsType[auditlog.Gap](err)
	if n < len(lines) && (!lacks || gap.From != uint64(n+1)) || n == len(lines) && err != nil {
		t.Fatalf("Scan = %v after %d records", err, n)
	}
	if checked := l.Check(t.Context()); (checked == nil) != (err == nil) {
		t.Fatalf("Check = %v, but Scan = %v", checked, err)
	}
	return n
}

// FuzzAuditSegment: whatever is done to the bytes of a segment, the log gives only true records,
// and names those that it lacks. The keys differ between runs, so an input is a change to the file.
func FuzzAuditSegment(f *testing.F) {
	keys, err := keyset.New()
	if err != nil {
		f.Fatal(err)
	}
	cfg := auditlog.Config{Files: auditlog.Memory(), Sealer: keys}
	_, lines, tree := segmentOfSix(f, cfg)
	file, err := cfg.Files.Open(segmentFile, os.O_RDONLY)
	if err != nil {
		f.Fatal(err)
	}
	good := make([]byte, 2*segmentHeader)
	n, _ := file.ReadAt(good, 0)
	good = good[:n]
	f.Add(uint16(0), []byte{}, uint16(0))
	f.Add(uint16(0), []byte{0xff, 0xff}, uint16(1))
	f.Add(uint16(segmentHeader), []byte{1, 0, 0, 0, 0, 0, 0, 3}, uint16(0))
	f.Add(uint16(n), []byte("more"), uint16(0))
	f.Fuzz(func(t *testing.T, at uint16, mask []byte, cut uint16) {
		start := int(at) % (len(good) + 1)
		changed := append(bytes.Clone(good), make([]byte, max(0, start+len(mask)-len(good)))...)
		for i, b := range mask {
			changed[start+i] ^= b
		}
		changed = changed[:max(0, len(changed)-int(cut))]
		cfg := auditlog.Config{Files: auditlog.Memory(), Sealer: keys}
		file, err := cfg.Files.Open(segmentFile, os.O_RDWR|os.O_CREATE)
		if err == nil {
			_, err = file.WriteAt(changed, 0)
		}
		if err != nil {
			t.Fatal(err)
		}
		l := auditlog.Open(cfg)
		defer l.Close()
		l.Reset(tree, 1)
		if n := wantTrueRecords(t, l, lines); n < len(lines) && bytes.HasPrefix(changed, good) {
			t.Fatalf("an intact segment gives %d records", n)
		}
	})
}

// FuzzAuditFetch: whatever another manager answers, the log stores only true records.
func FuzzAuditFetch(f *testing.F) {
	peer, lines, tree := segmentOfSix(f, auditlog.Config{Files: auditlog.Memory()})
	for from := range uint64(6) {
		if err := peer.Serve(f.Context(), &api.FetchAuditRequest{From: from + 1, To: 6}, func(p *api.AuditPiece) error {
			start, err := proto.Marshal(p.GetStart())
			f.Add(start, p.GetLines(), []byte{})
			f.Add(start, p.GetLines()[:len(lines[from])+1], p.GetLines()[len(lines[from])+1:])
			return err
		}); err != nil {
			f.Fatal(err)
		}
	}
	f.Fuzz(func(t *testing.T, encoded, first, second []byte) {
		var start api.AuditTree
		if proto.Unmarshal(encoded, &start) != nil {
			return
		}
		l := auditlog.Open(auditlog.Config{Files: auditlog.Memory()})
		defer l.Close()
		l.Reset(tree, 1)
		err := l.Fetch(t.Context(), auditlog.Gap{From: 1, To: 6}, func(_ context.Context, _ *api.FetchAuditRequest, receive func(*api.AuditPiece) error) error {
			if err := receive(&api.AuditPiece{Start: &start, Lines: first}); err != nil || len(second) == 0 {
				return err
			}
			return receive(&api.AuditPiece{Lines: second})
		})
		if err != nil && l.Health().Missing() != 6 {
			t.Fatalf("Fetch = %v, but the gaps are %v", err, l.Health().Gaps)
		}
		// The rest fits only if the first tree of the answer was true.
		l.Mend(t.Context(), map[string]auditlog.Source{"peer": peer.Serve})
		if n := wantTrueRecords(t, l, lines); n != 6 {
			t.Fatalf("the log has %d records after it was mended", n)
		}
	})
}
