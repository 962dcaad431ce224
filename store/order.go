package store

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/hashicorp/go-memdb"

	"warden/api"
)

// These yield records in the order of an index, one by one: a list of any length costs its reader no memory of its own.

// ByName yields the nodes (by host name), zones, services, secrets, networks or volumes by name, those of one name by ID. It begins behind after; nil: at
// the first.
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

// position is a place in an index, as an argument that is the index's own bytes.
type position []byte

// behind returns the place that comes next after that of a record.
func behind(t *memdb.TableSchema, index string, r Record) position {
	s := t.Indexes[index]
	_, at, _ := s.Indexer.(memdb.SingleIndexer).FromObject(r) // our indexers give no errors
	if !s.Unique {
		at = append(at, key(r.GetId())...)
	}
	return append(at, 0)
}

// BySlot yields the tasks of a service by slot, from that slot on, and those of one slot by ID. The service may be gone.
func (v *View) BySlot(serviceID string, slot uint64) iter.Seq[*api.Task] {
	if slot == 0 { // the index ends with the service, so that no task's own ID of it is looked at: of 100,000, that takes most of the time
		return each[*api.Task](v.txn(), api.Kind_KIND_TASK, byService, serviceID)
	}
	return func(yield func(*api.Task) bool) {
		it, err := v.txn().LowerBound(table(api.Kind_KIND_TASK), byService, position(slotKey(serviceID, slot)))
		if err != nil {
			return
		}
		for raw := it.Next(); raw != nil; raw = it.Next() {
			if t := raw.(*api.Task); t.GetServiceId() != serviceID || !yield(t) {
				return
			}
		}
	}
}

// slotKey begins as the key of the service alone, so that all its tasks are found by that.
func slotKey(serviceID string, slot uint64) string {
	return string(binary.BigEndian.AppendUint64(key(serviceID), slot))
}

// EachTask yields the tasks whose IDs begin so, by ID.
func (v *View) EachTask(prefix string) iter.Seq[*api.Task] {
	return each[*api.Task](v.txn(), api.Kind_KIND_TASK, byID+"_prefix", prefix)
}

// ServicesBySecret yields the services that have the secret, in any version, by ID.
func (v *View) ServicesBySecret(id string) iter.Seq[*api.Service] {
	return each[*api.Service](v.txn(), api.Kind_KIND_SERVICE, bySecret, id)
}

// TasksBySecret yields the tasks that have the secret, in any version and ended ones included, by ID.
func (v *View) TasksBySecret(id string) iter.Seq[*api.Task] {
	return each[*api.Task](v.txn(), api.Kind_KIND_TASK, bySecret, id)
}

// each yields the records that the index has under arg, in its order.
func each[T Record](txn *memdb.Txn, kind api.Kind, index, arg string) iter.Seq[T] {
	return func(yield func(T) bool) {
		it, err := txn.Get(table(kind), index, arg)
		if err != nil { // the schema has no such index, which tests would have found
			return
		}
		for raw := it.Next(); raw != nil; raw = it.Next() {
			if !yield(raw.(T)) {
				return
			}
		}
	}
}

// list returns the records that the index has under arg, in its order.
func list[T Record](txn *memdb.Txn, kind api.Kind, index, arg string) []T {
	return slices.Collect(each[T](txn, kind, index, arg))
}
