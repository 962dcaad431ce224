package feed

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/network"
)

// Follower is the feed of one session. It tracks which updates the node has and which it still
// needs. Feed.mu guards its fields.
type Follower struct {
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
func (f *Feed) Follow(nodeID, zone string, greeting *api.NetworkAck, wake func()) *Follower {
	fo := &Follower{f: f, nodeID: nodeID, zone: zone, wake: wake, had: map[string]claim{}, has: map[string]place{}, follows: map[string]*scope{},
		portions: map[*split]portion{}, due: true, look: true, since: time.Now()}
	for id, index := range greeting.GetHave() {
		fo.had[id], fo.ahead = claim{index, greeting.GetSums()[id], greeting.GetDigests()[id]}, max(fo.ahead, index)
	}
	f.mu.Lock()
	if f.followers[nodeID] == nil {
		f.followers[nodeID] = map[*Follower]bool{}
	}
	f.followers[nodeID][fo] = true
	// The removal of a peer must also wake a node that still waits for its first set.
	peers := f.world.scope(network.PeersScope(zone))
	fo.follows[peers.id], peers.followers[fo] = peers, struct{}{}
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
func (fo *Follower) FarBehind() bool {
	fo.f.mu.Lock()
	defer fo.f.mu.Unlock()
	w, lacks := fo.f.world, 0
	if len(fo.queue) > 0 || !fo.due || fo.ahead > w.index {
		return len(fo.queue) > 0
	}
	for _, id := range w.follows(fo.nodeID) {
		if s := w.scopes[id]; s != nil {
			lacks += fo.lacks(s)
		}
	}
	return lacks >= manyEntries
}

// lacks estimates how many entries of s the node lacks. The result is 0 only if the node lacks
// none. The caller holds Feed.mu.
func (fo *Follower) lacks(s *scope) int { return s.countSince(fo.placeIn(s)) + fo.countPortions(s) }

// hasCopy reports whether the node has a copy of s, or will have one after the queue.
func (fo *Follower) hasCopy(s *scope) bool {
	at, known := fo.has[s.id]
	return known && at != nowhere || fo.had[s.id].index != 0
}

// placeIn returns the place of the node's copy of s. The caller holds Feed.mu, and the node is not
// ahead of this manager.
func (fo *Follower) placeIn(s *scope) place {
	if at, known := fo.has[s.id]; known {
		return at
	}
	c, hasCopy := fo.had[s.id]
	if !hasCopy {
		return nowhere
	}
	if len(s.splits) > 0 {
		c = fo.assumePortions(s, c)
	}
	if fo.has[s.id] = s.placeOf(c); s.id == network.PeersScope(fo.zone) {
		fo.removalsSent = fo.has[s.id]
	}
	return fo.has[s.id]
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
	if len(fo.queue) == 0 && (!fo.due || !fo.fill()) {
		return nil
	}
	for size := 0; len(fo.queue) > 0 && size < setBytes; fo.queue = fo.queue[1:] {
		size += len(fo.queue[0])
		set.Parts = append(set.Parts, fo.queue[0])
	}
	if len(fo.queue) == 0 {
		set.finish(fo.index)
		fo.removalsSent = max(fo.removalsSent, fo.has[network.PeersScope(fo.zone)])
		if fo.queue = nil; !fo.due {
			fo.since = time.Time{}
		}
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
	if peers := fo.follows[network.PeersScope(fo.zone)]; peers != nil && !fo.hasCopy(peers) {
		fo.removalsSent = peers.end()
	}
	for id, s := range fo.follows {
		if at := fo.placeIn(s); id == network.PortsScope(fo.zone) {
			fo.queue = append(fo.queue, fo.withPortions(s, at, w.index)...)
		} else {
			fo.queue = append(fo.queue, s.since(at, w.index)...)
		}
		fo.has[id] = s.end()
	}
	fo.had, fo.due = nil, false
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
		s.followers[fo] = struct{}{}
	}
	for id, s := range fo.follows {
		if next[id] != s {
			delete(s.followers, fo)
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
