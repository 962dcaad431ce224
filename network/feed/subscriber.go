package feed

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/network"
)

// Subscriber is the feed of one session. It tracks which updates the node has and which it still
// needs. Feed.mu guards its fields.
type Subscriber struct {
	f      *Feed
	nodeID string
	zone   string // the node's zone when the session began
	wake   func()

	had          map[string]claim   // the node's copies according to its greeting, by scope ID
	ahead        uint64             // the highest index in the greeting
	has          map[string]place   // the node's place in each scope once it has applied the queue
	follows      map[string]*scope  // the scopes that the node subscribes to, by ID
	portions     map[*split]portion // the node's portions once it has applied the queue
	removalsSent place              // the node has applied the removals of peers up to this place
	due          bool               // Next must look for changes
	look         bool               // the node's settings or subscriptions may have changed
	settings     *api.NetworkSettings
	queue        [][]byte  // encoded pieces that Next has not returned yet
	index        uint64    // the node's raft index once it has applied the queue
	since        time.Time // when the node fell behind; zero if it is up to date
}

// Follow starts the feed of a node. greeting describes the scopes that the node already has.
//
// The feed calls wake whenever Next may have a set to return. It does so from any goroutine, with
// no lock held, and for the first time before Follow returns. wake must not block.
func (f *Feed) Follow(nodeID, zone string, greeting *api.NetworkAck, wake func()) *Subscriber {
	sub := &Subscriber{f: f, nodeID: nodeID, zone: zone, wake: wake, had: map[string]claim{}, has: map[string]place{}, follows: map[string]*scope{},
		portions: map[*split]portion{}, due: true, look: true, since: time.Now()}
	for id, index := range greeting.GetHave() {
		sub.had[id], sub.ahead = claim{index, greeting.GetSums()[id], greeting.GetDigests()[id]}, max(sub.ahead, index)
	}
	f.mu.Lock()
	if f.subscribers[nodeID] == nil {
		f.subscribers[nodeID] = map[*Subscriber]bool{}
	}
	f.subscribers[nodeID][sub] = true
	// The removal of a peer must also wake a node that still waits for its first set.
	peers := f.world.scope(network.PeersScope(zone))
	sub.follows[peers.id], peers.subscribers[sub] = peers, struct{}{}
	f.mu.Unlock()
	wake()
	return sub
}

// Close ends the feed of the node.
func (sub *Subscriber) Close() {
	sub.f.mu.Lock()
	defer sub.f.mu.Unlock()
	for _, s := range sub.follows {
		delete(s.subscribers, sub)
	}
	sub.endWait()
	all := sub.f.subscribers[sub.nodeID]
	if delete(all, sub); len(all) == 0 {
		delete(sub.f.subscribers, sub.nodeID)
	}
}

// Set is an encoded api.NetworkSet. The concatenation of Parts is the message. Sets share their
// parts, so callers must not modify them.
type Set struct {
	Index uint64 // the node's raft index after this set; 0 if more sets follow
	Parts [][]byte
	Since time.Time // when the feed saw the set's first change
}

