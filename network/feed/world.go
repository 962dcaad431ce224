package feed

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/internal/placing/rootless"
	"warden/network"
	"warden/store"
)

// world holds all scopes, and the indexes that are needed to update them incrementally from the
// replicated state. It does no I/O and reads no clock.
type world struct {
	index  uint64 // all changes up to this raft index are applied; 0 at first
	after  uint64 // change.after for the changes of the latest take
	scopes map[string]*scope

	nodes    map[string]node            // by ID
	peers    int                        // the number of nodes that have a tunnel
	hasIPv6  map[string]bool            // by zone; see followIPv6
	networks map[string]*api.Network    // by ID
	services map[string]map[string]bool // by service ID: the scopes that list the service
	// by service ID: the port scopes of other zones that list its tasks
	ports map[string][]string
	// joins holds the pairs of zones that each network or service connects, by its ID.
	joins  map[string][][2]string
	joined map[[2]string]int           // by zone pair: how many networks and services connect it
	tasks  map[string]member           // by ID
	uses   map[string]map[string]*uses // by node ID and network ID
	pools  map[string][]string         // caches the results of poolsOf, by zone
	now    time.Time                   // the time of the latest take

	rosters   map[string]*roster // by service ID
	large     map[*roster]bool   // the rosters that depend on the census
	unsettled map[*roster]bool   // the rosters that the running take has changed
	// caches the tombstones with the newest first, until a peer leaves
	evicted    []*api.Tombstone
	progressed map[string]bool    // the nodes whose tasks have changed since the last announcement
	census     map[string]*census // by zone

	// The fields below describe the effects of the latest take, so that the feed can wake the
	// affected subscribers.
	changed  map[*scope]bool
	touched  map[string]bool // nodes whose settings, networks or tasks may have changed
	zones    map[string]bool // zones in which all nodes count as touched
	every    bool            // all nodes count as touched
	urgent   bool            // a change takes something away that nodes may be using
	peerLeft bool            // a scope has lost a peer
}

// node holds the zone of a node, and the entry that its peers receive.
type node struct {
	zone string
	peer *api.NetworkPeer // nil if the node has no network record
	// takesSubsets is false for a node that needs an upgrade, which may end its connections to a
	// task that moves to another subset.
	takesSubsets bool
}

// member records the node, scopes and endpoint that a task had at its last update.
type member struct {
	node   string
	scopes []string
	// the index of the first record with an address; the view may be ahead of world.index
	placed uint64
	entry  *api.TaskEndpoint // as the scopes of networks have it
}

// uses counts the tasks of one node in one network.
type uses struct {
	tasks int
	until time.Time // if tasks is 0, the node stays subscribed to the network until this time
}

// lingers is how long a node stays subscribed to a network after its last task in that network has
// ended. Without this delay, replacing a task on the same node would make the node download the
// whole scope again.
const lingers = time.Minute

func newWorld() *world {
	return &world{scopes: map[string]*scope{}, nodes: map[string]node{}, networks: map[string]*api.Network{}, services: map[string]map[string]bool{},
		ports: map[string][]string{}, joins: map[string][][2]string{}, joined: map[[2]string]int{}, tasks: map[string]member{}, uses: map[string]map[string]*uses{},
		rosters: map[string]*roster{}, large: map[*roster]bool{}, unsettled: map[*roster]bool{},
		census: map[string]*census{}, progressed: map[string]bool{}, hasIPv6: map[string]bool{}}
}

