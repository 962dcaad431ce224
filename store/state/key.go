package state

import (
	"cmp"
	"slices"

	"warden/api"
)

// Key identifies one record.
type Key struct {
	Kind api.Kind
	ID   string
}

// Compare orders keys by kind and then by ID. It returns -1, 0 or +1, like cmp.Compare.
func (k Key) Compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Kind, other.Kind), cmp.Compare(k.ID, other.ID))
}

func sortedKeys(records map[Key]Record) []Key {
	keys := make([]Key, 0, len(records))
	for k := range records {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, Key.Compare)
	return keys
}
