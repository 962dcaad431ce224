package signer

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/internal/durable"
	"warden/test/guardtest"
	"warden/test/testcluster"
)

func TestAFolderInGit(t *testing.T) {
	testcluster.Need(t, "git")
	g := guardtest.New(t, "pci")
	content := g.Value(&api.ValueLine{Config: true, Name: "site"}, "a\nb\r\n")
	dir, z := folderOf(t, g, content)
	git := func(in string, args ...string) error {
		cmd := exec.Command("git", append([]string{"-C", in, "-c", "core.autocrlf=true", "-c", "user.name=a", "-c", "user.email=a@example.org", "-c", "maintenance.auto=false"}, args...)...)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
		return cmd.Run()
	}
	commit := func(in string) error { return errors.Join(git(in, "add", "-A"), git(in, "commit", "-m", "x")) }
	clone := t.TempDir()
	wantCode(t, "cloning", errors.Join(git(dir, "init"), commit(dir), git(dir, "clone", ".", clone)), "")
	other := must(Open(clone)).Zone("pci")
	if !bytes.Contains(must(os.ReadFile(other.entryPath(1))), []byte("\r\n")) || exists(other.path(".lock")) {
		t.Error("the clone has no CRLF, or has the lock")
	}
	if got := must(other.Value(guard.Sum(content))); !bytes.Equal(got, content) {
		t.Errorf("Value = %q, want %q", got, content)
	}
	wantCode(t, "Store", other.Store(t.Context(), branch(g).Sign(func(d *guard.Draft) { must(d.AddOrder(g.Spec("web", "true"))) })), "")
	wantCode(t, "Store", z.Store(t.Context(), g.Sign(network("a"))), "")
	wantCode(t, "committing", errors.Join(commit(dir), commit(clone)), "")
	if git(clone, "pull", "--no-rebase") == nil {
		t.Fatal("git merges two entries with one number")
	}
	_, err := Open(clone)
	wantCode(t, "Open", err, warden.CodeCorrupt)
	wantText(t, err.Error(), "merge conflict")
}

func TestADamagedFolderNeverMeansUnguarded(t *testing.T) {
	g := guardtest.New(t, "pci")
	o := g.Order(g.Spec("web", "true"))
	for name, c := range map[string]struct {
		damage func(*Zone) error
		want   warden.Code
	}{
		"no folder":    {func(z *Zone) error { return os.RemoveAll(filepath.Dir(z.dir)) }, warden.CodeNotFound},
		"no zone":      {func(z *Zone) error { return os.RemoveAll(z.dir) }, warden.CodeNotFound},
		"no entries":   {func(z *Zone) error { return os.RemoveAll(z.path(entriesDir)) }, warden.CodeCorrupt},
		"a gap":        {func(z *Zone) error { return os.Remove(z.entryPath(1)) }, warden.CodeCorrupt},
		"a cut entry":  {func(z *Zone) error { return os.Truncate(z.entryPath(2), 50) }, warden.CodeCorrupt},
		"no signature": {func(z *Zone) error { return writeFile(z.entryPath(2), armour(entryBlock, g.Entries[1].Body)) }, warden.CodeCorrupt},
		"another spec": {func(z *Zone) error {
			return writeFile(z.path(specsDir, o.Hash.String()), armour(specBlock, []byte("x")))
		}, warden.CodeCorrupt},
		"a file beside the zones": {func(z *Zone) error { return writeFile(filepath.Join(z.dir, "..", "notes"), nil) }, ""},
		"a stray file":            {func(z *Zone) error { return writeFile(z.path(entriesDir, ".DS_Store"), nil) }, ""},
	} {
		dir, z := folderOf(t, g)
		wantCode(t, name, c.damage(z), "")
		_, err := Open(dir)
		wantCode(t, "Open("+name+")", err, c.want)
	}
}

func TestEachPartOfAZoneShowsThatItsEntriesAreLost(t *testing.T) {
	for part, want := range map[string]warden.Code{entriesDir: warden.CodeCorrupt, specsDir: warden.CodeCorrupt,
		valuesDir: warden.CodeCorrupt, discardedDir: warden.CodeCorrupt, "notes": warden.CodeNotFound} {
		dir := t.TempDir()
		wantCode(t, "MkdirAll", os.MkdirAll(filepath.Join(dir, "pci", part), 0o700), "")
		_, err := Open(dir)
		wantCode(t, "Open(a zone with only "+part+")", err, want)
	}
}