// take updates the world from v. changes lists the records that differ since the last call, and
// only those are read. A resync reads every record once.
func (w *world) take(v view, changes store.Changes, now time.Time) {
	w.now = now
	first := w.index == 0
	w.after = w.index
	if w.index = max(w.index, changes.Index); changes.Resync {
		w.index = max(w.index, v.Index())
		w.after = max(w.after+1, w.index) - 1
	}
	w.changed, w.touched, w.zones, w.every = map[*scope]bool{}, map[string]bool{}, map[string]bool{}, changes.Resync
	w.urgent, w.peerLeft = false, false
	ids := map[api.Kind]map[string]bool{}
	for _, k := range changes.Keys {
		if ids[k.Kind] == nil {
			ids[k.Kind] = map[string]bool{}
		}
		ids[k.Kind][k.ID] = true
	}
	if changes.Resync {
		ids = w.all(v)
	}
	for id := range ids[api.Kind_KIND_NETWORK] {
		w.network(v, id)
	}
	for id := range ids[api.Kind_KIND_SERVICE] {
		w.service(v, id)
	}
	for id := range ids[api.Kind_KIND_ADDRESS_BLOCK] {
		// A block without a node needs no work here, because the change of its node covers it.
		if b := v.Object(api.Kind_KIND_ADDRESS_BLOCK, id).GetAddressBlock(); b.GetNodeId() != "" {
			w.node(v, b.GetNodeId())
		}
	}
	for id := range ids[api.Kind_KIND_NODE] {
		w.node(v, id)
	}
	for id := range ids[api.Kind_KIND_TASK] {
		w.task(v, id)
	}
	for r := range w.unsettled {
		w.settle(r)
	}
	clear(w.unsettled)
	if w.peerLeft {
		w.evicted = nil
	}
	w.every = w.every || len(ids[api.Kind_KIND_CLUSTER]) > 0 || len(ids[api.Kind_KIND_ZONE]) > 0
	if w.every {
		for _, n := range w.nodes {
			w.followIPv6(v, n.zone)
		}
	}
	if w.every || len(w.zones) > 0 {
		w.pools = map[string][]string{}
	}
	if first {
		// The initial load needs no log, because no node has a copy of an intermediate version.
		for _, s := range w.scopes {
			s.forget(len(s.log))
		}
	}
}

// scopesOf returns the IDs of the scopes that list the task while it has an address.
func (w *world) scopesOf(t *api.Task) []string {
	return append(t.GetSpec().NetworkIDs(), w.ports[t.GetServiceId()]...)
}

// poolsOf returns the prefixes from which task addresses and virtual IPs are allocated: the
// cluster's pools, followed by those subnets of the zone's networks that lie outside the pools.
func (w *world) poolsOf(c *api.Cluster, zone string) []string {
	all, known := w.pools[zone]
	if known {
		return all
	}
	all = slices.Clone(c.GetAddressPools())
	for _, n := range w.networks {
		if n.GetSubnet() != "" && slices.Contains(n.GetZones(), zone) && !api.WithinAny(n.GetSubnet(), c.GetAddressPools()...) {
			all = append(all, n.GetSubnet())
		}
	}
	slices.Sort(all[len(c.GetAddressPools()):])
	w.pools[zone] = all
	return all
}

// all returns the IDs of all records that exist in v or in the world, by kind.
func (w *world) all(v view) map[api.Kind]map[string]bool {
	ids := map[api.Kind]map[string]bool{api.Kind_KIND_NETWORK: known(w.networks), api.Kind_KIND_SERVICE: known(w.services), api.Kind_KIND_NODE: known(w.nodes), api.Kind_KIND_TASK: known(w.tasks)}
	for _, r := range v.Networks() {
		ids[api.Kind_KIND_NETWORK][r.GetId()] = true
	}
	for _, r := range v.Services() {
		ids[api.Kind_KIND_SERVICE][r.GetId()] = true
	}
	for _, r := range v.Nodes() {
		ids[api.Kind_KIND_NODE][r.GetId()] = true
	}
	for _, r := range v.Tasks() {
		if r.GetAddress() != "" {
			ids[api.Kind_KIND_TASK][r.GetId()] = true
		}
	}
	return ids
}

func known[T any](m map[string]T) map[string]bool {
	ids := make(map[string]bool, len(m))
	for id := range m {
		ids[id] = true
	}
	return ids
}

// scope returns the scope with the given ID. It creates an empty scope if none exists.
func (w *world) scope(id string) *scope {
	s := w.scopes[id]
	if s == nil {
		s = newScope(id)
		w.scopes[id] = s
	}
	return s
}

// put sets entry n of scope id to m, or removes the entry if m is nil.
func (w *world) put(id string, n name, m proto.Message) {
	if m == nil && w.scopes[id] == nil {
		return
	}
	s := w.scope(id)
	old := s.entries[n]
	if !s.put(w.after, n, m) {
		return
	}
	task, isTask := old.(*api.TaskEndpoint)
	adds := old == nil || m != nil && isTask && !task.Ready
	w.changed[s], w.urgent, w.peerLeft = true, w.urgent || !adds, w.peerLeft || m == nil && n.kind == aPeer
}

