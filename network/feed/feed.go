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
package feed

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
)

// Source is the part of the store that the feed uses.
type Source interface {
	View() *store.View
	Watch(kinds ...api.Kind) *store.Watcher
}

// The feed sends at most one batch of changes per batchTime on average. After an idle period, it
// sends the first atOnce batches without delay. Two are needed because a new task causes one change
// when it is placed, and another a moment later when it is ready.
const (
	batchTime = 200 * time.Millisecond
	atOnce    = 2
)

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

	// mu guards the fields below and the fields of all Followers. It is never held during I/O.
	mu        sync.Mutex
	world     *world
	followers map[string]map[*Follower]bool // by node ID
	// ahead holds the followers whose node has a higher index than this manager. Each follower
	// waits until the manager catches up or the timer fires.
	ahead map[*Follower]*time.Timer
}

// New returns an empty Feed. Run fills it.
func New(source Source) *Feed {
	return &Feed{view: func() view { return source.View() }, watch: func(kinds ...api.Kind) *store.Watcher { return source.Watch(kinds...) }, world: newWorld(), followers: map[string]map[*Follower]bool{}, ahead: map[*Follower]*time.Timer{}}
}

// Run keeps the feed up to date until ctx ends or the watch on the store fails. It returns the
// cause of ctx or the error of the watch.
func (f *Feed) Run(ctx context.Context) error {
	w := f.watch(api.Kind_KIND_CLUSTER, api.Kind_KIND_ZONE, api.Kind_KIND_NODE, api.Kind_KIND_ADDRESS_BLOCK, api.Kind_KIND_NETWORK, api.Kind_KIND_SERVICE, api.Kind_KIND_TASK)
	defer w.Close()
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
		changes, err := w.Next(ctx)
		if err != nil {
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			return err
		}
		if !f.take(changes) {
			continue // no node is affected, so there is no need to pause
		}
		warden.Sleep(ctx, p.next(time.Now()))
	}
}

// pace is a rate limiter. It allows one batch per batchTime on average, with a burst of atOnce
// batches after an idle period.
type pace struct{ due time.Time }

// next records that a batch was sent, and returns how long to collect changes for the next batch.
func (p *pace) next(now time.Time) time.Duration {
	if p.due.Before(now) {
		p.due = now
	}
	p.due = p.due.Add(batchTime)
	return max(0, p.due.Sub(now)-(atOnce-1)*batchTime)
}

// take applies changes to the world and wakes the affected followers. It reports whether it woke
// any.
func (f *Feed) take(changes store.Changes) bool {
	now := time.Now()
	v := f.view()
	f.mu.Lock()
	f.world.take(v, changes, now)
	woken := f.concerned(now)
	f.mu.Unlock()
	for fo := range woken {
		fo.wake()
	}
	return len(woken) > 0
}

func (f *Feed) tidy(now time.Time) {
	f.mu.Lock()
	f.world.tidy(now)
	woken := f.concerned(now)
	f.mu.Unlock()
	for fo := range woken {
		fo.wake()
	}
}

// concerned marks the followers that the last change of the world affects, and returns them. The
// caller holds f.mu.
func (f *Feed) concerned(now time.Time) map[*Follower]bool {
	woken := map[*Follower]bool{}
	for s := range f.world.changed {
		for fo := range s.followers {
			fo.behind[s] = true
			woken[fo] = true
		}
	}
	look := func(fo *Follower) {
		fo.look = true
		woken[fo] = true
	}
	for id := range f.world.touched {
		for fo := range f.followers[id] {
			look(fo)
		}
	}
	if f.world.every || len(f.world.zones) > 0 {
		for _, all := range f.followers {
			for fo := range all {
				if f.world.every || f.world.zones[fo.zone] {
					look(fo)
				}
			}
		}
	}
	for fo := range f.ahead {
		if fo.ahead <= f.world.index {
			look(fo)
			fo.endWait()
		}
	}
	for fo := range woken {
		if fo.since.IsZero() {
			fo.since = now
		}
	}
	return woken
}

