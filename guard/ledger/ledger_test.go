package ledger

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// take sends a part in a new session. Afterwards the ledger must have this many entries, in memory
// and on disk.
func take(t *testing.T, l *Ledger, part *api.CharterPart, code warden.Code, length uint64) {
	t.Helper()
	_, err := l.Receiver().Take(part)
	stored := Open(l.dir, l.pin, l.keys).Charter()
	if warden.CodeOf(err) != code || l.Charter().Length() != length || stored.Length() != length || len(stored.Progress().MissingSpecs) > 0 {
		t.Fatalf("Take = %v, with %d entries in force and %v on disk, want code %q and %d entries", err, l.Charter().Length(), stored.Progress(), code, length)
	}
}

func TestI16OnlyAWholeCharterComesIntoForce(t *testing.T) {
	z := guardtest.New(t, "pci")
	first := z.Part(0)
	order := z.Order(z.Spec("web", "true"))
	l := Open(filepath.Join(t.TempDir(), "guard"), z.Charter.Pin(), z.Keys)
	take(t, l, guardtest.New(t, "pci").Part(0), "", 0)
	take(t, l, first, "", 0)
	take(t, l, &api.CharterPart{Entries: z.Entries}, "", 0)
	take(t, l, z.Part(0), "", 2)
	take(t, l, first, warden.CodeConflict, 2)

	z.Sign(func(d *guard.Draft) { d.RemoveOrder(order) })
	z.Order(order.Spec)
	take(t, l, z.Part(2), "", 4)

	other := guardtest.New(t, "pci")
	l.Repin(other.Charter.Pin())
	take(t, l, z.Part(0), "", 0)
	l.Repin(z.Charter.PinAt(1)) // An old pin does not take the node back.
	take(t, l, nil, "", 4)
	l.Repin(other.Charter.Pin())
	take(t, l, other.Part(0), "", 1)
	if err := l.Trouble(); warden.CodeOf(err) != warden.CodeWrongKey {
		t.Errorf("Trouble without the charter's zone key = %v", err)
	}
}

func TestDamageDoesNotTakeTheNodeBack(t *testing.T) {
	z := guardtest.New(t, "pci")
	l := Open(filepath.Join(t.TempDir(), "guard"), z.Charter.Pin(), z.Keys)
	take(t, l, z.Part(0), "", 1)
	z.Order(z.Spec("web", "true"))
	take(t, l, z.Part(1), "", 2)
	if err := os.Truncate(l.segmentPath(2), 32); err != nil {
		t.Fatal(err)
	}
	l = Open(l.dir, l.pin, z.Keys)
	take(t, l, &api.CharterPart{Entries: z.Entries[:1]}, warden.CodeCorrupt, 0)
	l.Repin(z.Charter.Pin())
	take(t, l, z.Part(0), "", 2)
}

func TestAnUnknownLineStopsNewTasks(t *testing.T) {
	z := guardtest.New(t, "pci")
	l := Open(filepath.Join(t.TempDir(), "guard"), z.Charter.Pin(), z.Keys)
	take(t, l, z.Part(0), "", 1)
	take(t, l, z.Part(0), warden.CodeConflict, 1)
	if err := l.Trouble(); err != nil {
		t.Errorf("Trouble after a repeated entry = %v, want nil", err)
	}
	take(t, l, &api.CharterPart{Entries: []*api.SignedEntry{unknownLine(t, z)}}, warden.CodeUnsupported, 1)
	if err := l.Trouble(); warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("Trouble = %v, want the unknown line", err)
	}
}

// unknownLine returns the zone's next entry, which has a field that this build does not know.
func unknownLine(t *testing.T, z *guardtest.Zone) *api.SignedEntry {
	p, _ := z.Charter.Draft().Propose(time.Now())
	p.Entry.Body = append(p.Entry.Body, 0xf8, 0x7f, 1)
	if err := guard.Sign(p.Entry, z.Signer); err != nil {
		t.Fatal(err)
	}
	return p.Entry
}

// Anybody can sign a chain without the node's pin, so such a chain does not show that the node's
// build is too old.
func TestAnUnknownLineOfAnotherChainMeansNothing(t *testing.T) {
	z, other := guardtest.New(t, "pci"), guardtest.New(t, "pci")
	l := Open(filepath.Join(t.TempDir(), "guard"), z.Charter.Pin(), z.Keys)
	take(t, l, &api.CharterPart{Entries: append(other.Entries, unknownLine(t, other))}, warden.CodeUnsupported, 0)
	if err := l.Trouble(); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("Trouble = %v, want the missing charter", err)
	}
}

