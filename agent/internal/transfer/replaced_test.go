package transfer_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

var quiet = slog.New(slog.DiscardHandler)

func archiveOf(t *testing.T, text string) []byte {
	h := newHost(t, "other", nil)
	h.write(text)
	file, err := h.backUp()
	must(t, err)
	return file
}

// copies checks the number of the volume's copies, and returns their times and that of the default.
func (h *host) copies(want int) (all []int64, preferred int64) {
	h.t.Helper()
	c, err := h.run(&api.TransferStart{Replaced: &api.ReplacedRequest{}}, nil)
	must(h.t, err)
	for _, k := range c.last.Receipt.Replaced.Copies {
		if all = append(all, k.ReplacedNs); k.Default {
			preferred = k.ReplacedNs
		}
	}
	if len(all) != want {
		h.t.Fatalf("the node keeps %d copies, want %d", len(all), want)
	}
	return all, preferred
}

func (h *host) ask(r *api.ReplacedRequest) error {
	_, err := h.run(&api.TransferStart{Replaced: r}, nil)
	return err
}

func (h *host) revertsTo(at int64, text string) {
	h.t.Helper()
	must(h.t, h.ask(&api.ReplacedRequest{Copies: []int64{at}}))
	h.want(text)
}

// tend lets the node look after its copies for some seconds.
func (h *host) tend() {
	ctx, cancel := context.WithTimeout(h.t.Context(), 3*time.Second)
	defer cancel()
	h.node.Tend(ctx, api.ReplacedKept, quiet)
}

// smallDisk gives the node 8 MiB, of which it can use 6 before the disk is short.
func (h *host) smallDisk() {
	must(h.t, os.Mkdir(h.node.Volumes, 0o700), unix.Mount("test", h.node.Volumes, "tmpfs", 0, "mode=0700,size=8m"))
	h.t.Cleanup(func() { unix.Unmount(h.node.Volumes, unix.MNT_DETACH) })
}

func TestSlipsLoseNoData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, wrong := newHost(t, "a", nil), archiveOf(t, "wrong")
		a.write("first")
		must(t, a.restore(wrong, true), a.restore(wrong, true))
		_, preferred := a.copies(2)
		a.revertsTo(preferred, "first")
		if _, preferred = a.copies(2); preferred != 0 {
			t.Error("a second revert would bring the wrong data back")
		}
		a.write("second")
		must(t, a.restore(archiveOf(t, "right"), true))
		time.Sleep(time.Hour)
		a.write("hours of writes")
		must(t, a.restore(wrong, true))
		all, _ := a.copies(4)
		for range 2 * api.ReplacedCopiesMax {
			must(t, a.restore(wrong, true))
		}
		a.tend()
		_, preferred = a.copies(api.ReplacedCopiesMax)
		a.revertsTo(preferred, "second")
		a.revertsTo(all[3], "hours of writes")

		must(t, a.node.RemoveCurrent(t.Context(), "data"))
		all, _ = a.copies(api.ReplacedCopiesMax)
		a.revertsTo(all[len(all)-1], "second")
		must(t, a.node.Remove(t.Context(), "data"))
		if left, _ := os.ReadDir(a.node.Volumes); len(left) > 0 {
			t.Errorf("Remove() has left %v", left)
		}
	})
}

func TestRestoresGoOnWhileCopiesAreDeleted(t *testing.T) {
	a, texts := newHost(t, "a", nil), []string{"even", "odd"}
	archives := [][]byte{archiveOf(t, texts[0]), archiveOf(t, texts[1])}
	a.smallDisk() // Each deletion syncs the whole file system, which is quick on a tmpfs.
	a.write("first")
	ctx, stop := context.WithCancel(t.Context())
	var deleting sync.WaitGroup
	defer deleting.Wait()
	defer stop()
	deleting.Go(func() {
		for ctx.Err() == nil {
			if err := a.node.MakeRoom(func() bool { return true }, quiet); err != nil {
				t.Errorf("MakeRoom() = %v", err)
				return
			}
		}
	})
	for i := range 10 {
		must(t, a.restore(archives[i%2], true))
		a.want(texts[i%2])
	}
}

func TestTheNextDefaultCopyIsDeletedLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mebibyte := strings.Repeat("x", 1<<20)
		a, archive := newHost(t, "a", nil), archiveOf(t, mebibyte)
		a.smallDisk()
		a.write("first")
		for _, inUse := range []time.Duration{time.Hour, 2 * time.Hour, api.ReplacedKept - 3*time.Hour} {
			must(t, a.restore(archive, true))
			time.Sleep(inUse)
		}
		before, _ := a.copies(3)
		// The oldest copy expires, and the disk has room for only one of the others.
		a.write(strings.Repeat(mebibyte, 4))
		a.tend()
		if _, preferred := a.copies(1); preferred != before[1] {
			t.Errorf("the node keeps the copy %d of %d, want the second", preferred, before)
		}
	})
}

func TestCopiesLastADayInTheirZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, other := newHost(t, "a", nil), volume
		a.write("old")
		must(t, a.restore(archiveOf(t, "new"), true), a.node.Sweep(), a.node.RemoveCurrent(t.Context(), "data"))
		time.Sleep(api.ReplacedKept - time.Minute)
		a.tend()
		all, _ := a.copies(1)
		other.Zone = "other"
		_, err := a.node.Revert(t.Context(), other, time.Unix(0, all[0]), "")
		wantCode(t, "Revert(in another zone)", err, warden.CodeNotFound)
		time.Sleep(time.Minute)
		a.tend()
		a.copies(0)
	})
}