// Peers returns the number of nodes that have a tunnel key.
func (f *Feed) Peers() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.world.peers
}

// Follower is the feed of one session. It tracks which updates the node has and which it still
// needs. Feed.mu guards its fields.
type Follower struct {
	f      *Feed
	nodeID string
	zone   string // the node's zone when the session began
	wake   func()

	had      map[string]claim  // the node's copies according to its greeting, by scope ID
	ahead    uint64            // the highest index in the greeting
	has      map[string]place  // the node's place in each scope once it has applied the queue
	follows  map[string]*scope // the scopes that the node subscribes to, by ID
	behind   map[*scope]bool   // the scopes with changes that are not queued yet
	look     bool              // the node's settings or subscriptions may have changed
	settings *api.NetworkSettings
	queue    [][]byte  // encoded pieces that Next has not returned yet
	index    uint64    // the node's raft index once it has applied the queue
	since    time.Time // when the node fell behind; zero if it is up to date
}

// Follow starts the feed of a node. greeting describes the scopes that the node already has.
//
// The feed calls wake whenever Next may have a set to return. It does so from any goroutine, with
// no lock held, and for the first time before Follow returns. wake must not block.
func (f *Feed) Follow(nodeID, zone string, greeting *api.NetworkAck, wake func()) *Follower {
	fo := &Follower{f: f, nodeID: nodeID, zone: zone, wake: wake, had: map[string]claim{}, has: map[string]place{}, follows: map[string]*scope{}, behind: map[*scope]bool{},
		look: true, since: time.Now()}
	for id, index := range greeting.GetHave() {
		fo.had[id], fo.ahead = claim{index, greeting.GetSums()[id]}, max(fo.ahead, index)
	}
	f.mu.Lock()
	if f.followers[nodeID] == nil {
		f.followers[nodeID] = map[*Follower]bool{}
	}
	f.followers[nodeID][fo] = true
	f.mu.Unlock()
	wake()
	return fo
}

// Close ends the feed of the node.
func (fo *Follower) Close() {
	fo.f.mu.Lock()
	defer fo.f.mu.Unlock()
	for _, s := range fo.follows {
		delete(s.followers, fo)
	}
	fo.endWait()
	all := fo.f.followers[fo.nodeID]
	if delete(all, fo); len(all) == 0 {
		delete(fo.f.followers, fo.nodeID)
	}
}

// Set is an encoded api.NetworkSet. The concatenation of Parts is the message. Sets share their
// parts, so callers must not modify them.
type Set struct {
	Index uint64 // the node's raft index after this set; 0 if more sets follow
	Parts [][]byte
	Since time.Time // when the feed saw the set's first change
}

// Size returns the encoded size of the set in bytes.
func (s *Set) Size() (n int) {
	for _, p := range s.Parts {
		n += len(p)
	}
	return n
}

// manyEntries is the number of entries from which an update counts as large: about 16 KiB.
const manyEntries = 200

// FarBehind reports whether the next set is likely to be large, without building that set.
func (fo *Follower) FarBehind() bool {
	fo.f.mu.Lock()
	defer fo.f.mu.Unlock()
	w, lacks := fo.f.world, 0
	for _, id := range w.follows(fo.nodeID) {
		if s := w.scopes[id]; s != nil {
			lacks += s.countSince(fo.placeIn(s))
		}
	}
	return len(fo.queue) > 0 || lacks >= manyEntries
}

// placeIn returns the place of the node's copy of s. The caller holds Feed.mu.
func (fo *Follower) placeIn(s *scope) place {
	if at, told := fo.has[s.id]; told {
		return at
	}
	return s.placeOf(fo.had[s.id])
}

