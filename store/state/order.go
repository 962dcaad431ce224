package state

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/hashicorp/go-memdb"

	"warden/api"
)

// The iterators in this file yield records one at a time in the order of an index, so that a reader
// needs no memory for a long list.

// ByName yields the records of a kind ordered by name, and by ID among equal names. It supports
// nodes (by host name), zones, services, secrets, configs, networks and volumes. It starts behind
// the record after, or at the first record if after is nil.
func (v *View) ByName(kind api.Kind, after Record) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		var from position
		if after != nil {
			from = behind(v.db.DBSchema().Tables[table(kind)], byName, after)
		}
		it, err := v.txn().LowerBound(table(kind), byName, from)
		if err != nil { // the kind has no names
			return
		}
		for raw := it.Next(); raw != nil; raw = it.Next() {
			if !yield(raw.(Record)) {
				return
			}
		}
	}
}

// position is a raw key of an index. The indexers pass an argument of this type through unchanged.
type position []byte

// behind returns the position that immediately follows the record in the index.
func behind(t *memdb.TableSchema, index string, r Record) position {
	s := t.Indexes[index]
	// the indexers of this package never fail
	_, at, _ := s.Indexer.(memdb.SingleIndexer).FromObject(r)
	if !s.Unique {
		at = append(at, key(r.GetId())...)
	}
	return append(at, 0)
}

// BySlot yields the tasks of a service ordered by slot and then by ID, starting at the given slot.
// It also works after the service was removed.
func (v *View) BySlot(serviceID string, slot uint64) iter.Seq[*api.Task] {
	// A prefix scan ends with the service's last task, so it need not compare the service ID of
	// each task. With 100,000 tasks that comparison takes most of the time.
	if slot == 0 {
		return each[*api.Task](v.txn(), api.Kind_KIND_TASK, byService, serviceID)
	}
	return func(yield func(*api.Task) bool) {
		// A lens would search the tasks of all following services for one that is visible.
		db := v.db.Txn(false)
		it, err := db.LowerBound(table(api.Kind_KIND_TASK), byService, position(slotKey(serviceID, slot)))
		if err != nil {
			return
		}
		for raw := it.Next(); raw != nil && raw.(*api.Task).GetServiceId() == serviceID; raw = it.Next() {
			if t, ok := v.sight.pass(db, raw).(*api.Task); ok && !yield(t) {
				return
			}
		}
	}
}

// slotKey returns the index key for a slot of a service. The key starts with key(serviceID), so a
// lookup by the service ID alone finds all tasks of the service.
func slotKey(serviceID string, slot uint64) string {
	return string(binary.BigEndian.AppendUint64(key(serviceID), slot))
}

// EachTask yields the tasks whose IDs start with prefix, ordered by ID.
func (v *View) EachTask(prefix string) iter.Seq[*api.Task] {
	return each[*api.Task](v.txn(), api.Kind_KIND_TASK, byID+"_prefix", prefix)
}

// ServicesBySecret yields the services that use any version of the secret, ordered by ID.
func (v *View) ServicesBySecret(id string) iter.Seq[*api.Service] {
	return each[*api.Service](v.txn(), api.Kind_KIND_SERVICE, bySecret, id)
}

// TasksBySecret yields the tasks that use any version of the secret, ordered by ID. It includes
// tasks that have ended.
func (v *View) TasksBySecret(id string) iter.Seq[*api.Task] {
	return each[*api.Task](v.txn(), api.Kind_KIND_TASK, bySecret, id)
}

// each yields the records that match arg in the index, in index order.
func each[T Record](txn source, kind api.Kind, index, arg string) iter.Seq[T] {
	return func(yield func(T) bool) {
		it, err := txn.Get(table(kind), index, arg)
		if err != nil { // only for an index that is not in the schema
			return
		}
		for raw := it.Next(); raw != nil; raw = it.Next() {
			if !yield(raw.(T)) {
				return
			}
		}
	}
}

// list returns the records that match arg in the index, in index order.
func list[T Record](txn source, kind api.Kind, index, arg string) []T {
	return slices.Collect(each[T](txn, kind, index, arg))
}