func TestOnlyANewEntryChangesTheLedger(t *testing.T) {
	z := guardtest.New(t, "pci")
	l := Open(filepath.Join(t.TempDir(), "guard"), z.Charter.Pin(), z.Keys)
	var pins []guard.Hash
	defer l.Watch(func() { pins = append(pins, guard.HashOf(l.Report().Pin)) })()
	take(t, l, z.Part(0), "", 1)
	take(t, l, z.Part(1), "", 1)
	if want := []guard.Hash{{}, z.Charter.Pin()}; !slices.Equal(pins, want) {
		t.Errorf("the watcher saw the reported pins %v, want %v", pins, want)
	}
}

// A task has a record only if its own file is whole.
func TestBound(t *testing.T) {
	z := guardtest.New(t, "pci")
	l := Open(filepath.Join(t.TempDir(), "guard"), z.Charter.Pin(), z.Keys)
	path := func(id string) string { return filepath.Join(l.dir, tasksDir, id) }
	values := guard.Sum([]byte("values"))
	for _, id := range []string{"whole", "gone", "short", "cut", "other"} {
		if err := l.Bind(Binding{&api.Task{Id: id, ServiceName: "web"}, values}); err != nil {
			t.Fatal(err)
		}
	}
	cut, _ := os.ReadFile(path("cut"))
	if err := errors.Join(os.Truncate(path("short"), 8), os.Truncate(path("cut"), int64(len(cut)-1)),
		os.Rename(path("other"), path("renamed")), os.Mkdir(path("unreadable"), 0o700)); err != nil {
		t.Fatal(err)
	}
	got := l.Bound(func(id string) bool { return id != "gone" })
	if len(got) != 1 || got["whole"].GetServiceName() != "web" || got["whole"].Values != values {
		t.Errorf("Bound = %v, want only the whole record", got)
	}
	if _, err := os.Stat(path("gone")); err == nil {
		t.Error("Bound has kept the record of a task that does not exist")
	}
}

func TestSegmentsAreMerged(t *testing.T) {
	z := guardtest.New(t, "pci")
	l := Open(filepath.Join(t.TempDir(), "guard"), z.Charter.Pin(), z.Keys)
	add := func() {
		z.Order(z.Spec(fmt.Sprint("web", len(z.Entries)), "true"))
		take(t, l, z.Part(l.Charter().Length()), "", z.Charter.Length())
	}
	add()
	add()
	merged, _ := os.ReadFile(l.segmentPath(3))
	l.segments = segmentsMax
	add()
	if files, _ := os.ReadDir(filepath.Join(l.dir, chainDir)); len(files) != 1 {
		t.Errorf("the merge left %d files, want 1", len(files))
	}
	if err := os.WriteFile(l.segmentPath(3), merged, 0o600); err != nil { // as after a crash
		t.Fatal(err)
	}
	add()
}

// BenchmarkChain measures how long a node takes to check a chain of 10,000 entries, when it
// receives and stores the chain and when its daemon starts. Each entry has one Ed25519 signature,
// and replaces the order of one of 100 services.
//
// The goal is 2 s.
func BenchmarkChain(b *testing.B) {
	z := guardtest.New(b, "pci")
	for i := 1; i < 10_000; i++ {
		spec := z.Spec(fmt.Sprint("web", i%100), "sleep", fmt.Sprint(i))
		z.Sign(func(d *guard.Draft) {
			for _, old := range z.Charter.Orders(spec.Name) {
				d.RemoveOrder(old)
			}
			if _, err := d.AddOrder(spec); err != nil {
				b.Fatal(err)
			}
		})
	}
	part := z.Part(0)
	receive := func(b *testing.B) string {
		l := Open(filepath.Join(b.TempDir(), "guard"), z.Charter.Pin(), z.Keys)
		if _, err := l.Receiver().Take(part); err != nil || l.Trouble() != nil {
			b.Fatal(err, l.Trouble())
		}
		return l.dir
	}
	b.Run("receive", func(b *testing.B) {
		for b.Loop() {
			receive(b)
		}
	})
	b.Run("reopen", func(b *testing.B) {
		dir := receive(b)
		for b.Loop() {
			if err := Open(dir, z.Charter.Pin(), z.Keys).Trouble(); err != nil {
				b.Fatal(err)
			}
		}
	})
}
