package state

import (
	"encoding/binary"
	"iter"
	"slices"

	"warden/api"
)

// The iterators in this file yield records one at a time in the order of an index, so that a reader
// needs no memory for a long list.

// ByName yields the records of a kind ordered by name, and by ID among equal names. It supports
// nodes (by host name), zones, services, secrets, configs, networks and volumes. It starts behind
// the record after, or at the first record if after is nil.
func (v *View) ByName(kind api.Kind, after Record) iter.Seq[Record] {
	q := onwards(kind, byName, "")
	switch {
	case after == nil || q.index == nil:
	case q.index.unique:
		q.from = entryAt(q.index.key(after)+"\x00", nil)
	default:
		q.from = entryAt(q.index.key(after), &row{id: after.GetId() + "\x00"})
	}
	return selected[Record](v.txn(), q)
}

// BySlot yields the tasks of a service ordered by slot and then by ID, starting at the given slot.
// It also works after the service was removed.
func (v *View) BySlot(serviceID string, slot uint64) iter.Seq[*api.Task] {
	q := matching(api.Kind_KIND_TASK, byService, serviceID)
	q.from = entryAt(slotKey(serviceID, slot), nil)
	return selected[*api.Task](v.txn(), q)
}

// slotKey returns the index key for a slot of a service. The keys of a service sort by slot.
func slotKey(serviceID string, slot uint64) string {
	var number [8]byte
	binary.BigEndian.PutUint64(number[:], slot)
	return serviceID + "\x00" + string(number[:])
}

// EachTask yields the tasks whose IDs start with prefix, ordered by ID.
func (v *View) EachTask(prefix string) iter.Seq[*api.Task] {
	return withPrefix[*api.Task](v.txn(), api.Kind_KIND_TASK, prefix)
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
	return selected[T](txn, matching(kind, index, arg))
}

// every yields all records of a kind, ordered by ID.
func every[T Record](txn source, kind api.Kind) iter.Seq[T] { return withPrefix[T](txn, kind, "") }

// withPrefix yields the records whose IDs start with prefix, ordered by ID.
func withPrefix[T Record](txn source, kind api.Kind, prefix string) iter.Seq[T] {
	return selected[T](txn, prefixed(kind, byID, prefix))
}

// selected yields the records of a query, in index order.
func selected[T any](txn source, q query) iter.Seq[T] {
	return func(yield func(T) bool) {
		txn.scan(q)(func(record any) bool { return yield(record.(T)) })
	}
}

// list returns the records that match arg in the index, in index order.
func list[T Record](txn source, kind api.Kind, index, arg string) []T {
	return slices.Collect(each[T](txn, kind, index, arg))
}
