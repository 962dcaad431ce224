// Package feed runs on managers. From the replicated state, it computes the views of zones (see
// package zoneview) and the sets that bring a node's copy up to date. Package dispatcher sends
// them.
//
// Invariants:
//   - A zone that no node follows costs nothing. All subscribers of a zone share one view.
//   - The cost of a change depends on the lines that it changes, not on the size of the zone.
//   - A slow subscriber delays nobody, and needs memory only in proportion to the view.
package feed

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/store"
	"warden/zoneview"
)

const (
	// batchTime is the pause after each batch of changes, so that a busy zone sends few sets.
	batchTime = 50 * time.Millisecond
	// statesPeriod is how often a zone asks the leader which of its nodes are up.
	statesPeriod = 2 * time.Second
	// removalsSlack is the number of keys by which a subscriber's backlog may exceed the size of
	// the view. A subscriber that is further behind gets the whole view instead.
	removalsSlack = 1024
)

// Source is the part of the store that the feed uses.
type Source interface {
	View() *store.View
	Watch(kinds ...api.Kind) *store.Watcher
}

// States returns the leader's knowledge of the nodes.
type States func(ctx context.Context, ids []string) ([]*api.NodeState, error)

// Feed holds the views of the zones that nodes follow. It is safe for concurrent use.
type Feed struct {
	source Source
	states States

	mu    sync.Mutex       // guards zones and zone.users; never held while a view is computed
	zones map[string]*zone // by name
}

// New returns a Feed without subscribers. If states is nil, the liveness of all nodes is unknown.
func New(source Source, states States) *Feed {
	return &Feed{source: source, states: states, zones: map[string]*zone{}}
}

// zone keeps the view of one zone up to date while it has subscribers.
type zone struct {
	users   int
	stop    context.CancelFunc
	running sync.WaitGroup
	ready   chan struct{}   // closed when the view is complete
	ended   context.Context // ends when the view is not kept up to date any more

	mu          sync.Mutex // guards the fields below, and those of the subscribers
	view        *view
	subscribers map[*Subscriber]bool
}

// Subscriber computes the sets for one node. Only one goroutine may use it at a time.
type Subscriber struct {
	feed *Feed
	zone *zone
	wake chan struct{} // capacity 1

	rest []*api.Line // the lines that are due in the next sets, in order
	full bool        // rest is part of a full copy

	// dirty holds the keys that have changed since rest was filled. It is nil if the node needs a
	// full copy. It is guarded by zone.mu.
	dirty map[zoneview.Key]bool
}

// Follow returns a subscriber of the zone. The caller must close it.
func (f *Feed) Follow(name string) *Subscriber {
	f.mu.Lock()
	z := f.zones[name]
	if z == nil {
		z = &zone{ready: make(chan struct{}), view: newView(name), subscribers: map[*Subscriber]bool{}}
		z.ended, z.stop = context.WithCancel(context.Background())
		z.running.Go(func() { f.run(z) }) // ends when the last subscriber is closed
		f.zones[name] = z
	}
	z.users++
	f.mu.Unlock()
	return &Subscriber{feed: f, zone: z, wake: make(chan struct{}, 1)}
}

// Close ends the subscriber.
func (w *Subscriber) Close() {
	z := w.zone
	z.mu.Lock()
	delete(z.subscribers, w)
	z.mu.Unlock()
	w.feed.mu.Lock()
	z.users--
	last := z.users == 0
	if last {
		delete(w.feed.zones, z.view.zone)
	}
	w.feed.mu.Unlock()
	if last {
		z.stop()
		z.running.Wait()
	}
}

// run keeps the view up to date until the zone is stopped or the store is closed.
func (f *Feed) run(z *zone) {
	defer z.stop()
	ctx := z.ended
	w := f.source.Watch(api.Kind_KIND_SERVICE, api.Kind_KIND_TASK, api.Kind_KIND_NODE, api.Kind_KIND_NETWORK, api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG)
	defer w.Close()
	z.change(func(v *view) { v.update(f.source.View(), store.Changes{Resync: true}) })
	f.askStates(ctx, z)
	close(z.ready)
	z.running.Go(func() { // ends with ctx
		for warden.Sleep(ctx, statesPeriod) {
			f.askStates(ctx, z)
		}
	})
	for {
		changes, err := w.Next(ctx)
		if err != nil {
			return
		}
		z.change(func(v *view) { v.update(f.source.View(), changes) })
		warden.Sleep(ctx, batchTime)
	}
}

// askStates updates the states of the zone's nodes. If no leader answers, they stay as they are.
func (f *Feed) askStates(ctx context.Context, z *zone) {
	if f.states == nil {
		return
	}
	z.mu.Lock()
	ids := slices.Collect(maps.Keys(z.view.states))
	z.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, statesPeriod)
	defer cancel()
	if states, err := f.states(ctx, ids); err == nil {
		z.change(func(v *view) { v.setStates(states) })
	}
}

// change calls update, and tells the subscribers which lines it has changed.
func (z *zone) change(update func(*view)) {
	z.mu.Lock()
	defer z.mu.Unlock()
	update(z.view)
	changed := z.view.takeChanged()
	if len(changed) == 0 {
		return
	}
	for w := range z.subscribers {
		if w.dirty != nil {
			if maps.Copy(w.dirty, changed); len(w.dirty) > len(z.view.lines)+removalsSlack {
				w.dirty = nil
			}
		}
		chans.Notify(w.wake)
	}
}

// Next waits until the node lacks something, and returns the next set. The first sets are a full
// copy. Errors: the cause of ctx; CodeUnavailable if the store was closed.
func (w *Subscriber) Next(ctx context.Context) (*api.ViewSet, error) {
	for wait := w.zone.ready; ; wait = w.wake {
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-w.zone.ended.Done():
			return nil, warden.Errorf(warden.CodeUnavailable, "following the view of a zone", "the store is closed")
		}
		if set := w.next(); set != nil {
			return set, nil
		}
	}
}

// next returns the next set, or nil if the node is up to date.
func (w *Subscriber) next() *api.ViewSet {
	z := w.zone
	z.mu.Lock()
	set := &api.ViewSet{Zone: z.view.zone, Index: z.view.index}
	fills := len(w.rest) == 0
	if fills {
		w.fill(set)
	}
	z.mu.Unlock()
	if !set.Begins && len(set.Remove)+len(w.rest) == 0 {
		return nil
	}
	if fills {
		slices.SortFunc(w.rest, zoneview.Compare)
	}
	if w.rest = zoneview.Pack(set, w.rest); len(w.rest) == 0 {
		set.Completes, w.rest, w.full = w.full, nil, false
	}
	return set
}

// removalsMax is the maximum number of removals in one set.
const removalsMax = zoneview.SetBytes / 64

// fill puts the lines that the node lacks into rest, and removals into the set. The caller holds
// zone.mu.
func (w *Subscriber) fill(set *api.ViewSet) {
	lines := w.zone.view.lines
	if w.dirty == nil {
		w.zone.subscribers[w] = true
		w.rest, w.full, set.Begins = slices.Collect(maps.Values(lines)), true, true
		w.dirty = map[zoneview.Key]bool{}
		return
	}
	// The map is replaced, because the cost of iterating depends on the largest size that it had.
	later := map[zoneview.Key]bool{}
	for key := range w.dirty {
		switch line := lines[key]; {
		case line != nil:
			w.rest = append(w.rest, line)
		case len(set.Remove) < removalsMax:
			set.Remove = append(set.Remove, &api.ViewKey{Kind: key.Kind, Id: key.ID})
		default:
			later[key] = true
		}
	}
	w.dirty = later
}