func (w *world) network(v view, id string) {
	old, next := w.networks[id], v.Network(id)
	if next == nil {
		delete(w.networks, id)
		w.join(id, nil) // the scope keeps the record; see removed.go
	} else {
		w.networks[id] = next
		w.join(id, pairs(next.GetZones()))
		w.put(id, name{aNetwork, ""}, networkOf(next))
	}
	// The nodes in the network's zones need the subnet in their settings.
	if old.GetSubnet() != "" || next.GetSubnet() != "" {
		for _, z := range slices.Concat(old.GetZones(), next.GetZones()) {
			w.zones[z] = true
		}
	}
}

// pairs returns all pairs of the zones. The two names in each pair are sorted.
func pairs(zones []string) (out [][2]string) {
	for i, a := range zones {
		for _, b := range zones[i+1:] {
			out = append(out, pair(a, b))
		}
	}
	return out
}

func pair(a, b string) [2]string { return [2]string{min(a, b), max(a, b)} }

// join records the pairs of zones that may exchange packets because of the network or service id,
// and updates the peers of these zones.
func (w *world) join(id string, next [][2]string) {
	old := w.joins[id]
	if slices.Equal(old, next) {
		return
	}
	if w.joins[id] = next; next == nil {
		delete(w.joins, id)
	}
	before := map[[2]string]bool{}
	for _, p := range slices.Concat(old, next) {
		before[p] = w.joined[p] > 0
	}
	for _, p := range next {
		w.joined[p]++
	}
	for _, p := range old {
		if w.joined[p]--; w.joined[p] == 0 {
			delete(w.joined, p)
		}
	}
	for p, was := range before {
		if is := w.joined[p] > 0; is != was {
			w.meet(p[0], p[1], is)
			w.meet(p[1], p[0], is)
		}
	}
}

// meet adds the nodes of zone of to the peers of zone to. If are is false, it removes them.
func (w *world) meet(of, to string, are bool) {
	for id, n := range w.nodes {
		if n.zone == of && n.peer != nil {
			if are {
				w.put(network.PeersScope(to), name{aPeer, id}, w.peerFor(to, n))
			} else {
				w.put(network.PeersScope(to), name{aPeer, id}, nil)
			}
		}
	}
}

// reaches returns the zones with which the given zone may exchange packets, including itself.
func (w *world) reaches(zone string) []string {
	out := []string{zone}
	for p := range w.joined {
		if p[0] == zone {
			out = append(out, p[1])
		} else if p[1] == zone {
			out = append(out, p[0])
		}
	}
	return out
}

func (n node) hasTunnel() bool { return n.peer != nil && n.peer.GetNumber() != rootless.PeerNumber }

func (w *world) node(v view, id string) {
	old, record := w.nodes[id], v.Node(id)
	w.touched[id] = true
	next := node{zone: record.GetZone()}
	if record != nil {
		next.peer = peerOf(record, v.BlocksByNode(id))
		next.takesSubsets = next.hasTunnel() && !record.NeedsUpgrade()
	}
	if old.zone == next.zone && old.takesSubsets == next.takesSubsets && proto.Equal(old.peer, next.peer) {
		return
	}
	w.count(old, -1)
	w.count(next, 1)
	if old.hasTunnel() {
		w.peers--
	}
	if next.hasTunnel() {
		w.peers++
	}
	if old.peer != nil && old.zone != next.zone || next.peer == nil {
		for _, z := range w.reaches(old.zone) {
			w.put(network.PeersScope(z), name{aPeer, id}, nil)
		}
	}
	if record == nil {
		delete(w.nodes, id)
		return
	}
	w.nodes[id] = next
	w.followIPv6(v, next.zone)
	if next.peer != nil {
		for _, z := range w.reaches(next.zone) {
			w.put(network.PeersScope(z), name{aPeer, id}, w.peerFor(z, next))
		}
	}
}

