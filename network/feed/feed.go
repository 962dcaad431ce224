// Package feed runs on managers. It computes from the replicated state what each node must know about the network, as api.NetworkSets.
//
// Package dispatcher sends the sets, and asks for the next one when the node has acknowledged the last.
//
// What must always hold:
//   - A node that has taken all its sets knows what the newest state of its manager says, whatever the order of changes, and whichever managers
//     it was connected to before.
//   - A node learns only about the networks of its own tasks, and about the nodes that nodes of its zone may exchange packets with.
//   - The cost of a change depends on the scopes and nodes that it concerns, not on the size of the cluster. What many nodes get is encoded once.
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

// Source is what the feed needs of the store.
type Source interface {
	View() *store.View
	Watch(kinds ...api.Kind) *store.Watcher
}

// Batches: the first changes after a quiet time go out at once. The second is for the task that was placed and is ready a moment later.
const (
	batchTime = 200 * time.Millisecond // what follows within it goes in one
	atOnce    = 2
)

// tidyPeriod is how often the feed looks for what nobody needs any more.
const tidyPeriod = 10 * time.Second

// aheadMax is how long a node that has a higher index than this manager waits for it. A manager that may send is at most warden.LeasePush behind.
// If it still lacks the index after that, no change for nodes led there, or a recovery or a restored backup has lost it.
const aheadMax = warden.LeasePush + 2*time.Second

// setBytes is how much one set carries, but for its last piece, which may go over.
const setBytes = pieceBytes

// Feed computes what to send to each node that follows it. Safe for concurrent use.
type Feed struct {
	view  func() view
	watch func(kinds ...api.Kind) *store.Watcher

	mu        sync.Mutex // guards what follows, and the fields of followers; held for computation only
	world     *world
	followers map[string]map[*Follower]bool // by node ID
	ahead     map[*Follower]*time.Timer     // whose node has more than this manager: they wait for it, until the timer fires
}

// New returns an empty Feed. Run fills it.
func New(source Source) *Feed {
	return &Feed{view: func() view { return source.View() }, watch: func(kinds ...api.Kind) *store.Watcher { return source.Watch(kinds...) }, world: newWorld(), followers: map[string]map[*Follower]bool{}, ahead: map[*Follower]*time.Timer{}}
}

// Run keeps the feed up to date until ctx ends (its cause) or the watch fails.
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
			continue // nobody was told
		}
		timer := time.NewTimer(p.next(time.Now()))
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
		}
	}
}

// pace allows one batch each batchTime on average, and atOnce after a quiet time.
type pace struct{ due time.Time }

// next notes a batch and returns how long to gather for the next one.
func (p *pace) next(now time.Time) time.Duration {
	if p.due.Before(now) {
		p.due = now
	}
	p.due = p.due.Add(batchTime)
	return max(0, p.due.Sub(now)-(atOnce-1)*batchTime)
}

// take brings the world up to date, and reports whether a node has to be told.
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

// concerned marks what changed with those who follow it, and returns them. Called with mu held.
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

// Follower is the feed of one session: what its node has, and what it still needs. The mutex of the Feed guards its fields.
type Follower struct {
	f      *Feed
	nodeID string
	zone   string // of the session
	wake   func()

	had      map[string]claim  // by scope, as the node said at the beginning
	ahead    uint64            // the highest index that it said
	has      map[string]place  // of each scope, once the node has taken what was given out
	follows  map[string]*scope // that it is told of
	behind   map[*scope]bool   // that changed since
	look     bool              // settings, and what it follows, may have changed
	settings *api.NetworkSettings
	queue    [][]byte  // encoded, not given out yet
	index    uint64    // that the node has all up to with the queue
	since    time.Time // when it was first behind; zero: it is not
}

// Follow starts the feed of a node. greeting says what the node has. The feed calls wake when Next may return a set: from any
// goroutine, without a lock, and for the first time before Follow returns. wake must not block.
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

// Set is an encoded api.NetworkSet. Its parts, one after the other, are the message. Several sets share parts, so they must not be changed.
type Set struct {
	Index uint64    // that the node has all up to; 0: more sets follow
	Parts [][]byte  //
	Since time.Time // when the first change in it was seen
}

// Size returns the number of bytes.
func (s *Set) Size() (n int) {
	for _, p := range s.Parts {
		n += len(p)
	}
	return n
}

// Next returns the next set for the node. The node must have acknowledged all earlier ones. nil: there is none until wake is called.
func (fo *Follower) Next() *Set {
	fo.f.mu.Lock()
	defer fo.f.mu.Unlock()
	w := fo.f.world
	if w.index == 0 {
		return nil // the feed does not know anything yet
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

// fill queues what the node lacks. false: it is told nothing: it has all; or its record is gone, or names another zone than the session.
func (fo *Follower) fill() bool {
	w, v := fo.f.world, fo.f.view()
	n := v.Node(fo.nodeID)
	if n == nil || n.GetZone() != fo.zone {
		return false // a new session comes with a new leaf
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
		at, told := fo.has[s.id]
		if !told {
			at = s.placeOf(fo.had[s.id])
			delete(fo.had, s.id)
		}
		fo.queue = append(fo.queue, s.since(at, w.index)...)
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

// wait keeps this manager from setting the node back, for aheadMax. Called with mu held.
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

// endWait is the inverse of wait. Called with mu held.
func (fo *Follower) endWait() {
	if timer := fo.f.ahead[fo]; timer != nil {
		timer.Stop()
		delete(fo.f.ahead, fo)
	}
	fo.ahead = 0
}

// choose makes the node follow these scopes, and drop all others that it has.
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
			fo.queue = append(fo.queue, encode(&api.NetworkScope{Id: id, Dropped: true}))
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
