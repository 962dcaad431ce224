package secrets

import (
	"bytes"
	"sync"
	"weak"

	"warden/secrets"
)

type parsedKeyset struct {
	stored []byte
	keys   *secrets.Keyset
}

// lastKeyset lets a series of writes parse the cluster's keyset once. The pointer is weak, so that
// it keeps no retired key in memory.
var lastKeyset struct {
	sync.Mutex
	parsed weak.Pointer[parsedKeyset]
}

// parseKeyset is like secrets.ParseKeyset. stored must never change, like all parts of a view.
func parseKeyset(stored []byte) (*secrets.Keyset, error) {
	lastKeyset.Lock()
	defer lastKeyset.Unlock()
	if last := lastKeyset.parsed.Value(); last != nil && bytes.Equal(last.stored, stored) {
		return last.keys, nil
	}
	keys, err := secrets.ParseKeyset(stored)
	if err == nil {
		lastKeyset.parsed = weak.Make(&parsedKeyset{stored, keys})
	}
	return keys, err
}