// finish makes s the last set of an update.
func (s *Set) finish(index uint64) {
	s.Index = index
	s.Parts = append(s.Parts, protowire.AppendVarint(protowire.AppendTag(nil, setIndex, protowire.VarintType), index))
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
func (sub *Subscriber) FarBehind() bool {
	sub.f.mu.Lock()
	defer sub.f.mu.Unlock()
	w, lacks := sub.f.world, 0
	if len(sub.queue) > 0 || !sub.due || sub.ahead > w.index {
		return len(sub.queue) > 0
	}
	for _, id := range w.follows(sub.nodeID) {
		if s := w.scopes[id]; s != nil {
			lacks += sub.lacks(s)
		}
	}
	return lacks >= manyEntries
}

// lacks estimates how many entries of s the node lacks. The result is 0 only if the node lacks
// none. The caller holds Feed.mu.
func (sub *Subscriber) lacks(s *scope) int {
	return s.countSince(sub.placeIn(s)) + sub.countPortions(s)
}

// hasCopy reports whether the node has a copy of s, or will have one after the queue.
func (sub *Subscriber) hasCopy(s *scope) bool {
	at, known := sub.has[s.id]
	return known && at != nowhere || sub.had[s.id].index != 0
}

// placeIn returns the place of the node's copy of s. The caller holds Feed.mu, and the node is not
// ahead of this manager.
func (sub *Subscriber) placeIn(s *scope) place {
	if at, known := sub.has[s.id]; known {
		return at
	}
	c, hasCopy := sub.had[s.id]
	if !hasCopy {
		return nowhere
	}
	if len(s.splits) > 0 {
		c = sub.assumePortions(s, c)
	}
	if sub.has[s.id] = s.placeOf(c); s.id == network.PeersScope(sub.zone) {
		sub.removalsSent = sub.has[s.id]
	}
	return sub.has[s.id]
}

// Next returns the next set for the node. The node must have acknowledged all earlier sets. If Next
// returns nil, there is nothing to send until the feed calls wake.
func (sub *Subscriber) Next() *Set {
	sub.f.mu.Lock()
	defer sub.f.mu.Unlock()
	w := sub.f.world
	if w.index == 0 {
		return nil // the feed has not read the store yet
	}
	set := &Set{Since: sub.since}
	if len(sub.queue) == 0 && (!sub.due || !sub.fill()) {
		return nil
	}
	for size := 0; len(sub.queue) > 0 && size < setBytes; sub.queue = sub.queue[1:] {
		size += len(sub.queue[0])
		set.Parts = append(set.Parts, sub.queue[0])
	}
	if len(sub.queue) == 0 {
		set.finish(sub.index)
		sub.removalsSent = max(sub.removalsSent, sub.has[network.PeersScope(sub.zone)])
		if sub.queue = nil; !sub.due {
			sub.since = time.Time{}
		}
	}
	return set
}

// fill queues the updates that the node lacks. It returns false if there is nothing to send: the
// node is up to date or ahead of this manager, its record is gone, or its zone has changed since
// the session began.
func (sub *Subscriber) fill() bool {
	w, v := sub.f.world, sub.f.view()
	n := v.Node(sub.nodeID)
	if n == nil || n.GetZone() != sub.zone {
		return false // after a change of zone, the node gets a new certificate and a new session
	}
	if sub.ahead > w.index {
		sub.wait()
		return false
	}
	if sub.look {
		sub.look = false
		now := settingsOf(v.Cluster(), v.Zone(sub.zone), n, v.BlocksByNode(sub.nodeID), w.poolsOf(v.Cluster(), sub.zone))
		if !proto.Equal(now, sub.settings) {
			sub.settings = now
			sub.queue = append(sub.queue, field(setSettings, now))
		}
		sub.choose(w.follows(sub.nodeID))
	}
	if peers := sub.follows[network.PeersScope(sub.zone)]; peers != nil && !sub.hasCopy(peers) {
		sub.removalsSent = peers.end()
	}
	for id, s := range sub.follows {
		if at := sub.placeIn(s); id == network.PortsScope(sub.zone) {
			sub.queue = append(sub.queue, sub.withPortions(s, at, w.index)...)
		} else {
			sub.queue = append(sub.queue, s.since(at, w.index)...)
		}
		sub.has[id] = s.end()
	}
	sub.had, sub.due = nil, false
	if len(sub.queue) == 0 && sub.index == w.index {
		sub.since = time.Time{}
		return false
	}
	sub.index = w.index
	return true
}

// wait starts a timer that lets this manager send its older state to the node after aheadMax. The
// caller holds Feed.mu.
func (sub *Subscriber) wait() {
	if sub.f.ahead[sub] != nil {
		return
	}
	sub.f.ahead[sub] = time.AfterFunc(aheadMax, func() {
		sub.f.mu.Lock()
		sub.endWait()
		sub.f.mu.Unlock()
		sub.wake()
	})
}

// endWait stops the timer of wait and allows sending to the node. The caller holds Feed.mu.
func (sub *Subscriber) endWait() {
	if timer := sub.f.ahead[sub]; timer != nil {
		timer.Stop()
		delete(sub.f.ahead, sub)
	}
	sub.ahead = 0
}

// choose subscribes the node to the given scopes, and tells it to drop all its other scopes.
func (sub *Subscriber) choose(ids []string) {
	next := map[string]*scope{}
	for _, id := range ids {
		s := sub.f.world.scope(id)
		next[id] = s
		s.subscribers[sub] = struct{}{}
	}
	for id, s := range sub.follows {
		if next[id] != s {
			delete(s.subscribers, sub)
		}
	}
	drop := func(id string) {
		if next[id] == nil {
			sub.queue = append(sub.queue, field(setScopes, &api.NetworkScope{Id: id, Dropped: true}))
			delete(sub.had, id)
			delete(sub.has, id)
		}
	}
	for id := range sub.had {
		drop(id)
	}
	for id := range sub.has {
		drop(id)
	}
	sub.follows = next
}
