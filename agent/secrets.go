package agent

import (
	"bytes"
	"sync"

	"warden/internal/sensitive"
)

// heldSecrets holds the values of the secrets and configs that this node was given, keyed by
// "<secret id>@<version>". The values are kept only in memory. It is safe for concurrent use.
type heldSecrets struct {
	// mu guards values. It may be locked while Agent.mu is held, but never the other way round.
	mu     sync.Mutex
	values map[string]sensitive.Bytes
}

// put stores a copy of the value.
func (h *heldSecrets) put(id string, value []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wipe(id) // an earlier session may have sent the same version
	h.values[id] = sensitive.New(bytes.Clone(value))
}

// drop wipes the value, if it is held.
func (h *heldSecrets) drop(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wipe(id)
}

// keep wipes all values but those in ids.
func (h *heldSecrets) keep(ids map[string]bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id := range h.values {
		if !ids[id] {
			h.wipe(id)
		}
	}
}

// wipe is like drop, but the caller holds mu.
func (h *heldSecrets) wipe(id string) {
	if value, held := h.values[id]; held {
		value.Wipe()
		delete(h.values, id)
	}
}

// copy returns a copy of the value, and whether the value is held. The caller must wipe the copy.
func (h *heldSecrets) copy(id string) (copied sensitive.Bytes, held bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	value, held := h.values[id]
	return value.Clone(), held
}
