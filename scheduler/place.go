package scheduler

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"warden"
)

// Place assigns a node to as many tasks as possible, one group after another, and returns a reason
// for each remaining task. Each placement counts against the node in later decisions. A task whose
// affinity is not satisfied yet is retried after all other tasks. Place does not modify its
// arguments.
//
// Place takes the node Group.Home if the task fits there. Among the other nodes that fit, it first
// looks at the labels in Group.Spreads, in order, and prefers the label value with the fewest tasks
// of the service. The strategy then chooses among the remaining nodes. Binpack takes the node with
// the most tasks. Spread compares, in this order:
//   - the number of tasks of the service,
//   - the number of recent failures of the service, if there are at least FailuresMax,
//   - the total number of tasks,
//   - the node ID.
//
// Nodes with a short disk come after all others, whatever the labels and the strategy say. Among
// the others, nodes that are unfit for the service (see Node.Unfit) come last. Other failures do
// not override Spread, because they are more likely the fault of the service than of the node.
//
// Sets of nodes are bitmaps. With n nodes, a group costs n/64 operations for each constraint and
// for each distinct number of tasks per node. A task costs little more. If all nodes that fit
// already run the service, the group also costs O(n), and each task O(log n).
func Place(nodes []Node, groups []Group) (placed []Placement, unplaced []Unplaced) {
	return newPlacer(nodes).placeAll(groups)
}

func (p *placer) placeAll(groups []Group) (placed []Placement, unplaced []Unplaced) {
	all := 0
	for i := range groups {
		all += len(groups[i].TaskIDs)
	}
	placed = make([]Placement, 0, all)
	done := make([]int, len(groups))
	for i := range groups {
		done[i] = p.group(&groups[i], groups[i].TaskIDs, &placed)
	}
	p.join(groups, done, &placed)
	var last *Group // the group for which reason was computed
	var reason warden.Reason
	// The reasons are computed after all placements, so that they describe the final state.
	for i := range groups {
		g := &groups[i]
		if done[i] == len(g.TaskIDs) {
			continue
		}
		if last == nil || !sameNeeds(last, g) || p.waits[last] != nil || p.waits[g] != nil {
			last, reason = g, p.explainKept(g)
		}
		for _, id := range g.TaskIDs[done[i]:] {
			unplaced = append(unplaced, Unplaced{TaskID: id, Reason: reason})
		}
	}
	return placed, unplaced
}

// host is a node together with its remaining capacity.
type host struct {
	*Node
	cpu, memory int64 // the amounts that are still free
	tasks       int
	addresses   int           // the number of addresses in use
	ports       map[Port]bool // the ports that tasks placed by this call have taken
	generic     []Generic     // the free amounts of the kinds that were requested so far
}

// placer holds the nodes and the decisions that Place has made so far. A node is identified by its
// index in nodes.
type placer struct {
	nodes   []host // sorted by descending Favour, then by ID
	zones   map[string]set
	ready   set
	active  set
	staying set // the nodes that are not moving to another zone
	// writable holds the nodes whose disks are not full, and short those with a short disk.
	writable, short set
	// levels groups the nodes by their number of tasks. Nodes with warden.AssignTasksMax tasks or
	// more share the last level.
	levels   []level
	lowest   int // all levels below this index are empty
	services map[string]*service
	// values lists the nodes that have each value, by constraint key and then by value.
	values map[string]map[string][]int32
	// addrs holds the nodes' IP addresses. It is nil until a constraint needs them.
	addrs []netip.Addr
	// meet caches the nodes that meet a constraint, for at most meetMax constraints.
	meet map[Constraint]set
	// able caches the results of ableTo.
	able map[Needs]set
	// runs caches the results of made. The key is the list of platforms, each followed by a space.
	runs map[string]set
	// partitions caches the results of partition. The key is the list of label keys, joined by zero
	// bytes.
	partitions map[string]*partition
	// has holds the nodes that run a task which matches the affinity.
	has map[Affinity]*company
	// bars holds the nodes that run a task which has the affinity as an anti-affinity.
	bars    map[Affinity]set
	volumes map[string]*volume // by volume name
	// waits holds the free volumes that are reserved for groups that found no node.
	waits map[*Group][]kept

	// fit holds the nodes that are still candidates for the current group. The methods group and
	// explain use it as scratch space.
	fit set
	// known holds the nodes that have tasks, or at least FailuresMax failures, of the current
	// group's service. It is empty between groups.
	known set
	// copies holds the number of tasks of the current group's service on each node. All entries are
	// zero between groups.
	copies []int
	batch  batch  // reused by begin, to avoid allocations
	ranked []rank // scratch space for batch.rank
	open   set    // scratch space for prefer, not preserved across its recursive calls
	best   set    // scratch space for prefer, like open
	free   set    // scratch space for fewest
	key    []byte // scratch space for made and partition
}

