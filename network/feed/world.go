package feed

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/network"
	"warden/store"
)

// world is the replicated state as the scopes show it, and what is needed to change them by what changed alone. Pure but for its own fields.
type world struct {
	index  uint64 // all changes up to it are in; 0: it knows nothing yet
	after  uint64 // change.after of the last take
	scopes map[string]*scope

	nodes    map[string]node             // by ID
	peers    int                         // how many of them others can reach
	networks map[string]*api.Network     // by ID
	services map[string]map[string]bool  // scopes that a service is in, by its ID
	ports    map[string][]string         // scopes of published ports that a service's tasks are in, by its ID
	joins    map[string][][2]string      // pairs of zones that a network or service joins, by its ID
	joined   map[[2]string]int           // how many do so
	tasks    map[string]member           // by ID
	uses     map[string]map[string]*uses // of networks, by node and network
	pools    map[string][]string         // what poolsOf returned, by zone
	now      time.Time                   // of the last take

	// What the last take did, for those who follow.
	changed map[*scope]bool
	touched map[string]bool // nodes whose settings, networks or tasks may have changed
	zones   map[string]bool // … and all nodes of these zones
	every   bool            // … and all
}

// node is what others are told of a node, and which zone it is in.
type node struct {
	zone string
	peer *api.NetworkPeer // nil: none
}

// member is a task where it was last put.
type member struct {
	node   string
	scopes []string
	entry  *api.TaskEndpoint
}

// uses counts the tasks of one node in one network.
type uses struct {
	tasks int
	until time.Time // when tasks is 0: the node follows the network until then
}

// lingers is how long a node follows a network after its last task there has gone. A task that is replaced on the same node would otherwise cost
// the node the whole scope again, which it has known until a moment ago.
const lingers = time.Minute

func newWorld() *world {
	return &world{scopes: map[string]*scope{}, nodes: map[string]node{}, networks: map[string]*api.Network{}, services: map[string]map[string]bool{},
		ports: map[string][]string{}, joins: map[string][][2]string{}, joined: map[[2]string]int{}, tasks: map[string]member{}, uses: map[string]map[string]*uses{}}
}

// take makes the world as the view shows it, where changes tells what differs from before. It costs what the changes concern; a resync
// looks at every record once.
func (w *world) take(v view, changes store.Changes, now time.Time) {
	w.now = now
	first := w.index == 0
	w.after = w.index
	if w.index = max(w.index, changes.Index); changes.Resync {
		w.index = max(w.index, v.Index())
		w.after = max(w.after+1, w.index) - 1
	}
	w.changed, w.touched, w.zones, w.every = map[*scope]bool{}, map[string]bool{}, map[string]bool{}, changes.Resync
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
		if b := v.Object(api.Kind_KIND_ADDRESS_BLOCK, id).GetAddressBlock(); b.GetNodeId() != "" { // the others go with their node
			w.node(v, b.GetNodeId())
		}
	}
	for id := range ids[api.Kind_KIND_NODE] {
		w.node(v, id)
	}
	for id := range ids[api.Kind_KIND_TASK] {
		w.task(v, id)
	}
	w.every = w.every || len(ids[api.Kind_KIND_CLUSTER]) > 0 || len(ids[api.Kind_KIND_ZONE]) > 0
	if w.every || len(w.zones) > 0 {
		w.pools = map[string][]string{}
	}
	if first {
		for _, s := range w.scopes { // no node has a copy from before
			s.forget(len(s.log))
		}
	}
}

// scopesOf returns the scopes that the task is in while it has an address.
func (w *world) scopesOf(t *api.Task) []string {
	return append(t.GetSpec().NetworkIDs(), w.ports[t.GetServiceId()]...)
}

// poolsOf returns the prefixes that addresses of tasks and virtual IPs are from, as nodes of the zone know them.
func (w *world) poolsOf(c *api.Cluster, zone string) []string {
	all, known := w.pools[zone]
	if known {
		return all
	}
	all = slices.Clone(c.GetAddressPools())
	for _, n := range w.networks {
		if n.GetSubnet() != "" && slices.Contains(n.GetZones(), zone) && !within(n.GetSubnet(), c.GetAddressPools()) {
			all = append(all, n.GetSubnet())
		}
	}
	slices.Sort(all[len(c.GetAddressPools()):])
	w.pools[zone] = all
	return all
}

func within(subnet string, pools []string) bool {
	s, err := netip.ParsePrefix(subnet)
	return err == nil && slices.ContainsFunc(pools, func(text string) bool {
		p, err := netip.ParsePrefix(text)
		return err == nil && p.Bits() <= s.Bits() && p.Contains(s.Addr())
	})
}

// all returns the IDs of all records that there are, or were.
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

// scope returns the scope, which is empty where nothing was put there since the start.
func (w *world) scope(id string) *scope {
	s := w.scopes[id]
	if s == nil {
		s = newScope(id)
		w.scopes[id] = s
	}
	return s
}

