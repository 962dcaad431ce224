package sealedlog_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/internal/keyset"
	"warden/store/sealedlog"
	"warden/store/storetest"
)

// prefixOf returns the prefix of all data that the keyring seals: the byte 1 and the key's ID.
func prefixOf(t testing.TB, k *keyset.Set) []byte {
	t.Helper()
	sealed, err := k.Seal(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return sealed[:5]
}

// wantNothingUnder checks that no file below dir contains data that the keyring k sealed.
func wantNothingUnder(t testing.TB, dir string, k *keyset.Set) {
	t.Helper()
	prefix := prefixOf(t, k)
	if err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err == nil && !e.IsDir() && bytes.Contains(readFile(t, path), prefix) {
			t.Errorf("%s holds what the old key sealed", path)
		}
		return err
	}); err != nil {
		t.Error(err)
	}
}

func wantStale(t testing.TB, stale func() (int, error), want int) {
	t.Helper()
	if n, err := stale(); err != nil || n != want {
		t.Errorf("Stale() = %d, %v, want %d", n, err, want)
	}
}

func TestAResealedLogIsUnderTheNewKeyAlone(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	l := openLog(t, dir, h)
	store(t, l, 1, 3000)
	if err := errors.Join(l.DeleteRange(1, 700), l.Set([]byte("vote"), []byte("a")), l.SetUint64([]byte("term"), 7)); err != nil {
		t.Fatal(err)
	}
	wantStale(t, l.Stale, 0)
	if err := l.Reseal(t.Context()); err != nil {
		t.Fatal(err)
	}
	old := h.Rotate(t)
	wantStale(t, l.Stale, 2300+2+2)
	store(t, l, 3001, 3003)
	wantStale(t, l.Stale, 2300+2+1) // the write sealed the extent under the new key
	before := state(t, l)
	for range 2 {
		if err := l.Reseal(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantStale(t, l.Stale, 0)
	}
	if now := state(t, l); now != before {
		t.Errorf("resealing changed the state from %s to %s", before, now)
	}
	wantNothingUnder(t, dir, old)
	store(t, l, 3004, 3010)
	refused(t, dir, h, warden.CodeInUse)
	l.Close()
	refused(t, dir, old, warden.CodeCorrupt)
	h.Drop(t)
	l = openLog(t, dir, h)
	wantRange(t, l, 701, 3010)
	if v, err := l.GetUint64([]byte("term")); err != nil || v != 7 {
		t.Errorf(`GetUint64("term") = %d, %v`, v, err)
	}
	if names, _ := os.ReadDir(dir); len(names) != 1 {
		t.Errorf("left %v", names)
	}
}

func TestResealingWantsASealerThatRotates(t *testing.T) {
	s := newSealer(t)
	l, sn := openLog(t, t.TempDir(), s), openSnapshots(t, t.TempDir(), s)
	_, err1 := l.Stale()
	_, err2 := sn.Stale()
	for _, err := range []error{l.Reseal(t.Context()), sn.Reseal(t.Context()), err1, err2} {
		if warden.CodeOf(err) != warden.CodeUnsupported {
			t.Errorf("got %v, want [unsupported]", err)
		}
	}
}

// Appends, replaced entries, compactions, emptied logs and votes run concurrently with Reseal, and
// none of them is lost.
func TestResealingBesideRaft(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	l := journaled(t, dir, h, 0)
	big := func(i, salt uint64) *raft.Log {
		e := entry(i)
		e.Data = bytes.Repeat(binary.BigEndian.AppendUint64(nil, i*1000+salt), 500)
		return e
	}
	want, next, salt := map[uint64]uint64{}, uint64(1), uint64(0)
	append1 := func(n uint64) {
		var es []*raft.Log
		salt = (salt + 1) % 1000
		for range n {
			es = append(es, big(next, salt))
			want[next] = salt
			next++
		}
		if err := l.StoreLogs(es); err != nil {
			t.Error(err)
		}
	}
	deleted := func(low, high uint64) {
		if err := l.DeleteRange(low, high); err != nil {
			t.Error(err)
		}
		for i := range want {
			if i >= low && i <= high {
				delete(want, i)
			}
		}
	}
	append1(2000)
	first := uint64(1)
	var wg sync.WaitGroup
	stop := make(chan struct{})
	var votes uint64
	wg.Go(func() {
		for step := uint64(0); ; step++ {
			select {
			case <-stop:
				return
			default:
			}
			switch {
			case step%97 == 96: // a snapshot from the leader covers the whole log
				deleted(first, next-1)
				next += 5
				first = next
				append1(3)
			case step%13 == 12: // compaction
				low := first
				first = min(next-1, first+(next-first)/8)
				if first > low {
					deleted(low, first-1)
				}
			case step%7 == 6: // another leader's entries replace ours
				if n := min(20, next-first-1); n > 0 {
					next -= n
					for i := next; i < next+n; i++ {
						delete(want, i)
					}
					append1(2)
				}
			case step%7 == 5 && next-first > 10:
				next -= 2
				deleted(next, next+1)
			case step%5 == 4:
				votes++
				if err := l.SetUint64([]byte("CurrentTerm"), votes); err != nil {
					t.Error(err)
				}
			default:
				append1(1 + step%40)
			}
		}
	})
	var olds []*keyset.Set
	for range 8 {
		olds = append(olds, h.Rotate(t))
		if err := l.Reseal(t.Context()); err != nil {
			t.Error(err)
		}
		wantStale(t, l.Stale, 0)
		for _, old := range olds {
			wantNothingUnder(t, dir, old)
		}
		h.Drop(t)
	}
	close(stop)
	wg.Wait()
	for range 2 {
		f, _ := l.FirstIndex()
		la, _ := l.LastIndex()
		if f != first || la != next-1 || uint64(len(want)) != next-first {
			t.Fatalf("log holds %d to %d, want %d to %d (%d)", f, la, first, next-1, len(want))
		}
		for i, salt := range want {
			var e raft.Log
			if err := l.GetLog(i, &e); err != nil || !bytes.Equal(e.Data, big(i, salt).Data) {
				t.Fatalf("GetLog(%d) is not what was stored last: %v", i, err)
			}
		}
		if v, err := l.GetUint64([]byte("CurrentTerm")); err != nil || v != votes {
			t.Errorf("CurrentTerm = %d, %v, want %d", v, err, votes)
		}
		l.Close()
		l = openLog(t, dir, h)
	}
}

// images records a copy of all files below dir before each call of Seal. Each copy is a state that
// kill -9 could leave.
func images(t testing.TB, dir string, h *storetest.Keyring) *[]map[string][]byte {
	out := &[]map[string][]byte{}
	h.BeforeSeal = func() error {
		*out = append(*out, image(t, dir))
		return nil
	}
	return out
}

func image(t testing.TB, dir string) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	if err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			name, _ := filepath.Rel(dir, path)
			files[name] = readFile(t, path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return files
}

// lay writes an image into a fresh directory.
func lay(t testing.TB, files map[string][]byte) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, b := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		writeFile(t, path, b)
	}
	return dir
}