func (w *world) service(v view, id string) {
	s := v.Service(id)
	hasNewRoster := w.publish(id, s)
	entries := map[string]proto.Message{}
	var ports []string
	var joins [][2]string
	if s != nil {
		entries = entriesOf(s)
		for i, z := range answering(s) {
			if i > 0 {
				ports = append(ports, network.PortsScope(z))
				joins = append(joins, pair(s.GetSpec().GetTask().GetZone(), z))
			}
		}
	}
	for scope := range w.services[id] {
		if entries[scope] == nil {
			w.put(scope, name{aService, id}, nil)
		}
	}
	for scope, e := range entries {
		w.put(scope, name{aService, id}, e)
	}
	if w.services[id] = known(entries); s == nil {
		delete(w.services, id)
	}
	w.join(id, joins)
	if slices.Equal(w.ports[id], ports) && !hasNewRoster {
		return
	}
	if w.ports[id] = ports; len(ports) == 0 {
		delete(w.ports, id)
	}
	for _, t := range v.TasksByService(id) {
		w.task(v, t.GetId())
	}
}

func (w *world) task(v view, id string) {
	old, had := w.tasks[id]
	t := v.Task(id)
	next := member{node: t.GetNodeId(), entry: taskOf(t)}
	if next.entry == nil {
		if had {
			w.enrol(v, old.entry.ServiceId, id, t, nil)
			w.leave(id, old, nil)
			w.use(old, member{})
			delete(w.tasks, id)
		}
		return
	}
	// The node must learn the new index even if no entry changes, because the task's start waits
	// for that index. A start seldom waits for a later version of the record, so that index can be
	// sent later.
	next.placed = cmp.Or(old.placed, t.GetMeta().GetIndex())
	if !had || next.placed > w.after {
		w.touched[next.node] = true
	} else {
		w.progressed[next.node] = true
	}
	w.enrol(v, t.GetServiceId(), id, t, next.entry)
	next.scopes = w.scopesOf(t)
	nameless := next.entry
	next.entry = named(nameless, t)
	if had && old.node == next.node && slices.Equal(old.scopes, next.scopes) && proto.Equal(old.entry, next.entry) {
		return
	}
	w.leave(id, old, next.scopes)
	w.standIn(v, t)
	for _, scope := range next.scopes {
		if strings.Contains(scope, "/") {
			w.put(scope, name{aTask, id}, nameless)
		} else {
			w.put(scope, name{aTask, id}, next.entry)
		}
	}
	w.use(old, next)
	w.tasks[id] = next
}

// leave removes the task from its old scopes, except for the scopes in stay.
func (w *world) leave(id string, old member, stay []string) {
	for _, scope := range old.scopes {
		if !slices.Contains(stay, scope) {
			w.put(scope, name{aTask, id}, nil)
		}
	}
}

// use updates the task counts per node and network for a task that changes from old to next.
func (w *world) use(old, next member) {
	for _, id := range next.scopes {
		if strings.Contains(id, "/") {
			continue // the scope is not a network
		}
		if w.uses[next.node] == nil {
			w.uses[next.node] = map[string]*uses{}
		}
		if w.uses[next.node][id] == nil {
			w.uses[next.node][id] = &uses{}
			w.touched[next.node] = true
		}
		w.uses[next.node][id].tasks++
	}
	for _, id := range old.scopes {
		if u := w.uses[old.node][id]; u != nil {
			if u.tasks--; u.tasks == 0 {
				u.until = w.now.Add(lingers)
			}
		}
	}
}

// tidy ends expired subscriptions, removes the unused scopes of deleted networks, and clears the
// cached encodings. It visits every entry of w.uses.
func (w *world) tidy(now time.Time) {
	w.changed, w.touched, w.zones, w.every = nil, map[string]bool{}, nil, false
	w.urgent, w.peerLeft = false, false
	for id, s := range w.scopes {
		if s.dropCaches(); w.networks[id] == nil && !strings.Contains(id, "/") && len(s.subscribers) == 0 && !s.hasTasks() {
			delete(w.scopes, id)
		}
	}
	for id, all := range w.uses {
		maps.DeleteFunc(all, func(net string, u *uses) bool {
			ends := u.tasks == 0 && (u.until.Before(now) || w.networks[net] == nil)
			if ends {
				w.touched[id] = true
			}
			return ends
		})
		if len(all) == 0 {
			delete(w.uses, id)
		}
	}
}

// follows returns the IDs of the scopes that the node must subscribe to.
func (w *world) follows(id string) []string {
	n, is := w.nodes[id]
	if !is || !n.hasTunnel() {
		return nil
	}
	out := []string{network.PeersScope(n.zone), network.PortsScope(n.zone)}
	return slices.AppendSeq(out, maps.Keys(w.uses[id]))
}