// service holds the tasks and failures of one service, by node. The maps are nil until needed,
// because most services have no failures.
type service struct {
	// tasks has one entry for each node that runs the service. During a batch, the current counts
	// are in placer.copies instead.
	tasks    []taskCount
	failures map[int32]int  // the number of failures, for nodes with at least FailuresMax
	unfit    map[int32]bool // the nodes in failures that are unfit for the service
}

// taskCount is the number of tasks that one service has on one node.
type taskCount struct{ node, tasks int32 }

func newPlacer(nodes []Node) *placer {
	sorted := make([]*Node, len(nodes))
	for i := range nodes {
		sorted[i] = &nodes[i]
	}
	slices.SortFunc(sorted, func(a, b *Node) int { return cmp.Or(cmp.Compare(b.Favour, a.Favour), strings.Compare(a.ID, b.ID)) })
	return placerOf(sorted)
}

// placerOf returns a placer for nodes that are in the order of placer.nodes.
func placerOf(nodes []*Node) *placer {
	p := &placer{nodes: make([]host, len(nodes)), zones: make(map[string]set), services: make(map[string]*service), values: make(map[string]map[string][]int32), meet: make(map[Constraint]set), able: make(map[Needs]set), runs: make(map[string]set), partitions: make(map[string]*partition), has: make(map[Affinity]*company), bars: make(map[Affinity]set), volumes: make(map[string]*volume),
		ready: newSet(len(nodes)), active: newSet(len(nodes)), staying: newSet(len(nodes)), fit: newSet(len(nodes)), known: newSet(len(nodes)), open: newSet(len(nodes)), best: newSet(len(nodes)), free: newSet(len(nodes)), copies: make([]int, len(nodes))}
	p.writable, p.short = newSet(len(nodes)), newSet(len(nodes))
	for i, n := range nodes {
		if p.zones[n.Zone] == nil {
			p.zones[n.Zone] = newSet(len(nodes))
		}
		p.zones[n.Zone].add(i)
		p.enter(i, n)
	}
	return p
}

// enter records the state and the load of n, which is node i. withdraw must undo each entry.
func (p *placer) enter(i int, n *Node) {
	p.nodes[i] = host{Node: n, cpu: max(0, n.NanoCPUs-n.UsedNanoCPUs), memory: max(0, n.MemoryBytes-n.UsedMemoryBytes),
		tasks: n.Tasks, addresses: n.UsedAddresses}
	if n.Ready {
		p.ready.add(i)
	}
	if n.Active {
		p.active.add(i)
	}
	if !n.Moving {
		p.staying.add(i)
	}
	if !n.DiskFull {
		p.writable.add(i)
	}
	if n.ShortDisk != "" {
		p.short.add(i)
	}
	p.put(i, n.Tasks, 1)
	for a, stays := range n.Has {
		p.with(a).add(i, stays)
	}
	for a := range n.Bars {
		p.without(a).add(i)
	}
	for name, use := range n.Volumes {
		p.volume(name).put(i, use)
	}
	// The map's iteration order does not matter, because each service is visited once.
	for id, count := range n.ServiceTasks {
		if count > 0 {
			s := p.service(id)
			s.tasks = append(s.tasks, taskCount{int32(i), int32(count)})
		}
	}
	for id, count := range n.RecentFailures {
		if count >= FailuresMax {
			p.service(id).failed(int32(i), count, n.Unfit[id])
		}
	}
}

