// Package signer is the side of a guarded zone that runs on a signer's own machine. It keeps the
// charters in a [Folder], finds SSH keys, shows a change, and exchanges entries with managers.
// Package guard decides what is valid.
//
// The folder is the signer's trust anchor: whoever can write it can name another zone key.
// wardenctl stores a signed entry in the folder, uploads it, and then makes the ordinary calls.
//
// Invariants:
//   - The folder holds no zone key and no plaintext of a secret.
//   - From a manager, the folder takes only entries that continue its chain or lead to a given pin.
//   - Only stored entries are pushed, and a stored entry is replaced only on request. With two
//     signed entries of one number, a manager could lead nodes onto different branches.
package signer

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"warden"
	"warden/internal/durable"
)

// Folder holds the charters of guarded zones as text files, which suit version control. Several
// processes may use one folder, but a Folder and its zones are not safe for concurrent use.
//
//	ZONE/entries/NUMBER   an entry and its signatures; two branches collide at this name
//	ZONE/specs/HASH       the spec of an order
//	ZONE/values/HASH      the ciphertext of a secret, or the content of a config
//	ZONE/discarded/       the entries that a signer has given up
//	ZONE/.lock            held during each change
type Folder struct {
	dir   string
	zones map[string]*Zone
}

const (
	entriesDir   = "entries"
	specsDir     = "specs"
	valuesDir    = "values"
	discardedDir = "discarded"

	// These exist only while a chain is replaced. The zone's .gitignore covers them.
	oldEntriesDir = ".entries.tmp-old"
	newEntriesDir = ".entries.tmp-new"
)

// Open reads and verifies all charters in dir. A folder without any charter is an error, because a
// mistyped path or an empty checkout must not mean that no zone is guarded. Errors: CodeNotFound,
// CodeCorrupt, CodeUnsupported, CodePermissions.
func Open(dir string) (*Folder, error) {
	children, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, durable.InputError("reading the guard folder", err)
	}
	f := &Folder{dir: dir, zones: map[string]*Zone{}}
	for _, child := range children {
		name := child.Name()
		if warden.CheckName("zone", name) != nil {
			continue
		}
		// Skip files. If Stat fails, the child may still be a zone, so it is not skipped.
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && !info.IsDir() {
			continue
		}
		switch z, err := OpenZone(dir, name); {
		case err != nil:
			return nil, err
		case len(z.entries) > 0:
			f.zones[name] = z
		case z.hadEntries():
			return nil, damaged(z.entryPath(1), errors.New("the file is missing"))
		}
	}
	if len(f.zones) > 0 {
		return f, nil
	}
	why := "holds no charter"
	if err != nil {
		why = "does not exist"
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the guard folder %s %s", dir, why),
		"name the folder that the signers share with --guard-dir, or fill a new one with `wardenctl zone pull ZONE --pin PIN`")
}

// hadEntries reports whether the zone has a subfolder that exists only once an entry was stored.
func (z *Zone) hadEntries() bool {
	return slices.ContainsFunc([]string{entriesDir, specsDir, valuesDir, discardedDir}, func(sub string) bool { return exists(z.path(sub)) })
}

// Dir returns the path of the folder.
func (f *Folder) Dir() string { return f.dir }

// Zones returns the guarded zones, sorted by name. A nil Folder has none.
func (f *Folder) Zones() (zones []*Zone) {
	if f == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(f.zones)) {
		zones = append(zones, f.zones[name])
	}
	return zones
}

// Zone returns the guarded zone with this name, or nil. The Folder may be nil.
func (f *Folder) Zone(name string) *Zone {
	if f == nil {
		return nil
	}
	return f.zones[name]
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func damaged(path string, err error) error {
	if code := warden.CodeOf(err); code == warden.CodeUnsupported || code == warden.CodePermissions {
		return warden.Wrap("reading "+path, err)
	}
	return warden.Hint(warden.Recode(warden.CodeCorrupt, "reading "+path, err), "restore the guard folder from version control, or from another signer's copy")
}

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}
