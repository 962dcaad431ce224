package agent

import (
	"bytes"
	"sync"

	"warden/internal/sensitive"
)

// heldSecrets are the values of secrets and configs that this node was given, by "<secret id>@<version>", in memory alone. Safe for concurrent use.
type heldSecrets struct {
	mu     sync.Mutex // guards values; may be taken with Agent.mu held, never the other way round
	values map[string]sensitive.Bytes
}

// put holds a copy of the value.
func (h *heldSecrets) put(id string, value []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wipe(id) // from an earlier session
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

// wipe is drop with mu held.
func (h *heldSecrets) wipe(id string) {
	if value, held := h.values[id]; held {
		value.Wipe()
		delete(h.values, id)
	}
}

// copy returns a copy of the value, which is the caller's to wipe, and whether the value is held.
func (h *heldSecrets) copy(id string) (copied sensitive.Bytes, held bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	value, held := h.values[id]
	if !held {
		return copied, false
	}
	err := value.Use(func(b []byte) error {
		copied = sensitive.New(bytes.Clone(b))
		return nil
	})
	return copied, err == nil
}