func (p *placer) service(id string) *service {
	s := p.services[id]
	if s == nil {
		s = &service{}
		p.services[id] = s
	}
	return s
}

// failed records the number of failures on a node, and whether they make the node unfit for the
// service.
func (s *service) failed(node int32, count int, unfit bool) {
	if s.failures == nil {
		s.failures, s.unfit = make(map[int32]int), make(map[int32]bool)
	}
	s.failures[node] = count
	if unfit {
		s.unfit[node] = true
	}
}

// level is the set of nodes that have the same number of tasks.
type level struct {
	nodes set // nil until the first node is added
	size  int
}

// put adds node i to the level for the given number of tasks if sign is 1, and removes the node
// from that level if sign is -1.
func (p *placer) put(i, tasks, sign int) {
	tasks = max(0, min(tasks, warden.AssignTasksMax))
	for len(p.levels) <= tasks {
		p.levels = append(p.levels, level{})
	}
	l := &p.levels[tasks]
	if l.nodes == nil {
		l.nodes = newSet(len(p.nodes))
	}
	if l.size += sign; sign > 0 {
		l.nodes.add(i)
	} else {
		l.nodes.drop(i)
	}
}

// group places the tasks with the given IDs, which belong to g, in order. It returns the number of
// tasks that got a node.
func (p *placer) group(g *Group, ids []string, placed *[]Placement) int {
	if len(ids) == 0 || p.zones[g.Zone] == nil || !secretsMayEnter(g) {
		return 0
	}
	copy(p.fit, p.zones[g.Zone])
	p.fit.keep(p.ready)
	p.fit.keep(p.active)
	p.fit.keep(p.staying)
	p.fit.keep(p.writable)
	p.fit.keep(p.ableTo(g.Needs))
	for i := range g.Constraints {
		p.restrict(p.fit, &g.Constraints[i])
	}
	if len(g.Platforms) > 0 {
		p.fit.keep(p.made(g.Platforms))
	}
	for i := range g.Volumes {
		p.bind(p.fit, g, &g.Volumes[i])
	}
	p.separate(p.fit, g)
	p.dropWritten(p.fit, g)
	x := p.begin(g, placed)
	x.s.tasks = slices.Grow(x.s.tasks, min(len(ids), len(p.nodes)))
	x.s.dropFull(p.fit, g)
	begins := p.accompany(p.fit, g)
	p.apart(p.fit, g)
	done := 0
	if begins { // the first task's node determines where the others can go
		if done = x.place(ids[:1]); done > 0 {
			p.accompany(p.fit, g)
		}
	}
	if done > 0 || !begins {
		done += x.place(ids[done:])
	}
	if done < len(ids) {
		p.keep(g)
	}
	x.end()
	return done
}

// place places the tasks on the nodes that fit, and returns the number of tasks placed. Nodes with
// a short disk get only the tasks for which the other nodes have no room.
func (x *batch) place(ids []string) (done int) {
	if x.g.Home != "" && len(ids) > 0 {
		home := newSet(len(x.nodes))
		for _, i := range x.having("node.id")[x.g.Home] {
			home.add(int(i))
		}
		home.keep(x.fit)
		home.without(x.short)
		if done = x.prefer(0, home, ids); done == len(ids) {
			return done
		}
	}
	if x.fit.meets(x.short) {
		roomy := slices.Clone(x.fit)
		roomy.without(x.short)
		if done < len(ids) {
			done += x.prefer(0, roomy, ids[done:])
		}
		if done == len(ids) {
			return done
		}
	}
	return done + x.prefer(0, x.fit, ids[done:])
}