// Next returns the next set for the node. The node must have acknowledged all earlier sets. If Next
// returns nil, there is nothing to send until the feed calls wake.
func (fo *Follower) Next() *Set {
	fo.f.mu.Lock()
	defer fo.f.mu.Unlock()
	w := fo.f.world
	if w.index == 0 {
		return nil // the feed has not read the store yet
	}
	set := &Set{Since: fo.since}
	if len(fo.queue) == 0 {
		if !fo.look && len(fo.behind) == 0 {
			return nil
		}
		if !fo.fill() {
			return nil
		}
	}
	for size := 0; len(fo.queue) > 0 && size < setBytes; fo.queue = fo.queue[1:] {
		size += len(fo.queue[0])
		set.Parts = append(set.Parts, fo.queue[0])
	}
	if len(fo.queue) == 0 {
		set.Index, fo.queue = fo.index, nil
		if len(fo.behind) == 0 && !fo.look {
			fo.since = time.Time{}
		}
		b := protowire.AppendTag(nil, setIndex, protowire.VarintType)
		set.Parts = append(set.Parts, protowire.AppendVarint(b, set.Index))
	}
	return set
}

// fill queues the updates that the node lacks. It returns false if there is nothing to send: the
// node is up to date or ahead of this manager, its record is gone, or its zone has changed since
// the session began.
func (fo *Follower) fill() bool {
	w, v := fo.f.world, fo.f.view()
	n := v.Node(fo.nodeID)
	if n == nil || n.GetZone() != fo.zone {
		return false // after a change of zone, the node gets a new certificate and a new session
	}
	if fo.ahead > w.index {
		fo.wait()
		return false
	}
	if fo.look {
		fo.look = false
		now := settingsOf(v.Cluster(), v.Zone(fo.zone), n, v.BlocksByNode(fo.nodeID), w.poolsOf(v.Cluster(), fo.zone))
		if !proto.Equal(now, fo.settings) {
			fo.settings = now
			fo.queue = append(fo.queue, field(setSettings, now))
		}
		fo.choose(w.follows(fo.nodeID))
	}
	for s := range fo.behind {
		fo.queue = append(fo.queue, s.since(fo.placeIn(s), w.index)...)
		delete(fo.had, s.id)
		fo.has[s.id] = s.end()
	}
	clear(fo.behind)
	if len(fo.queue) == 0 && fo.index == w.index {
		fo.since = time.Time{}
		return false
	}
	fo.index = w.index
	return true
}

// wait starts a timer that lets this manager send its older state to the node after aheadMax. The
// caller holds Feed.mu.
func (fo *Follower) wait() {
	if fo.f.ahead[fo] != nil {
		return
	}
	fo.f.ahead[fo] = time.AfterFunc(aheadMax, func() {
		fo.f.mu.Lock()
		fo.endWait()
		fo.f.mu.Unlock()
		fo.wake()
	})
}

// endWait stops the timer of wait and allows sending to the node. The caller holds Feed.mu.
func (fo *Follower) endWait() {
	if timer := fo.f.ahead[fo]; timer != nil {
		timer.Stop()
		delete(fo.f.ahead, fo)
	}
	fo.ahead = 0
}

// choose subscribes the node to the given scopes, and tells it to drop all its other scopes.
func (fo *Follower) choose(ids []string) {
	next := map[string]*scope{}
	for _, id := range ids {
		s := fo.f.world.scope(id)
		next[id] = s
		if fo.follows[id] != s {
			s.followers[fo] = struct{}{}
			fo.behind[s] = true
		}
	}
	for id, s := range fo.follows {
		if next[id] != s {
			delete(s.followers, fo)
			delete(fo.behind, s)
		}
	}
	drop := func(id string) {
		if next[id] == nil {
			fo.queue = append(fo.queue, field(setScopes, &api.NetworkScope{Id: id, Dropped: true}))
			delete(fo.had, id)
			delete(fo.has, id)
		}
	}
	for id := range fo.had {
		drop(id)
	}
	for id := range fo.has {
		drop(id)
	}
	fo.follows = next
}
