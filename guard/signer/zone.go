package signer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/internal/durable"
)

// Zone is the part of a folder that belongs to one zone.
type Zone struct {
	dir     string
	entries []*api.SignedEntry
	charter *guard.Charter
}

// OpenZone reads and verifies one zone of the folder dir. If the folder lacks the zone, the charter
// has no entry. The cost is linear in the length of the chain. Errors: CodeInvalid for a bad name,
// CodeCorrupt, CodeUnsupported, CodePermissions.
func OpenZone(dir, name string) (*Zone, error) {
	if err := warden.CheckName("zone", name); err != nil {
		return nil, err
	}
	z := &Zone{dir: filepath.Join(dir, name), charter: guard.New(name)}
	files, err := os.ReadDir(z.chainDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, durable.InputError("reading the guard folder", err)
	}
	var newest uint64
	for _, file := range files {
		if number, err := strconv.ParseUint(file.Name(), 10, 64); err == nil {
			newest = max(newest, number)
		}
	}
	for number := uint64(1); number <= newest; number++ {
		entry, err := readEntry(z.entryPath(number))
		if err == nil {
			err = z.charter.Append(entry)
		}
		if err != nil {
			return nil, damaged(z.entryPath(number), err)
		}
		z.entries = append(z.entries, entry)
	}
	return z, z.loadSpecs(z.charter)
}

// Name returns the name of the zone.
func (z *Zone) Name() string { return z.charter.Zone() }

// Charter returns the charter at the folder's newest entry. The result never changes. An order has
// no Spec if neither the folder nor a manager has supplied the spec.
func (z *Zone) Charter() *guard.Charter { return z.charter }

// Value returns the ciphertext or content with this hash. Errors: CodeNotFound, CodeCorrupt.
func (z *Zone) Value(h guard.Hash) ([]byte, error) { return z.readBlob(valuesDir, h) }

func (z *Zone) path(names ...string) string { return filepath.Join(z.dir, filepath.Join(names...)) }

// chainDir returns the folder of the entries. Between the two renames of replaceChain, the old
// chain still counts.
func (z *Zone) chainDir() string {
	if !exists(z.path(entriesDir)) && exists(z.path(oldEntriesDir)) && exists(z.path(newEntriesDir)) {
		return z.path(oldEntriesDir)
	}
	return z.path(entriesDir)
}

func entryName(number uint64) string { return fmt.Sprintf("%08d", number) }

func (z *Zone) entryPath(number uint64) string { return filepath.Join(z.chainDir(), entryName(number)) }

func readEntry(path string) (*api.SignedEntry, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	p, err := ParseProposal(data)
	return p.GetEntry(), err
}

// blockOf names the kind of block in each subfolder whose files are named by their hash.
var blockOf = map[string]string{specsDir: specBlock, valuesDir: valueBlock}

func (z *Zone) readBlob(sub string, h guard.Hash) ([]byte, error) {
	path := z.path(sub, h.String())
	data, err := readFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the guard folder lacks %s", path),
			"update the folder from version control, or run `wardenctl zone pull "+z.Name()+"`")
	}
	if err != nil {
		return nil, damaged(path, err)
	}
	blocks, err := unarmour(data, blockOf[sub])
	if err != nil {
		return nil, damaged(path, err)
	}
	blob := blocks[blockOf[sub]][0]
	if guard.Sum(blob) != h {
		return nil, damaged(path, errors.New("the content does not have the hash that names the file"))
	}
	return blob, nil
}

// loadSpecs gives the orders of an unshared charter the specs that the folder has.
func (z *Zone) loadSpecs(c *guard.Charter) error {
	for _, o := range withoutSpec(c) {
		spec, err := z.readBlob(specsDir, o.Hash)
		if err == nil {
			err = c.AddSpec(spec)
		}
		if err != nil && warden.CodeOf(err) != warden.CodeNotFound {
			return err
		}
	}
	return nil
}

func withoutSpec(c *guard.Charter) []*guard.Order {
	return slices.DeleteFunc(c.AllOrders(), func(o *guard.Order) bool { return o.Encoded != nil })
}

// Missing returns the listed orders and versions whose bytes the folder lacks.
func (z *Zone) Missing() (orders []*guard.Order, values []*api.ValueLine) {
	for _, v := range z.charter.Values() {
		if !exists(z.path(valuesDir, guard.HashOf(v.Hash).String())) {
			values = append(values, v)
		}
	}
	return withoutSpec(z.charter), values
}

// Outdates reports whether the proposal is for this zone, and the chain has reached its number.
func (z *Zone) Outdates(p *api.Proposal) bool {
	e := &api.CharterEntry{}
	return proto.Unmarshal(p.GetEntry().GetBody(), e) == nil && e.Zone == z.Name() && e.Number <= z.charter.Length()
}