// The process may die before any record is resealed, or after any page of the copy is written. In
// each case the log opens unchanged under a keyring with both keys, and another Reseal finishes the
// work.
func TestAResealingThatIsKilledIsResumed(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	l := openLog(t, dir, h)
	store(t, l, 1, 90)
	if err := errors.Join(l.Set([]byte("vote"), []byte("a")), l.DeleteRange(1, 20)); err != nil {
		t.Fatal(err)
	}
	old := h.Rotate(t)
	store(t, l, 91, 92) // some entries are under the new key before Reseal
	want := state(t, l)
	before := image(t, dir)
	at := images(t, dir, h)
	if err := l.Reseal(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.BeforeSeal = nil
	all := append(*at, before, image(t, dir))
	l.Close()
	after := readFile(t, filepath.Join(dir, "log.db"))
	for n := 0; n <= len(after); n += page / 2 { // a truncated copy next to the old file
		all = append(all, map[string][]byte{"log.db": before["log.db"], "log.db.new": after[:n]})
	}
	for i, files := range all {
		dir := lay(t, files)
		l, err := sealedlog.Open(dir, cluster, node, h, discard)
		if err != nil {
			t.Fatalf("image %d of %d: %v", i, len(all), err)
		}
		if got := state(t, l); got != want {
			t.Errorf("image %d of %d: %s, want %s", i, len(all), got, want)
		}
		if err := l.Reseal(t.Context()); err != nil {
			t.Errorf("image %d of %d: Reseal() = %v", i, len(all), err)
		}
		wantStale(t, l.Stale, 0)
		l.Close()
		wantNothingUnder(t, dir, old)
		if names, _ := os.ReadDir(dir); len(names) != 1 {
			t.Errorf("image %d: left %v", i, names)
		}
	}
	t.Log(len(all), "images")
}

// If sealing fails at any record, Reseal leaves the log unchanged and usable.
func TestAResealingThatFailsChangesNothing(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	l := openLog(t, dir, h)
	store(t, l, 1, 20)
	if err := l.Set([]byte("vote"), []byte("a")); err != nil {
		t.Fatal(err)
	}
	want := state(t, l)
	h.Rotate(t)
	failures := 0
	for fail := 1; ; fail++ {
		n := 0
		h.BeforeSeal = func() error {
			if n++; n == fail {
				return errors.New("no entropy")
			}
			return nil
		}
		err := l.Reseal(t.Context())
		h.BeforeSeal = nil
		if err == nil {
			break
		}
		failures++
		if warden.CodeOf(err) != warden.CodeInternal {
			t.Errorf("failure %d: Reseal() = %v", fail, err)
		}
		if got := state(t, l); got != want {
			t.Errorf("failure %d: %s, want %s", fail, got, want)
		}
		if names, _ := os.ReadDir(dir); len(names) != 1 {
			t.Errorf("failure %d: left %v", fail, names)
		}
		if err := l.Set([]byte("vote"), []byte("a")); err != nil {
			t.Errorf("failure %d: Set() = %v", fail, err)
		}
	}
	if failures < 20 {
		t.Errorf("%d failures, want one for each record", failures)
	}
	wantStale(t, l.Stale, 0)
}

func TestAResealingEndsWithItsContextAndItsLog(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	l := openLog(t, dir, h)
	store(t, l, 1, 20)
	h.Rotate(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := l.Reseal(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Reseal of a cancelled context = %v", err)
	}
	var closed sync.WaitGroup
	closing := make(chan struct{})
	var once sync.Once
	h.BeforeSeal = func() error {
		once.Do(func() {
			closed.Go(func() { close(closing); l.Close() })
			<-closing
		})
		return nil
	}
	err := l.Reseal(t.Context())
	closed.Wait()
	h.BeforeSeal = nil
	if err != nil && warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("Reseal of a log that is closed meanwhile = %v", err)
	}
	if err := l.Reseal(t.Context()); err == nil {
		t.Error("Reseal of a closed log succeeded")
	}
	if names, _ := os.ReadDir(dir); len(names) != 1 {
		t.Errorf("left %v", names)
	}
	wantRange(t, openLog(t, dir, h), 1, 20)
}

// Reseal fails if the key is rotated while it runs, because data under the intermediate key could
// remain in free pages.
func TestAKeyRotatedDuringTheResealingIsTold(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	l := openLog(t, dir, h)
	store(t, l, 1, 20)
	first := h.Rotate(t)
	n, second := 0, (*keyset.Set)(nil)
	h.BeforeSeal = func() error {
		if n++; n == 10 {
			second = h.Rotate(t)
		}
		return nil
	}
	if err := l.Reseal(t.Context()); warden.CodeOf(err) != warden.CodeConflict || warden.HintOf(err) == "" {
		t.Errorf("Reseal() = %v, want [conflict]", err)
	}
	h.BeforeSeal = nil
	if err := l.Reseal(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantNothingUnder(t, dir, first)
	wantNothingUnder(t, dir, second)
	wantRange(t, l, 1, 20)
}

// Reseal refuses a record that fails authentication, instead of sealing it under the new key.
func TestDamageIsFoundByResealing(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	l := openLog(t, dir, h)
	store(t, l, 1, 20)
	f, err := os.OpenFile(filepath.Join(dir, "log.db"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	at := int64(-1)
	if err := func() error { // flip a bit in the last sealed record with the term of entry 7
		b := readFile(t, f.Name())
		i := bytes.LastIndex(b, append(binary.BigEndian.AppendUint64(nil, entry(7).Term), prefixOf(t, h.Now())...))
		at = int64(i) + 40
		_, err := f.WriteAt([]byte{b[at] ^ 1}, at)
		return err
	}(); err != nil {
		t.Fatal(err)
	}
	h.Rotate(t)
	if err := l.Reseal(t.Context()); warden.CodeOf(err) != warden.CodeCorrupt {
		t.Errorf("Reseal() = %v, want [corrupt]", err)
	}
	if names, _ := os.ReadDir(dir); len(names) != 1 {
		t.Errorf("left %v", names)
	}
}

// Reseal keeps only the newest snapshot, and leaves nothing under the old key. Readers and writers
// that were open during the reseal still work.
func TestResealedSnapshots(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	sn := openSnapshots(t, dir, h)
	if err := sn.Reseal(t.Context()); err != nil {
		t.Errorf("Reseal() of none = %v", err)
	}
	snapshot(t, sn, 5, bodyOf("a"))
	id := snapshot(t, sn, 6, bodyOf("b"))
	wantStale(t, sn.Stale, 0)
	during, err := sn.Create(raft.SnapshotVersionMax, 7, 3, configuration(), 6, nil)
	if err != nil {
		t.Fatal(err)
	}
	old := h.Rotate(t)
	wantStale(t, sn.Stale, 2)
	_, open, err := sn.Open(id) // raft keeps a snapshot open while sending it to a follower
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	for range 2 {
		if err := sn.Reseal(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantStale(t, sn.Stale, 0)
	}
	wantNothingUnder(t, dir, old)
	list, err := sn.List()
	if err != nil || len(list) != 1 || list[0].Index != 6 || list[0].ID == id {
		t.Fatalf("List() = %v, %v", list, err)
	}
	for _, id := range []string{id, list[0].ID} { // raft may still hold the old ID from List
		m, b, err := readSnapshot(sn, id)
		if err != nil || !bytes.Equal(b, bodyOf("b")) || m.ConfigurationIndex != 5 || len(m.Configuration.Servers) != 2 || m.Term != 3 {
			t.Errorf("snapshot %s = %+v, %v", id, m, err)
		}
	}
	if b, err := io.ReadAll(open); err != nil || !bytes.Equal(b, bodyOf("b")) {
		t.Errorf("the old snapshot, open: %v", err)
	}
	// A sink that was created before the rotation is under the new key once it is closed.
	if _, err := during.Write(bodyOf("c")); err != nil {
		t.Fatal(err)
	}
	if err := during.Close(); err != nil {
		t.Fatal(err)
	}
	wantStale(t, sn.Stale, 0)
	wantNothingUnder(t, dir, old)
	h.Drop(t)
	sn = openSnapshots(t, dir, h)
	if _, b, err := readSnapshot(sn, during.ID()); err != nil || !bytes.Equal(b, bodyOf("c")) {
		t.Errorf("the snapshot of a sink of before the rotation: %v", err)
	}
	if _, err := sealedlog.OpenSnapshots(dir, cluster, node, old, 2, discard); warden.CodeOf(err) != warden.CodeCorrupt {
		t.Errorf("OpenSnapshots with the old key = %v", err)
	}
}

// The process may die before any call of Seal, or between the steps that follow. In each case
// another Reseal finishes the work.
func TestAResealingOfSnapshotsThatIsKilledIsResumed(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	sn := openSnapshots(t, dir, h)
	first, second := snapshot(t, sn, 5, []byte("a")), snapshot(t, sn, 6, bodyOf("b"))
	old := h.Rotate(t)
	before := image(t, dir)
	at := images(t, dir, h)
	if err := sn.Reseal(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.BeforeSeal = nil
	after := image(t, dir)
	with := func(parts ...map[string][]byte) map[string][]byte {
		all := map[string][]byte{}
		for _, p := range parts {
			maps.Copy(all, p)
		}
		return all
	}
	only := func(files map[string][]byte, id, as string) map[string][]byte {
		out := map[string][]byte{}
		for _, f := range []string{"meta", "state"} {
			out[filepath.Join("snapshots", as, f)] = files[filepath.Join("snapshots", id, f)]
		}
		return out
	}
	wiped := only(before, second, second+".tmp")
	wiped[filepath.Join("snapshots", second+".tmp", "meta")] = make([]byte, 100)
	all := append(*at, before, after,
		with(before, after), // published, nothing removed yet
		with(only(before, first, first+".tmp"), only(before, second, second), after),
		with(only(before, first, first), only(before, second, second+".tmp"), after),
		with(wiped, after))
	for i, files := range all {
		dir := lay(t, files)
		sn, err := sealedlog.OpenSnapshots(dir, cluster, node, h, 2, discard)
		if err != nil {
			t.Fatalf("image %d: %v", i, err)
		}
		if err := sn.Reseal(t.Context()); err != nil {
			t.Errorf("image %d: Reseal() = %v", i, err)
		}
		wantStale(t, sn.Stale, 0)
		wantNothingUnder(t, dir, old)
		list, err := sn.List()
		if err != nil || len(list) != 1 || list[0].Index != 6 {
			t.Fatalf("image %d: List() = %v, %v", i, list, err)
		}
		if _, b, err := readSnapshot(sn, list[0].ID); err != nil || !bytes.Equal(b, bodyOf("b")) {
			t.Errorf("image %d: %v", i, err)
		}
	}
	t.Log(len(all), "images")
}

func TestAResealingOfSnapshotsThatFailsLosesNothing(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	sn := openSnapshots(t, dir, h)
	id := snapshot(t, sn, 6, bodyOf("b"))
	h.Rotate(t)
	for fail := 1; ; fail++ {
		n := 0
		h.BeforeSeal = func() error {
			if n++; n == fail {
				return errors.New("no entropy")
			}
			return nil
		}
		err := sn.Reseal(t.Context())
		h.BeforeSeal = nil
		if err == nil {
			break
		}
		if names, _ := os.ReadDir(filepath.Join(dir, "snapshots")); len(names) != 1 || names[0].Name() != id {
			t.Errorf("failure %d: left %v", fail, names)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	h.Rotate(t)
	if err := sn.Reseal(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Reseal of a cancelled context = %v", err)
	}
	if _, b, err := readSnapshot(sn, id); err != nil || !bytes.Equal(b, bodyOf("b")) {
		t.Error(err)
	}
}

// Snapshots can be created and read while keys rotate and Reseal runs.
func TestSnapshotsBesideResealing(t *testing.T) {
	dir, h := t.TempDir(), storetest.NewKeyring(t)
	sn := openSnapshots(t, dir, h)
	var wg sync.WaitGroup
	stop, took := make(chan struct{}), make(chan struct{}, 1)
	newest := uint64(0)
	wg.Go(func() {
		for i := uint64(1); ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			id := snapshot(t, sn, i, fmt.Appendf(nil, "state %d", i))
			if _, b, err := readSnapshot(sn, id); err != nil || string(b) != fmt.Sprintf("state %d", i) {
				t.Errorf("snapshot %s = %q, %v", id, b, err)
			}
			newest = i
			select {
			case took <- struct{}{}:
			default:
			}
		}
	})
	for range 20 {
		<-took // wait for a new snapshot to reseal
		h.Rotate(t)
		if err := sn.Reseal(t.Context()); err != nil {
			t.Error(err)
		}
		wantStale(t, sn.Stale, 0)
	}
	close(stop)
	wg.Wait()
	sn = openSnapshots(t, dir, h)
	list, err := sn.List()
	if err != nil || len(list) != 1 || list[0].Index != newest {
		t.Errorf("List() = %v, %v, want index %d", list, err, newest)
	}
}

// stalling is a keyring whose next call of Open first runs a function.
type stalling struct {
	sealedlog.Rotating
	meanwhile atomic.Pointer[func()]
}

func (s *stalling) Open(sealed, aad []byte) ([]byte, error) {
	if f := s.meanwhile.Swap(nil); f != nil {
		(*f)()
	}
	return s.Rotating.Open(sealed, aad)
}

// TestResealingWaitsForOpen checks that Reseal does not remove a snapshot while Open is between
// reading the metadata and opening the body.
func TestResealingWaitsForOpen(t *testing.T) {
	h := storetest.NewKeyring(t)
	keys := &stalling{Rotating: h}
	sn := openSnapshots(t, t.TempDir(), keys)
	id := snapshot(t, sn, 1, []byte("state"))
	h.Rotate(t)
	resealed := make(chan struct{})
	reseal := func() {
		go func() { // ends with Reseal
			defer close(resealed)
			if err := sn.Reseal(t.Context()); err != nil {
				t.Error(err)
			}
		}()
		select {
		case <-resealed:
		case <-time.After(time.Second):
		}
	}
	keys.meanwhile.Store(&reseal)
	if _, b, err := readSnapshot(sn, id); err != nil || string(b) != "state" {
		t.Errorf("snapshot %s = %q, %v", id, b, err)
	}
	<-resealed
}
