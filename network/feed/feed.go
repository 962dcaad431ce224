// Package feed runs on managers. From the replicated state, it computes the network updates
// (api.NetworkSet, "sets") for each node.
//
// Package dispatcher sends the sets. It requests the next set when the node has acknowledged the
// previous one. A set has the changes since the checksums that the node names (network.Sum).
//
// Invariants:
//   - A node that has applied all its sets agrees with the newest state of its manager. The order
//     of the changes does not matter, and neither do the node's earlier managers.
//   - A node learns only about the networks of its own tasks, and about the nodes with which its
//     zone may exchange packets.
//   - The cost of a change depends on the scopes and nodes that it affects, not on the size of the
//     cluster. An update that goes to many nodes is encoded once.
//   - For a published port of its own zone, a node gets a subset of the tasks of a large service.
//     See subsets.go.
//   - The removal of a peer can overtake all other changes. See Subscriber.Removals.
package feed

import (
	"cmp"
	"context"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// Source is the part of the store that the feed uses.
type Source interface {
	View() *store.View
	Watch(kinds ...api.Kind) *store.Watcher
}

// tidyPeriod is the interval at which the feed discards unused scopes and cached encodings.
const tidyPeriod = 10 * time.Second

// aheadMax is how long the feed waits for this manager to catch up with a node that has a higher
// raft index. A manager that is allowed to send lags by at most warden.LeasePush. If the feed still
// lacks the index after that time, either the missing log entries did not affect the network, or a
// recovery or a restored backup has lost them.
const aheadMax = warden.LeasePush + 2*time.Second

// setBytes is the target size of a set. The last piece of a set may exceed it.
const setBytes = pieceBytes

// Feed computes the sets to send to each subscribed node. It is safe for concurrent use.
type Feed struct {
	view  func() view
	watch func(kinds ...api.Kind) *store.Watcher

	// mu guards the fields below and the fields of all Subscribers. It is never held during I/O.
	mu          sync.Mutex
	world       *world
	subscribers map[string]map[*Subscriber]bool // by node ID
	// ahead holds the subscribers whose node has a higher index than this manager. Each subscriber
	// waits until the manager catches up or the timer fires.
	ahead map[*Subscriber]*time.Timer

	// since when each scope has changes that its subscribers were not told of
	unannounced map[*scope]time.Time
	crowdPace   pace
	quietUntil  time.Time // only urgent changes are announced before this time
}

// New returns an empty Feed. Run fills it.
func New(source Source) *Feed {
	return &Feed{view: func() view { return source.View() }, watch: func(kinds ...api.Kind) *store.Watcher { return source.Watch(kinds...) }, world: newWorld(), subscribers: map[string]map[*Subscriber]bool{}, ahead: map[*Subscriber]*time.Timer{}}
}

// Run keeps the feed up to date until ctx ends or the watch on the store fails. It returns the
// cause of ctx or the error of the watch.
func (f *Feed) Run(ctx context.Context) error {
	w := f.watch(api.Kind_KIND_CLUSTER, api.Kind_KIND_ZONE, api.Kind_KIND_NODE, api.Kind_KIND_ADDRESS_BLOCK, api.Kind_KIND_NETWORK, api.Kind_KIND_SERVICE, api.Kind_KIND_TASK)
	defer w.Close()
	removals := f.watch(api.Kind_KIND_TOMBSTONE)
	defer removals.Close()
	tidy := time.NewTicker(tidyPeriod)
	defer tidy.Stop()
	go func() { // ends with ctx
		for {
			select {
			case <-tidy.C:
				f.tidy(time.Now())
			case <-ctx.Done():
				return
			}
		}
	}()
	f.take(store.Changes{Resync: true})
	var p pace
	for {
		changes, err := f.await(ctx, w)
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		if !f.take(changes) {
			continue // no node is affected, so there is no need to pause
		}
		if wait := p.next(time.Now(), batchTime); wait > 0 {
			pause, cancel := context.WithTimeout(ctx, wait)
			_, _ = removals.Next(pause) // The removal of a node ends the pause.
			cancel()
		}
	}
}

// await returns the next changes of the store, or no changes when an announcement is due.
func (f *Feed) await(ctx context.Context, w *store.Watcher) (store.Changes, error) {
	f.mu.Lock()
	waits, due := f.holdsBack(), f.quietUntil
	f.mu.Unlock()
	if !waits {
		return w.Next(ctx)
	}
	quiet, cancel := context.WithDeadline(ctx, due)
	defer cancel()
	changes, err := w.Next(quiet)
	if quiet.Err() != nil {
		err = ctx.Err()
	}
	return changes, err
}

// take applies changes to the world and wakes the affected subscribers. It reports whether the
// changes affect any.
func (f *Feed) take(changes store.Changes) bool {
	now := time.Now()
	v := f.view()
	return f.update(now, func() { f.world.take(v, changes, now) })
}

func (f *Feed) tidy(now time.Time) { f.update(now, func() { f.world.tidy(now) }) }

func (f *Feed) update(now time.Time, changeWorld func()) (affectsAny bool) {
	var woken []*Subscriber
	f.mu.Lock()
	changeWorld()
	for sub, since := range f.concerned(now) {
		// A subscriber that is due was woken before. It may wait for its turn, but a removal must
		// not.
		if affectsAny = true; !sub.due || sub.look || f.world.peerLeft {
			woken = append(woken, sub)
		}
		if sub.due = true; sub.since.IsZero() {
			sub.since = since
		}
	}
	affectsAny = affectsAny || f.holdsBack()
	f.mu.Unlock()
	for _, sub := range woken {
		sub.wake()
	}
	return affectsAny
}

// concerned returns the subscribers that must hear of the changes of the world now, each with the
// time at which the feed saw the change. The caller holds f.mu.
func (f *Feed) concerned(now time.Time) map[*Subscriber]time.Time {
	all := f.announce(now)
	look := func(sub *Subscriber) {
		if sub.look = true; all[sub].IsZero() {
			all[sub] = now
		}
	}
	for id := range f.world.touched {
		for sub := range f.subscribers[id] {
			look(sub)
		}
	}
	if f.world.every || len(f.world.zones) > 0 {
		for _, ofNode := range f.subscribers {
			for sub := range ofNode {
				if f.world.every || f.world.zones[sub.zone] {
					look(sub)
				}
			}
		}
	}
	for sub := range f.ahead {
		if sub.ahead <= f.world.index {
			look(sub)
			sub.endWait()
		}
	}
	return all
}

// announce returns the subscribers that lack changes of their scopes, unless these changes can wait
// for more; see crowd. The caller holds f.mu.
func (f *Feed) announce(now time.Time) (since map[*Subscriber]time.Time) {
	if f.unannounced == nil {
		f.unannounced = map[*scope]time.Time{}
	}
	for s := range f.world.changed {
		if f.unannounced[s].IsZero() {
			f.unannounced[s] = now
		}
	}
	since = map[*Subscriber]time.Time{}
	isQuiet := now.Before(f.quietUntil) && !f.world.urgent
	for s, changed := range f.unannounced {
		if isQuiet && len(s.subscribers) > crowd {
			continue
		}
		delete(f.unannounced, s)
		for r := range s.ungrouped {
			f.world.regroup(r)
		}
		for sub := range s.subscribers {
			if since[sub].IsZero() && (sub.due || sub.lacks(s) > 0) {
				since[sub] = changed
			}
		}
	}
	if isQuiet {
		return since
	}
	for id := range f.world.progressed {
		for sub := range f.subscribers[id] {
			since[sub] = cmp.Or(since[sub], now)
		}
	}
	if clear(f.world.progressed); len(since) > crowd {
		f.quietUntil = now.Add(f.crowdPace.next(now, crowdInterval(len(since))))
	}
	return since
}

// holdsBack reports whether changes wait for an announcement. The caller holds f.mu.
func (f *Feed) holdsBack() bool { return len(f.unannounced)+len(f.world.progressed) > 0 }

// Peers returns the number of nodes that have a tunnel key.
func (f *Feed) Peers() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.world.peers
}