// A swap is one rename after all writes, so undoing that rename gives the state of a crash.
func TestCrashBeforeTheSwap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newHost(t, "a", nil)
		crash := func() {
			kept, err := filepath.Glob(filepath.Join(a.node.Volumes, ".replaced/data/*"))
			if len(kept) != 1 {
				t.Fatalf("the node has the folders %v, want one", kept)
			}
			must(t, err, unix.Renameat2(unix.AT_FDCWD, kept[0], unix.AT_FDCWD, filepath.Join(a.node.Volumes, "data"), unix.RENAME_EXCHANGE))
			a.tend()
		}
		a.write("old")
		must(t, a.restore(archiveOf(t, "new"), true))
		crash()
		a.copies(0)
		must(t, a.restore(archiveOf(t, "new"), true))
		for range 2 {
			_, preferred := a.copies(1)
			a.revertsTo(preferred, "old")
			crash()
		}
	})
}

func TestCopiesGiveWayOnAShortDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, file := newHost(t, "a", nil), archiveOf(t, strings.Repeat("n", 1700<<10))
		a.smallDisk()
		a.write(strings.Repeat("o", 1700<<10))
		must(t, a.restore(file, true))
		_, oldest := a.copies(1)
		must(t, a.restore(file, true), a.restore(file, true), a.restore(file, true))
		a.copies(2)
		a.write(strings.Repeat("w", 3<<20))
		a.tend()
		if all, _ := a.copies(1); all[0] != oldest {
			t.Error("the node has deleted the oldest copy first")
		}
		a.write(strings.Repeat("w", 5<<20))
		a.tend()
		a.copies(0)
	})
}

// Release 0.4 restores a backup that fits beside the old data, even if the disk is short meanwhile.
func TestABackupMayUseTheWholeDisk(t *testing.T) {
	a, text := newHost(t, "a", nil), strings.Repeat("n", 3700<<10)
	a.smallDisk()
	a.write(strings.Repeat("o", len(text)))
	must(t, a.restore(archiveOf(t, text), true))
	a.want(text)
}

func TestAnArchiveThatCannotFitDeletesNoCopy(t *testing.T) {
	a, large := newHost(t, "a", nil), newHost(t, "large", nil)
	large.write("")
	for name := range strings.FieldsSeq("a b c d e f g h i") {
		must(t, os.WriteFile(filepath.Join(large.node.Volumes, "data/data", name), []byte(strings.Repeat(name, 1<<20)), 0o600))
	}
	file, err := large.backUp()
	a.smallDisk()
	a.write("old")
	must(t, err, a.restore(archiveOf(t, "new"), true))
	wantCode(t, "restore(9 MiB)", a.restore(file, true), warden.CodeTooLarge)
	a.copies(1)
}

func TestARevertDoesNotUndoAMove(t *testing.T) {
	a, b := newHost(t, "a", nil), newHost(t, "b", nil)
	a.write("rows")
	b.write("the files of a reader's image")
	_, err := b.run(&api.TransferStart{Replace: true}, func(ready *api.TransferOutput) []*api.TransferInput {
		sent, err := a.run(offerOf(ready), nil)
		must(t, err)
		return []*api.TransferInput{{Data: sent.data, End: true}}
	})
	must(t, err, b.restore(archiveOf(t, "wrong"), true))
	_, preferred := b.copies(2)
	b.revertsTo(preferred, "rows")
}

func TestGuardedCopiesNeedASignature(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z, file := guardtest.New(t, "pci"), archiveOf(t, "new")
		a := newHost(t, "a", z)
		a.smallDisk()
		a.write("old")
		allow(z, &api.VolumeLine{To: "a", Archive: guard.Sum(file).Bytes()}, time.Hour)
		must(t, a.restore(file, true))
		all, _ := a.copies(1)
		revert, discard := &api.ReplacedRequest{Copies: all}, &api.ReplacedRequest{Copies: all, Discard: true}
		wantCode(t, "revert(with the line of a restore)", a.ask(revert), warden.CodeDenied)
		wantCode(t, "discard(with the line of a restore)", a.ask(discard), warden.CodeDenied)

		a.write(strings.Repeat("w", 2<<20))
		allow(z, &api.VolumeLine{To: "a", Archive: guard.Sum(file).Bytes()}, 2*time.Hour)
		wantCode(t, "restore(junk)", a.restore(archiveOf(t, strings.Repeat("j", 5<<20)), true), warden.CodeTooLarge)
		open, err := a.node.Replace(volume)
		must(t, err, os.WriteFile(filepath.Join(open.Data, "junk"), make([]byte, 5<<20), 0o600))
		a.tend()
		must(t, open.Close())
		a.copies(1)

		allow(z, &api.VolumeLine{To: "a", Replaced: revert}, time.Hour)
		wantCode(t, "discard(with the line of a revert)", a.ask(discard), warden.CodeDenied)
		wantCode(t, "restore(with the line of a revert)", a.restore(file, true), warden.CodeDenied)
		a.revertsTo(all[0], "old")
		wantCode(t, "revert(again)", a.ask(revert), warden.CodeNotFound)
		discard.Copies, _ = a.copies(1)
		wantCode(t, "revert(to another copy)", a.ask(&api.ReplacedRequest{Copies: discard.Copies}), warden.CodeDenied)
		allow(z, &api.VolumeLine{To: "a", Replaced: discard}, time.Hour)
		must(t, a.ask(discard))
		a.copies(0)
		a.want("old")
	})
}