// put makes the entry of the scope m; nil: there is none.
func (w *world) put(id string, n name, m proto.Message) {
	if m == nil && w.scopes[id] == nil {
		return
	}
	if s := w.scope(id); s.put(w.after, n, m) {
		w.changed[s] = true
	}
}

func (w *world) network(v view, id string) {
	old, next := w.networks[id], v.Network(id)
	if next == nil {
		delete(w.networks, id)
		w.join(id, nil)
		w.put(id, name{aNetwork, ""}, nil)
	} else {
		w.networks[id] = next
		w.join(id, pairs(next.GetZones()))
		w.put(id, name{aNetwork, ""}, networkOf(next))
	}
	if old.GetSubnet() != "" || next.GetSubnet() != "" { // its zones have to know it
		for _, z := range slices.Concat(old.GetZones(), next.GetZones()) {
			w.zones[z] = true
		}
	}
}

// pairs returns all pairs of the zones, each in order.
func pairs(zones []string) (out [][2]string) {
	for i, a := range zones {
		for _, b := range zones[i+1:] {
			out = append(out, pair(a, b))
		}
	}
	return out
}

func pair(a, b string) [2]string { return [2]string{min(a, b), max(a, b)} }

// join says which zones may exchange packets because of a network or service.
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

// meet makes the nodes of one zone peers of another's, or ends that.
func (w *world) meet(of, to string, are bool) {
	for id, n := range w.nodes {
		if n.zone == of && n.peer != nil {
			if are {
				w.put(network.PeersScope(to), name{aPeer, id}, n.peer)
			} else {
				w.put(network.PeersScope(to), name{aPeer, id}, nil)
			}
		}
	}
}

// reaches returns the zones whose nodes may exchange packets with those of the zone.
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

func (w *world) node(v view, id string) {
	old, record := w.nodes[id], v.Node(id)
	w.touched[id] = true
	next := node{zone: record.GetZone()}
	if record != nil {
		next.peer = peerOf(record, v.BlocksByNode(id))
	}
	if old.zone == next.zone && (old.peer == nil) == (next.peer == nil) && proto.Equal(old.peer, next.peer) {
		return
	}
	if old.peer != nil {
		w.peers--
	}
	if next.peer != nil {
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
	if next.peer != nil {
		for _, z := range w.reaches(next.zone) {
			w.put(network.PeersScope(z), name{aPeer, id}, next.peer)
		}
	}
}

func (w *world) service(v view, id string) {
	s := v.Service(id)
	entries := map[string]proto.Message{}
	var ports []string
	var joins [][2]string
	if s != nil {
		entries = entriesOf(s)
		for i, z := range answering(s) {
			ports = append(ports, network.PortsScope(z))
			if i > 0 {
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
	if slices.Equal(w.ports[id], ports) {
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
			w.leave(id, old, nil)
			w.use(old, member{})
			delete(w.tasks, id)
		}
		return
	}
	w.touched[next.node] = true // its node has to know that it knows all that its manager does
	next.scopes = w.scopesOf(t)
	if had && old.node == next.node && slices.Equal(old.scopes, next.scopes) && proto.Equal(old.entry, next.entry) {
		return
	}
	w.leave(id, old, next.scopes)
	for _, scope := range next.scopes {
		w.put(scope, name{aTask, id}, next.entry)
	}
	w.use(old, next)
	w.tasks[id] = next
}

// leave takes the task out of the scopes that it was in, but for those that stay.
func (w *world) leave(id string, old member, stay []string) {
	for _, scope := range old.scopes {
		if !slices.Contains(stay, scope) {
			w.put(scope, name{aTask, id}, nil)
		}
	}
}

// use counts a task that moved from one place to another in the networks of its node.
func (w *world) use(old, next member) {
	for _, id := range next.scopes {
		if strings.Contains(id, "/") {
			continue // no network
		}
		if w.uses[next.node] == nil {
			w.uses[next.node] = map[string]*uses{}
		}
		if w.uses[next.node][id] == nil {
			w.uses[next.node][id] = &uses{}
		}
		w.uses[next.node][id].tasks++
		w.touched[next.node] = true
	}
	for _, id := range old.scopes {
		if u := w.uses[old.node][id]; u != nil {
			if u.tasks--; u.tasks == 0 {
				u.until = w.now.Add(lingers)
			}
		}
	}
}

// tidy ends what lingers and has had its time, and forgets what was encoded. It costs a look at each use.
func (w *world) tidy(now time.Time) {
	w.changed, w.touched, w.zones, w.every = nil, map[string]bool{}, nil, false
	for id, s := range w.scopes {
		if s.made = nil; w.networks[id] == nil && !strings.Contains(id, "/") && len(s.followers) == 0 {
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

// follows returns the scopes that the node has a copy of.
func (w *world) follows(id string) []string {
	n, is := w.nodes[id]
	if !is || n.peer == nil {
		return nil
	}
	out := []string{network.PeersScope(n.zone), network.PortsScope(n.zone)}
	for net := range w.uses[id] {
		out = append(out, net)
	}
	return out
}
