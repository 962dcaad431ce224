package store

import (
	"context"
	"maps"
	"slices"
	"sync"

	"warden"
	"warden/api"
	"warden/internal/chans"
)

// Changes lists the records that changed since the last call of Next or Take. Changes are
// coalesced: one key stands for any number of changes to its record, including creation and
// removal. Keys are sorted by kind and ID. If Resync is true, any record may have changed and Keys
// is empty. Index is the raft index of the newest change, and Store.View is at least that new.
type Changes struct {
	Resync bool
	Keys   []Key
	Index  uint64
}

// Watcher collects the changes that happen after its creation. If more than warden.WatchKeysMax
// keys are pending, it drops them and reports a resync. A slow reader therefore uses bounded memory
// and never delays commands.
type Watcher struct {
	hub    *hub
	kinds  map[api.Kind]bool // nil means all kinds
	signal chan struct{}     // holds one token while changes are pending
	closed chan struct{}

	pending map[Key]struct{} // guarded by hub.mu, like the fields below
	burst   bool             // the last Take found many keys
	resync  bool
	index   uint64
}

// Next waits for changes and returns them. Only one goroutine may call it at a time. It returns the
// error of ctx if ctx ends, and CodeUnavailable after the watcher or the store is closed.
func (w *Watcher) Next(ctx context.Context) (Changes, error) {
	for {
		if c, ok := w.Take(); ok {
			return c, nil
		}
		if err := w.Wait(ctx); err != nil {
			return Changes{}, err
		}
	}
}

// Wait blocks until a record has changed since Wait last returned, but does not consume the
// changes. A busy reader can let further changes accumulate and call Take when it is ready. Wait
// returns the same errors as Next.
func (w *Watcher) Wait(ctx context.Context) error {
	select {
	case <-w.signal:
		return nil
	case <-w.closed:
		return warden.Errorf(warden.CodeUnavailable, "watching the state", "the watch is closed")
	case <-ctx.Done():
		return warden.Wrap("watching the state", ctx.Err())
	}
}

// Close ends the watch. It may be called more than once.
func (w *Watcher) Close() {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.hub.remove(w)
}

// Take returns the pending changes without waiting. The second result is false if there are none.
func (w *Watcher) Take() (Changes, bool) {
	_, c := w.TakeView()
	return c, c.Resync || len(c.Keys) > 0
}

// TakeView is like Take, but also returns the view to which the changes lead. Unlike Store.View,
// this view is never ahead of the reported changes. The changes may be empty.
func (w *Watcher) TakeView() (*View, Changes) {
	v, c := w.take()
	slices.SortFunc(c.Keys, Key.Compare) // outside the lock, for which each command waits
	return v, c
}

func (w *Watcher) take() (*View, Changes) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if !w.resync && len(w.pending) == 0 {
		return w.hub.view, Changes{}
	}
	c := Changes{Resync: w.resync, Index: w.index}
	if !w.resync {
		c.Keys = slices.AppendSeq(make([]Key, 0, len(w.pending)), maps.Keys(w.pending))
	}
	// Reuse the map during a burst. Afterwards replace it, because a map never shrinks.
	burst := len(c.Keys) >= 100
	if clear(w.pending); w.resync || w.burst && !burst {
		w.pending = map[Key]struct{}{}
	}
	w.resync, w.burst = false, burst
	return w.hub.view, c
}

// hub distributes changes to the watchers.
type hub struct {
	// mu guards all fields and the pending changes of the watchers. It is held only to copy keys.
	mu       sync.Mutex
	watchers map[*Watcher]struct{}
	tick     chan struct{} // closed and replaced by each call of publish
	view     *View         // the view of the last call of publish
	closed   bool
}

func newHub(v *View) *hub {
	return &hub{watchers: map[*Watcher]struct{}{}, tick: make(chan struct{}), view: v}
}

func (h *hub) watch(kinds []api.Kind) *Watcher {
	w := &Watcher{hub: h, signal: make(chan struct{}, 1), closed: make(chan struct{}), pending: map[Key]struct{}{}}
	if len(kinds) > 0 {
		w.kinds = map[api.Kind]bool{}
		for _, k := range kinds {
			w.kinds[k] = true
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		close(w.closed)
		return w
	}
	h.watchers[w] = struct{}{}
	return w
}

// publish tells the watchers which records the command at index changed. If resync is true, any
// record may have changed. v is the view after the command.
func (h *hub) publish(v *View, index uint64, keys []Key, resync bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.tick)
	h.tick, h.view = make(chan struct{}), v
	for w := range h.watchers {
		woken := false
		if resync {
			w.resync, woken = true, true
		}
		for _, k := range keys {
			if w.kinds == nil || w.kinds[k.Kind] {
				woken = true
				if !w.resync {
					w.pending[k] = struct{}{}
				}
			}
		}
		if len(w.pending) > warden.WatchKeysMax {
			w.resync = true
		}
		if w.resync {
			clear(w.pending)
		}
		if !woken {
			continue
		}
		w.index = index
		chans.Notify(w.signal)
	}
}

// next returns a channel that the next call of publish closes.
func (h *hub) next() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.tick
}

// close ends all watches.
func (h *hub) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	for w := range h.watchers {
		h.remove(w)
	}
}

// remove ends one watch. The caller must hold h.mu.
func (h *hub) remove(w *Watcher) {
	if _, ok := h.watchers[w]; ok {
		delete(h.watchers, w)
		close(w.closed)
	}
}
