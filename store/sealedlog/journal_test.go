package sealedlog_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	"pgregory.net/rapid"

	"warden"
	"warden/store/sealedlog"
	"warden/store/storetest"
)

const block = 4096

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// journaled returns a log with entry 1 in log.db and entries 2 to last in the journal, one per
// block. In a synctest bubble, the entries stay in the journal until the test advances the clock.
func journaled(t testing.TB, dir string, s sealedlog.Sealer, last uint64) *sealedlog.Log {
	t.Helper()
	l := openLog(t, dir, s)
	must(t, l.Require(warden.ApplyVersion))
	for i := uint64(1); i <= last; i++ {
		store(t, l, i, i)
	}
	return l
}

// crashed returns a copy of dir in the state that killing the process would leave.
func crashed(t testing.TB, dir string) string {
	t.Helper()
	to := t.TempDir()
	must(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

func changeJournal(t testing.TB, dir string, f func([]byte)) {
	t.Helper()
	path := filepath.Join(dir, "log.journal")
	b := readFile(t, path)
	f(b)
	writeFile(t, path, b)
}

// wantMoved checks that log.db alone, without the journal, holds exactly the entries 1 to last.
func wantMoved(t testing.TB, dir string, s sealedlog.Sealer, last uint64) {
	t.Helper()
	dir = crashed(t, dir)
	changeJournal(t, dir, func(b []byte) { clear(b) })
	wantRange(t, openLog(t, dir, s), 1, last)
}

// hooked is a Sealer that calls before whenever it seals data for the given place. Each transaction
// seals for "extent", and each frame for "journal".
type hooked struct {
	sealedlog.Sealer
	place  string
	on     atomic.Bool
	before func() error
}

func (h *hooked) Seal(plaintext, aad []byte) ([]byte, error) {
	if h.on.Load() && bytes.Contains(aad, []byte(h.place)) {
		if err := h.before(); err != nil {
			return nil, err
		}
	}
	return h.Sealer.Seal(plaintext, aad)
}

func diskFull() error { return errors.New("no space left on device") }

func TestOlderFormatsHaveNoJournal(t *testing.T) {
	dir, s := t.TempDir(), newSealer(t)
	l := openLog(t, dir, s)
	must(t, l.Require(3))
	store(t, l, 1, 1)
	store(t, l, 2, 2)
	wantRange(t, openLog(t, dirWith(t, readFile(t, filepath.Join(dir, "log.db"))), s), 1, 2)
}

func TestEntriesLeaveTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, s := t.TempDir(), newSealer(t)
		l := journaled(t, dir, s, 140)
		wantMoved(t, dir, s, 130) // entries moved when the journal was full
		restarted := crashed(t, dir)
		wantRange(t, openLog(t, restarted, s), 1, 140)
		if bytes.Contains(readFile(t, filepath.Join(dir, "log.journal")), []byte("canary")) {
			t.Error("the journal has an entry in clear")
		}
		time.Sleep(time.Second)
		synctest.Wait()
		wantMoved(t, dir, s, 140)
		wantMoved(t, restarted, s, 140)
		store(t, l, 141, 145)
		must(t, l.Close())
		wantMoved(t, dir, s, 145)
		if l.StoreLog(entry(146)) == nil {
			t.Error("StoreLog() after Close = nil")
		}
	})
}

func TestAFailedMoveIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, s := t.TempDir(), &hooked{Sealer: newSealer(t), place: "extent", before: diskFull}
		l := journaled(t, dir, s, 5)
		s.on.Store(true)
		time.Sleep(time.Minute)
		synctest.Wait()
		if l.StoreLog(entry(6)) == nil {
			t.Error("StoreLog() after a failed move = nil")
		}
		wantRange(t, l, 1, 5)
		wantRange(t, openLog(t, crashed(t, dir), s), 1, 5)
		s.on.Store(false)
		time.Sleep(time.Second)
		synctest.Wait()
		wantMoved(t, dir, s, 5)
	})
}

// On a full disk, the journal may hold entries for which log.db has no room. The manager must still
// be able to vote, restart, and free space by a compaction.
func TestAFullDiskTakesVotesAndCompactions(t *testing.T) {
	dir, s := t.TempDir(), newSealer(t)
	var before syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &before))
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 3 << 20, Max: before.Max}))
	defer func() { must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &before)) }()
	synctest.Test(t, func(t *testing.T) {
		l := journaled(t, dir, s, 0)
		next := uint64(1)
		for l.StoreLog(kib(next)) == nil {
			next++
		}
		must(t, l.SetUint64([]byte("term"), 2))
		must(t, l.Close())
		l = openLog(t, dir, s)
		must(t, l.SetUint64([]byte("term"), 3))
		must(t, l.DeleteRange(1, next/2))
		must(t, l.StoreLog(kib(next)))
		l = openLog(t, crashed(t, dir), s)
		for i := next/2 + 1; i <= next; i++ {
			must(t, l.GetLog(i, &raft.Log{}))
		}
	})
}

func TestAFailedFrameGoesToTheLogFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, s := t.TempDir(), &hooked{Sealer: newSealer(t), place: "journal", before: diskFull}
		l := journaled(t, dir, s, 5)
		s.on.Store(true)
		store(t, l, 6, 6)
		wantMoved(t, dir, s, 6)
	})
}

func TestReadersDoNotWaitForWrites(t *testing.T) {
	for _, place := range []string{"journal", "extent"} {
		s := &hooked{Sealer: newSealer(t), place: place}
		l := journaled(t, t.TempDir(), s, 5)
		s.before = func() error { // in the middle of a write
			s.on.Store(false)
			if err := errors.Join(l.GetLog(1, &raft.Log{}), l.GetLog(5, &raft.Log{})); err != nil {
				t.Errorf("GetLog() while the %s is written = %v", place, err)
			}
			return nil
		}
		s.on.Store(true)
		store(t, l, 6, 6)
		must(t, l.SetUint64([]byte("term"), 2))
		if s.on.Load() {
			t.Errorf("no %s was written", place)
		}
	}
}

func TestATornFrameIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, s := t.TempDir(), newSealer(t)
		store(t, journaled(t, dir, s, 2), 3, 40)
		for sector := block; sector < 2*block+512; sector += 512 {
			torn := crashed(t, dir)
			changeJournal(t, torn, func(b []byte) { clear(b[sector:][:512]) })
			l := openLog(t, torn, s)
			wantRange(t, l, 1, 2)
			store(t, l, 3, 3)
			store(t, l, 4, 4)
			wantRange(t, openLog(t, crashed(t, torn), s), 1, 4)
		}
	})
}

func TestADamagedJournalIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, s := t.TempDir(), storetest.NewKeyring(t)
		l := journaled(t, dir, s, 2)
		earlier := readFile(t, filepath.Join(dir, "log.db"))
		must(t, l.SetUint64([]byte("term"), 2))
		store(t, l, 3, 3)
		store(t, l, 4, 4)
		old := s.Rotate(t)
		store(t, l, 5, 5)
		frames := func(f func([]byte)) func(string) { return func(dir string) { changeJournal(t, dir, f) } }
		epoch := func(f func(*bbolt.Bucket, []byte) error) func(string) {
			return func(dir string) { edit(t, dir, func(_, _, h *bbolt.Bucket) error { return f(h, []byte("epoch")) }) }
		}
		for _, c := range []struct {
			name   string
			damage func(dir string)
			key    sealedlog.Sealer
			want   string
		}{
			{"removed", func(dir string) { must(t, os.Remove(filepath.Join(dir, "log.journal"))) }, s, "log.journal: the file is missing"},
			{"cut", func(dir string) { must(t, os.Truncate(filepath.Join(dir, "log.journal"), 2*block)) }, s, "cut short"},
			{"a bit", frames(func(b []byte) { b[block+40] ^= 1 }), s, "at byte 4096 are damaged"},
			{"a lost block", frames(func(b []byte) { clear(b[:block]) }), s, "at byte 0 are damaged"},
			{"a moved frame", frames(func(b []byte) { copy(b, b[block:]) }), s, "do not authenticate"},
			{"a missing key", func(string) {}, old, "at byte 8192 do not authenticate"},
			{"an earlier log.db", func(dir string) { writeFile(t, filepath.Join(dir, "log.db"), earlier) }, s, "newer than log.db"},
			{"no epoch", epoch((*bbolt.Bucket).Delete), s, "missing at an end"},
			{"a later epoch", epoch(func(h *bbolt.Bucket, k []byte) error { return h.Put(k, []byte("99999999")) }), s, "missing at an end"},
		} {
			damaged := crashed(t, dir)
			c.damage(damaged)
			before := readFile(t, filepath.Join(damaged, "log.db"))
			opened, err := sealedlog.Open(damaged, cluster, node, c.key, discard)
			if err == nil {
				opened.Close()
			}
			if warden.CodeOf(err) != warden.CodeCorrupt || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: Open() = %v, want [corrupt] %s", c.name, err, c.want)
			}
			if !bytes.Equal(before, readFile(t, filepath.Join(damaged, "log.db"))) {
				t.Errorf("%s: Open() changed log.db", c.name)
			}
		}
	})
}

func TestResealingWipesTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, s := t.TempDir(), storetest.NewKeyring(t)
		l := journaled(t, dir, s, 140)
		old := s.Rotate(t)
		must(t, l.Reseal(t.Context()))
		wantNothingUnder(t, dir, old)
		s.Drop(t)
		store(t, l, 141, 141)
		wantMoved(t, dir, s, 140)
		wantRange(t, openLog(t, crashed(t, dir), s), 1, 141)
	})
}

// terms returns the result of state, followed by the term of each entry.
func terms(t testing.TB, l *sealedlog.Log) string {
	t.Helper()
	s := state(t, l)
	var e raft.Log
	for i, _ := l.FirstIndex(); l.GetLog(i, &e) == nil; i++ {
		s += fmt.Sprint(" ", e.Term)
	}
	return s + "\n"
}

// For any sequence of raft operations and crashes, a log with a journal has the same content as a
// log without one.
func TestTheJournalChangesNoResult(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		steps := rapid.SliceOfN(rapid.IntRange(0, 9), 5, 20).Draw(r, "steps")
		var got, want string
		synctest.Test(t, func(t *testing.T) {
			dir, s := t.TempDir(), newSealer(t)
			with, without := journaled(t, dir, s, 0), openLog(t, t.TempDir(), s)
			for term, step := range steps {
				last, err := without.LastIndex()
				must(t, err)
				for _, l := range []*sealedlog.Log{with, without} {
					put := func(index uint64, size int) {
						must(t, l.StoreLog(&raft.Log{Index: index, Term: uint64(term), Data: entry(index).Data, Extensions: make([]byte, size)}))
					}
					switch step {
					default:
						put(last+1, 10)
					case 4:
						put(last+1, 9000)
					case 5:
						put(max(last, 2)-1, 10)
					case 6:
						put(last+3, 10)
					case 7:
						must(t, l.DeleteRange(0, last-uint64(term%2)))
					case 8:
						must(t, l.DeleteRange(last, last))
					}
				}
				if step == 9 {
					dir = crashed(t, dir)
					with = openLog(t, dir, s)
				}
				got, want = got+terms(t, with), want+terms(t, without)
			}
		})
		if got != want {
			r.Fatalf("with a journal: %s, without: %s", got, want)
		}
	})
}