func TestOnlyOneOfConcurrentEntriesIsStored(t *testing.T) {
	g := guardtest.New(t, "pci")
	dir, _ := folderOf(t, g)
	start, results := make(chan struct{}), make(chan error)
	for i := range 8 {
		z, p := must(OpenZone(dir, "pci")), branch(g).Sign(network(fmt.Sprint("n", i)))
		go func() { <-start; results <- z.Store(t.Context(), p) }()
	}
	close(start)
	codes := map[warden.Code]int{}
	for range 8 {
		codes[warden.CodeOf(<-results)]++
	}
	if codes[""] != 1 || codes[warden.CodeConflict] != 7 {
		t.Errorf("8 concurrent calls of Store = %v, want 1 success and 7 conflicts", codes)
	}
}

func TestStoreRefusesUnsignedEntriesAndPlaintext(t *testing.T) {
	g := guardtest.New(t, "pci")
	dir, z := folderOf(t, g)
	p := branch(g).Sign(network("a"))
	p.Entry.Signatures = nil
	wantCode(t, "Store(no signature)", z.Store(t.Context(), p), warden.CodeUnauthentic)
	plain := []byte("s3cret")
	p = g.Sign(func(d *guard.Draft) {
		d.AddStored(&api.ValueLine{Name: "a", Version: 1, Hash: guard.Sum(plain).Bytes()}, plain)
	})
	wantCode(t, "Store(a plaintext)", z.Store(t.Context(), p), warden.CodeInvalid)
	z = must(OpenZone(dir, "pci"))
	if n := z.Charter().Length(); n != 1 {
		t.Errorf("after the refusals, the folder has %d entries, want only the first", n)
	}
	_, err := z.Value(guard.Sum(plain))
	wantCode(t, "Value(the refused plaintext)", err, warden.CodeNotFound)
}

func TestACrashLeavesAWholeCharter(t *testing.T) {
	g := guardtest.New(t, "pci")
	p := branch(g).Sign(func(d *guard.Draft) { must(d.AddOrder(g.Spec("web", "true"))) })
	for cut, err := 1, os.ErrClosed; err != nil; cut++ {
		dir, z := folderOf(t, g)
		err = crashAt(t, cut, func() error { return z.Store(t.Context(), p) })
		if orders, _ := must(Open(dir)).Zone("pci").Missing(); len(orders) > 0 {
			t.Fatalf("Store with a crash at step %d = %v, and %d specs are missing", cut, err, len(orders))
		}
	}
}

// crashAt runs change with a failure at the given step of its writes.
func crashAt(t *testing.T, step int, change func() error) error {
	t.Helper()
	first := step == 1
	defer durable.SetFault(func(string) error {
		if step--; step == 0 {
			return os.ErrClosed
		}
		return nil
	})()
	err := change()
	if first && err == nil {
		t.Fatal("a failure at the first step has no effect, so no crash is tested")
	}
	if step > 0 {
		wantCode(t, "a change without a crash", err, "")
	}
	return err
}

func TestACrashLeavesTheOldChainOrTheNewOne(t *testing.T) {
	g, fresh := guardtest.New(t, "pci"), guardtest.New(t, "pci")
	g.Sign(network("a"))
	g.Sign(network("b"))
	for name, c := range map[string]struct {
		old, next guard.Hash
		change    func(*Zone) error
	}{
		"PullPinned": {guard.Hash{}, g.Charter.Pin(), func(z *Zone) error { return z.PullPinned(t.Context(), &manager{zone: g}, g.Charter.Pin()) }},
		"Restart":    {g.Charter.Pin(), fresh.Charter.Pin(), func(z *Zone) error { return z.Restart(t.Context(), &api.Proposal{Entry: fresh.Entries[0]}) }},
	} {
		for cut, err := 1, os.ErrClosed; err != nil; cut++ {
			dir := t.TempDir()
			if c.old == g.Charter.Pin() {
				dir, _ = folderOf(t, g)
			}
			err = crashAt(t, cut, func() error { return c.change(must(OpenZone(dir, "pci"))) })
			z := must(OpenZone(dir, "pci"))
			if z.Charter().Pin() == c.old {
				wantCode(t, "a repeated "+name, c.change(z), "")
			}
			if got := must(OpenZone(dir, "pci")).Charter(); got.Pin() != c.next {
				t.Errorf("%s with a crash at step %d leaves %d entries, want a whole chain", name, cut, got.Length())
			}
		}
	}
}

func TestTheOldChainCountsUntilTheNewOneIsInPlace(t *testing.T) {
	g := guardtest.New(t, "pci")
	dir, z := folderOf(t, g)
	wantCode(t, "moving the entries", errors.Join(makeDir(z.path(newEntriesDir)), os.Rename(z.path(entriesDir), z.path(oldEntriesDir))), "")
	wantCode(t, "Store", must(Open(dir)).Zone("pci").Store(t.Context(), g.Sign(network("a"))), "")
	if files := must(os.ReadDir(z.path(entriesDir))); len(files) != 2 {
		t.Errorf("the folder has the entries %v, want 2", files)
	}
}