// take assigns one task of the group to node i, and subtracts the task's resources from the node.
func (p *placer) take(i int, g *Group, id string, placed *[]Placement) {
	n := &p.nodes[i]
	*placed = append(*placed, Placement{TaskID: id, NodeID: n.ID})
	n.cpu -= max(0, g.NanoCPUs)
	n.memory -= max(0, g.MemoryBytes)
	if g.Needs&Connect != 0 {
		n.addresses++
	}
	for _, v := range g.Volumes {
		if !v.Follows {
			p.volume(v.Name).put(i, VolumeTaken)
		}
	}
	for _, port := range g.Ports {
		if n.ports == nil {
			n.ports = make(map[Port]bool)
		}
		n.ports[port] = true
	}
	for _, r := range g.Generic {
		*n.stock(r.Kind) -= r.Count
	}
	p.put(i, n.tasks, -1)
	n.tasks++
	p.put(i, n.tasks, 1)
}

// ableTo returns the nodes that satisfy all the given needs.
func (p *placer) ableTo(all Needs) set {
	s := p.able[all]
	if s == nil {
		s = newSet(len(p.nodes))
		for i := range p.nodes {
			if p.nodes[i].Can&all == all {
				s.add(i)
			}
		}
		p.able[all] = s
	}
	return s
}

// made returns the nodes whose platform is in platforms.
func (p *placer) made(platforms []string) set {
	p.key = p.key[:0]
	for _, platform := range platforms {
		p.key = append(append(p.key, platform...), ' ')
	}
	s := p.runs[string(p.key)]
	if s == nil {
		s = newSet(len(p.nodes))
		for i := range p.nodes {
			if p.nodes[i].Node.Runs(platforms) {
				s.add(i)
			}
		}
		p.runs[string(p.key)] = s
	}
	return s
}

// restrict removes from s the nodes that do not meet the constraint.
func (p *placer) restrict(s set, c *Constraint) {
	meet := p.meet[*c]
	if meet == nil {
		meet = p.meeting(c)
		if len(p.meet) < meetMax {
			p.meet[*c] = meet
		}
	}
	s.keep(meet)
}

// meetMax is the maximum number of constraints whose matching nodes are cached.
const meetMax = 4096

// meeting returns the nodes that meet the constraint.
func (p *placer) meeting(c *Constraint) set {
	s := newSet(len(p.nodes))
	switch c.key {
	case "":
		return s
	case ipKey:
		if p.addrs == nil {
			p.addrs = make([]netip.Addr, len(p.nodes))
			for i := range p.nodes {
				p.addrs[i] = address(p.nodes[i].Node)
			}
		}
		for i, a := range p.addrs {
			if c.prefix.Contains(a) {
				s.add(i)
			}
		}
	default:
		for _, i := range p.having(c.key)[c.wanted()] {
			s.add(int(i))
		}
	}
	if c.not {
		for w := range s {
			// This also sets the bits beyond the last node. They are harmless, because callers
			// intersect the result with a zone.
			s[w] = ^s[w]
		}
	}
	return s
}

// having returns the nodes grouped by their value for a constraint key.
func (p *placer) having(key string) map[string][]int32 {
	all := p.values[key]
	if all == nil {
		all = make(map[string][]int32)
		p.values[key] = all
		for i := range p.nodes {
			if v, ok := value(p.nodes[i].Node, key); ok {
				all[v] = append(all[v], int32(i))
			}
		}
	}
	return all
}

// sameNeeds reports whether two groups have the same requirements, so that nodes reject both for
// the same reason.
func sameNeeds(a, b *Group) bool {
	return a.Zone == b.Zone && a.NanoCPUs == b.NanoCPUs && a.MemoryBytes == b.MemoryBytes && a.Needs == b.Needs && slices.Equal(a.Constraints, b.Constraints) && slices.Equal(a.Volumes, b.Volumes) && slices.Equal(a.Ports, b.Ports) && a.Remedy == b.Remedy &&
		a.MaxPerNode == b.MaxPerNode && (a.MaxPerNode == 0 || a.ServiceID == b.ServiceID) && slices.Equal(a.Platforms, b.Platforms) && slices.Equal(a.Generic, b.Generic) &&
		slices.Equal(a.Written, b.Written) &&
		a.Unbarred == b.Unbarred && slices.Equal(a.Is, b.Is) && slices.Equal(a.With, b.With) && slices.Equal(a.Without, b.Without) &&
		secretsMayEnter(a) == secretsMayEnter(b)
}
