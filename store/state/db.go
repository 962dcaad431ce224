package state

import (
	"encoding/binary"
	"iter"
	"slices"
	"strings"

	"github.com/google/btree"

	"warden/api"
	"warden/internal/state/quota"
)

// db is one version of all tables, with a copy-on-write B-tree for each index. A version that edit
// has returned belongs to one goroutine until commit is called. Every other version is immutable
// and safe for concurrent use. A change is aborted by dropping its version.
type db struct {
	trees [treesMax]*btree.BTreeG[entry]
	own   [treesMax]bool // the trees that this version may change in place

	use       quota.Ledger // what the records in the trees cost their zones
	unmetered bool         // use is not kept; only BenchmarkQuotas sets this, for its comparison
}

// treesMax limits the indexes of all tables together.
const treesMax = 68

// degree gives the nodes of a tree 9 to 19 entries. Each change copies a path of nodes, so larger
// nodes make writes slower. With this degree, append grows a split node to exactly its full size.
// With most others it allocates twice as much.
const degree = 10

// row is a record with its ID. The entries of all indexes share it.
type row struct {
	id     string
	record any
}

// entry is a record under one key of an index. An entry without a row stands for the position
// before all records with its key.
type entry struct {
	head uint64 // the first bytes of key, which decide most comparisons without a cache miss
	key  string
	row  *row
}

func entryAt(key string, r *row) entry {
	var head [8]byte
	copy(head[:], key)
	return entry{binary.BigEndian.Uint64(head[:]), key, r}
}

// keyLess is the order of a unique index.
func keyLess(a, b entry) bool {
	if a.head != b.head {
		return a.head < b.head
	}
	return a.key < b.key
}

// keyAndIDLess is the order of an index in which records may share a key.
func keyAndIDLess(a, b entry) bool {
	if a.head != b.head {
		return a.head < b.head
	}
	if c := strings.Compare(a.key, b.key); c != 0 {
		return c < 0
	}
	return b.row != nil && (a.row == nil || a.row.id < b.row.id)
}

// newDB returns empty tables.
func newDB() *db {
	d := &db{}
	for _, indexes := range schema {
		for _, i := range indexes {
			less := keyAndIDLess
			if i.unique {
				less = keyLess
			}
			d.trees[i.tree] = btree.NewG(degree, less)
		}
	}
	return d
}

// edit returns a copy of a committed version, which the caller may change.
func (d *db) edit() *db { return &db{trees: d.trees, use: d.use, unmetered: d.unmetered} }

// commit ends the changes of d, and returns d.
func (d *db) commit() *db {
	clear(d.own[:])
	return d
}

// writable returns the tree of the index, for changes that no other version sees.
func (d *db) writable(i *index) *btree.BTreeG[entry] {
	if !d.own[i.tree] {
		// Clone writes to its receiver, which other goroutines may be cloning too.
		shared := *d.trees[i.tree]
		d.trees[i.tree], d.own[i.tree] = shared.Clone(), true
	}
	return d.trees[i.tree]
}

// put adds a record, or replaces the record with the same ID.
func (d *db) put(kind api.Kind, record any) {
	ids := schema[kind][0]
	next := &row{ids.key(record), record}
	old, _ := d.writable(ids).ReplaceOrInsert(entryAt(next.id, next))
	d.reindex(kind, old.row, next)
	d.book(old.row, next)
}

// delete removes the record with the ID, if there is one.
func (d *db) delete(kind api.Kind, id string) {
	old, _ := d.writable(schema[kind][0]).Delete(entryAt(id, nil))
	d.reindex(kind, old.row, nil)
	d.book(old.row, nil)
}

// reindex replaces old with next in all indexes but that of the IDs. Either row may be nil.
func (d *db) reindex(kind api.Kind, old, next *row) {
	var last string // Equal keys of neighbouring indexes share their memory.
	for _, i := range schema[kind][1:] {
		var room [2][1]string
		had, has := i.appendKeys(room[0][:0], old), i.appendKeys(room[1][:0], next)
		if !slices.Equal(had, has) {
			for _, key := range had {
				d.writable(i).Delete(entryAt(key, old))
			}
		}
		for _, key := range has {
			if key != last {
				last = key
			}
			d.writable(i).ReplaceOrInsert(entryAt(last, next))
		}
	}
}

// query selects the records of an index from one position on, up to but excluding another key.
type query struct {
	index *index // nil selects nothing
	from  entry
	to    string // empty for the end of the index
}

// matching selects the records that have the key.
func matching(kind api.Kind, name, key string) query {
	i := indexOf(kind, name)
	if i != nil && i.slotted {
		return prefixed(kind, name, key+"\x00")
	}
	return query{i, entryAt(key, nil), key + "\x00"}
}

// prefixed selects the records whose keys start with prefix.
func prefixed(kind api.Kind, name, prefix string) query {
	to := []byte(prefix)
	for len(to) > 0 && to[len(to)-1] == 0xff {
		to = to[:len(to)-1]
	}
	if len(to) > 0 {
		to[len(to)-1]++
	}
	return query{indexOf(kind, name), entryAt(prefix, nil), string(to)}
}

// onwards selects the records from the key on.
func onwards(kind api.Kind, name, key string) query {
	return query{index: indexOf(kind, name), from: entryAt(key, nil)}
}

// scan yields the selected records as they were when the loop began. The loop may change d.
func (d *db) scan(q query) iter.Seq[any] {
	return func(yield func(any) bool) {
		if q.index == nil {
			return
		}
		tree := d.trees[q.index.tree]
		// Give the tree up for the time of the loop, so that a change in the loop goes to a copy.
		if own := &d.own[q.index.tree]; *own {
			*own = false
			defer func() { *own = true }()
		}
		visit := func(e entry) bool { return yield(e.row.record) }
		if q.to == "" {
			tree.AscendGreaterOrEqual(q.from, visit)
		} else {
			tree.AscendRange(q.from, entryAt(q.to, nil), visit)
		}
	}
}

// lookup returns the record with the key in a unique index, or nil.
func (d *db) lookup(i *index, key string) any {
	if e, found := d.trees[i.tree].Get(entryAt(key, nil)); found {
		return e.row.record
	}
	return nil
}

// least returns the first record of an index, or nil.
func (d *db) least(i *index) any {
	if e, found := d.trees[i.tree].Min(); found {
		return e.row.record
	}
	return nil
}

// atOrBefore returns the record with the highest ID that is not above id, or nil.
func (d *db) atOrBefore(kind api.Kind, id string) (record any) {
	d.trees[schema[kind][0].tree].DescendLessOrEqual(entryAt(id, nil), func(e entry) bool {
		record = e.row.record
		return false
	})
	return record
}

// cluster returns the cluster's record, or nil.
func (d *db) cluster() *api.Cluster {
	c, _ := d.least(schema[api.Kind_KIND_CLUSTER][0]).(*api.Cluster)
	return c
}
