package fuzz_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"warden"
	"warden/store/sealedlog"
)

// The layout of log.journal, as store/sealedlog/journalfile.go describes it.
const journalBlock, frameHeader = 4 << 10, 16

func openGlassLog(dir string) (*sealedlog.Log, error) {
	return sealedlog.Open(dir, "cluster000000000000000000", "node000000000000000000000", glass{}, slog.New(slog.DiscardHandler))
}

// killedLog returns the files of a log with entry 1 in log.db, and entries 2 and 3 in one frame of
// the journal.
func killedLog(f *testing.F) (db, journal []byte) {
	dir := f.TempDir()
	l, err := openGlassLog(dir)
	if err != nil {
		f.Fatal(err)
	}
	defer l.Close()
	err1 := errors.Join(l.Require(warden.ApplyVersion), l.StoreLog(&raft.Log{Index: 1, Term: 1}))
	db, err2 := os.ReadFile(filepath.Join(dir, "log.db"))
	err3 := l.StoreLogs([]*raft.Log{{Index: 2, Term: 1, Data: []byte("data")}, {Index: 3, Term: 2}})
	journal, err4 := os.ReadFile(filepath.Join(dir, "log.journal"))
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		f.Fatal(err)
	}
	return db, journal
}

// FuzzJournal: a journal with any two frames is CodeCorrupt, or the log opens with all entries of
// log.db and no gap after them.
func FuzzJournal(f *testing.F) {
	db, journal := killedLog(f)
	good := journal[:frameHeader+binary.BigEndian.Uint32(journal[4:])]
	f.Add(good, []byte{}, false)
	f.Add(good, good, false)
	f.Add([]byte{}, good, false)
	f.Add(good[:len(good)/2], []byte{}, false)
	f.Add(good[:len(good)-1], []byte{}, true)
	f.Fuzz(func(t *testing.T, first, second []byte, checksum bool) {
		file := make([]byte, len(journal))
		for i, b := range [][]byte{first, second} {
			frame := file[i*journalBlock:][:journalBlock]
			// so that the fuzzer reaches what parses the body
			if n := copy(frame, b); checksum && n >= frameHeader {
				binary.BigEndian.PutUint32(frame[4:], uint32(n-frameHeader))
				binary.BigEndian.PutUint32(frame, crc32.Checksum(frame[4:n], crc32.MakeTable(crc32.Castagnoli)))
			}
		}
		dir, intact := t.TempDir(), bytes.Equal(file, journal)
		if err := errors.Join(os.WriteFile(filepath.Join(dir, "log.db"), db, 0o600), os.WriteFile(filepath.Join(dir, "log.journal"), file, 0o600)); err != nil {
			t.Fatal(err)
		}
		l, err := openGlassLog(dir)
		if err != nil {
			if intact || warden.CodeOf(err) != warden.CodeCorrupt {
				t.Fatalf("Open = %v [%s]", err, warden.CodeOf(err))
			}
			return
		}
		defer l.Close()
		last, err := l.LastIndex()
		if err != nil || last == 0 || intact && last != 3 {
			t.Fatalf("LastIndex = %d, %v", last, err)
		}
		for i := uint64(1); i <= last; i++ {
			var entry raft.Log
			if err := l.GetLog(i, &entry); err != nil || entry.Index != i {
				t.Fatalf("GetLog(%d) = entry %d, %v", i, entry.Index, err)
			}
		}
	})
}
