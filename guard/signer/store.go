package signer

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/internal/durable"
	"warden/internal/filelock"
)

// Store adds a complete entry to the folder. Errors: those of guard.Charter.Review and Append, and
// CodeConflict if another command has stored a different entry with this number.
func (z *Zone) Store(ctx context.Context, p *api.Proposal) error {
	return z.storeAfter(ctx, z.charter, p)
}

// Restart is like Store for a first entry. It moves the zone's chain to the discarded entries.
func (z *Zone) Restart(ctx context.Context, p *api.Proposal) error {
	return z.storeAfter(ctx, guard.New(z.Name()), p)
}

func (z *Zone) storeAfter(ctx context.Context, base *guard.Charter, p *api.Proposal) error {
	r, err := base.Review(p)
	if err != nil {
		return err
	}
	if !r.Tally.Complete() {
		return warden.Errorf(warden.CodeUnauthentic, "", "%s must sign the entry", r.Tally.Lacks())
	}
	change := write{charter: r.After, entries: []*api.SignedEntry{p.Entry}, specs: p.Specs}
	for _, line := range r.Entry.Add.GetValues() {
		value := r.Values[guard.HashOf(line.Hash)]
		if !line.Config && guard.SealedTo(value) == "" {
			return invalid("%s is not sealed", ValueName(line))
		}
		change.values = append(change.values, value)
	}
	return z.commit(ctx, change)
}

// write is one verified change of a zone's files.
type write struct {
	charter       *guard.Charter     // the result, which nobody else has yet
	entries       []*api.SignedEntry // the newest entries of that charter
	specs, values [][]byte
}

// commit writes specs and values before the entries that list them, so that readers need no lock.
func (z *Zone) commit(ctx context.Context, w write) error {
	unlock, err := z.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if dir := z.chainDir(); dir != z.path(entriesDir) {
		if err := rename(dir, z.path(entriesDir)); err != nil {
			return err
		}
	}
	kept := w.charter.Length() - uint64(len(w.entries))
	chain := slices.Concat(z.entries[:kept], w.entries)
	if !z.undisturbed(chain, kept) {
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "another command has changed the charter of zone %s in the meantime", z.Name()), "repeat the command")
	}
	for sub, blobs := range map[string][][]byte{specsDir: w.specs, valuesDir: w.values} {
		for _, blob := range blobs {
			if err := writeFile(z.path(sub, guard.Sum(blob).String()), armour(blockOf[sub], blob)); err != nil {
				return err
			}
		}
	}
	discardsEntries := kept < z.charter.Length()
	fillsEmptyFolder := len(chain) > 1 && !exists(z.entryPath(1))
	if discardsEntries || fillsEmptyFolder {
		err = z.replaceChain(chain, kept)
	} else {
		err = writeEntries(z.path(entriesDir), kept, w.entries)
	}
	if err != nil {
		return err
	}
	z.entries, z.charter = chain, w.charter
	return z.loadSpecs(z.charter)
}

// undisturbed reports whether the files still have the chain that z has read. Another command may
// have added entries, if they agree with the new chain.
func (z *Zone) undisturbed(chain []*api.SignedEntry, kept uint64) bool {
	holds := func(number uint64, want *api.SignedEntry) bool {
		stored, err := readEntry(z.entryPath(number))
		return err == nil && bytes.Equal(stored.Body, want.Body)
	}
	known := z.charter.Length()
	if known > 0 && !holds(known, z.entries[known-1]) {
		return false
	}
	if kept < known {
		return !exists(z.entryPath(known + 1))
	}
	for number := known + 1; number <= uint64(len(chain)); number++ {
		if exists(z.entryPath(number)) && !holds(number, chain[number-1]) {
			return false
		}
	}
	return true
}

// replaceChain stores a whole chain. The parameter kept is the number of old entries that stay. The
// later entries move to discardedDir. A crash leaves the old chain or the new one, but never only
// the first entries of either. Those entries would be valid, and could name a stolen key.
func (z *Zone) replaceChain(chain []*api.SignedEntry, kept uint64) error {
	for number := kept + 1; number <= z.charter.Length(); number++ {
		name := entryName(number) + "-" + z.charter.PinAt(number).Short()
		if err := writeFile(z.path(discardedDir, name), FormatProposal(&api.Proposal{Entry: z.entries[number-1]})); err != nil {
			return err
		}
	}
	entries, old, next := z.path(entriesDir), z.path(oldEntriesDir), z.path(newEntriesDir)
	if err := cmp.Or(durable.RemoveAll(old), durable.RemoveAll(next)); err != nil {
		return err
	}
	if err := writeEntries(next, 0, chain); err != nil {
		return err
	}
	if exists(entries) {
		if err := rename(entries, old); err != nil {
			return err
		}
	}
	if err := rename(next, entries); err != nil {
		return err
	}
	return durable.RemoveAll(old)
}

// writeEntries writes the entries that follow number after, oldest first.
func writeEntries(dir string, after uint64, entries []*api.SignedEntry) error {
	for i, entry := range entries {
		if err := writeFile(filepath.Join(dir, entryName(after+uint64(i)+1)), FormatProposal(&api.Proposal{Entry: entry})); err != nil {
			return err
		}
	}
	return nil
}

func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return durable.InputError("writing to the guard folder", err)
	}
	return durable.SyncDir(filepath.Dir(to))
}

func (z *Zone) lock(ctx context.Context) (unlock func(), err error) {
	if err := makeDir(z.dir); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(z.path(".lock"), os.O_RDWR|os.O_CREATE, 0o666)
	if err != nil {
		return nil, durable.InputError("locking the guard folder", err)
	}
	unlock, err = filelock.Take(ctx, file, true)
	if err != nil {
		return nil, err
	}
	if exists(z.path(".gitignore")) {
		return unlock, nil
	}
	if err := writeFile(z.path(".gitignore"), []byte(".lock\n.*.tmp-*\n")); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

func writeFile(path string, data []byte) error {
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	return durable.WriteFile(path, data, 0o644)
}

// makeDir creates a folder when it is first needed, since git keeps no empty folder.
func makeDir(dir string) error {
	if exists(dir) {
		return nil
	}
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return durable.InputError("writing to the guard folder", err)
	}
	return durable.SyncDir(filepath.Dir(dir))
}
