package scheduler

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"warden"
)

// Place gives as many tasks as it can a node, group after group, and for each other task the reason. Of the nodes that fit, those come first whose
// value of the label that the group spreads over first has the fewest tasks of the service, then the same for its further labels. Among these the
// strategy chooses. Spread takes the node with the fewest tasks of the service, then one with fewer recent failures of it where they are FailuresMax
// or more, then one with fewer tasks at all, then the lower ID. Binpack takes the one with the most tasks. Nodes that are unfit for the service come
// last: other failures say more of the service than of the node, and do not keep its tasks together. What it placed counts for what it places next,
// and a task that is to be with another waits until all others are placed; its arguments are not changed.
//
// Cost: for a group a 64th of the number of nodes in the zone for each constraint and each number of tasks that nodes hold; for a
// task little more, but where the service has tasks on all nodes that fit already: then one look at each and a logarithm of their
// number. Pure.
func Place(nodes []Node, groups []Group) (placed []Placement, unplaced []Unplaced) {
	p, all := newPlacer(nodes), 0
	for i := range groups {
		all += len(groups[i].TaskIDs)
	}
	placed = make([]Placement, 0, all)
	done := make([]int, len(groups))
	for i := range groups {
		done[i] = p.group(&groups[i], groups[i].TaskIDs, &placed)
	}
	p.join(groups, done, &placed)
	var last *Group // whose reason it is
	var reason warden.Reason
	for i := range groups { // now that all is placed: the reasons hold after the call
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

// host is a node and what is left of it.
type host struct {
	*Node
	cpu, memory int64 // free
	tasks       int
	addresses   int           // that tasks have taken
	ports       map[Port]bool // that tasks placed by this call have taken
	generic     []Generic     // free, of the kinds that were asked for
}

// placer holds the nodes and what Place has decided so far. Sets of nodes are bits by index.
type placer struct {
	nodes      []host // those that are favoured first, then by ID
	zones      map[string]set
	ready      set
	active     set
	staying    set     // in their zone
	levels     []level // by the number of tasks that a node holds; AssignTasksMax or more: the last
	lowest     int     // no level below has a node
	services   map[string]*service
	values     map[string]map[string][]int32 // by the key of a constraint, then by value: which nodes have it
	addrs      []netip.Addr                  // of the nodes; nil until a constraint asks
	meet       map[Constraint]set            // the nodes that meet a constraint; at most meetMax
	able       map[Needs]set                 // the nodes that can do all of it
	runs       map[string]set                // the nodes with one of the platforms, each with a space behind it
	partitions map[string]*partition         // by the keys of the labels, joined by zero bytes
	has        map[Affinity]*company         // the nodes with such a task
	bars       map[Affinity]set              // the nodes with a task that must not be with such a one
	volumes    map[string]*volume            // by name
	waits      map[*Group][]kept             // what is kept for groups that found no node

	fit    set    // scratch of group and explain: the nodes that a task of the group at hand may still go to
	known  set    // of the group at hand: nodes with tasks or many failures of its service. Empty between groups
	copies []int  // of the group at hand: the tasks of its service, by node. Zero between groups
	round  round  // memory of begin
	ranked []rank // scratch of group
	open   set    // scratch of prefer, between its calls of itself
	best   set    // the same
	free   set    // scratch of fewest
	key    []byte // scratch of made and partition
}

// service is what the nodes have of one service. A map without entries may be nil: most services have no failures.
type service struct {
	tasks    []share        // each node once. During a round, placer.copies has the numbers
	failures map[int32]int  // how many failures, FailuresMax or more
	unfit    map[int32]bool // of those with failures
}

// share is how many tasks of a service a node has.
type share struct{ node, tasks int32 }

func newPlacer(nodes []Node) *placer {
	p := &placer{nodes: make([]host, len(nodes)), zones: make(map[string]set), services: make(map[string]*service), values: make(map[string]map[string][]int32), meet: make(map[Constraint]set), able: make(map[Needs]set), runs: make(map[string]set), partitions: make(map[string]*partition), has: make(map[Affinity]*company), bars: make(map[Affinity]set), volumes: make(map[string]*volume),
		ready: newSet(len(nodes)), active: newSet(len(nodes)), staying: newSet(len(nodes)), fit: newSet(len(nodes)), known: newSet(len(nodes)), open: newSet(len(nodes)), best: newSet(len(nodes)), free: newSet(len(nodes)), copies: make([]int, len(nodes))}
	for i := range nodes {
		n := &nodes[i]
		p.nodes[i] = host{Node: n, cpu: max(0, n.NanoCPUs-n.UsedNanoCPUs), memory: max(0, n.MemoryBytes-n.UsedMemoryBytes), tasks: n.Tasks, addresses: n.UsedAddresses}
	}
	slices.SortFunc(p.nodes, func(a, b host) int { return cmp.Or(cmp.Compare(b.Favour, a.Favour), strings.Compare(a.ID, b.ID)) })
	for i := range p.nodes {
		n := &p.nodes[i]
		if p.zones[n.Zone] == nil {
			p.zones[n.Zone] = newSet(len(nodes))
		}
		p.zones[n.Zone].add(i)
		if n.Ready {
			p.ready.add(i)
		}
		if n.Active {
			p.active.add(i)
		}
		if !n.Moving {
			p.staying.add(i)
		}
		p.put(i, n.tasks, 1)
		for a, stays := range n.Has {
			p.with(a).add(i, stays)
		}
		for a := range n.Bars {
			p.without(a).add(i)
		}
		for name, use := range n.Volumes {
			p.volume(name).put(i, use)
		}
		for id, count := range n.ServiceTasks { // each entry is set once: the order does not matter
			if count > 0 {
				s := p.service(id)
				s.tasks = append(s.tasks, share{int32(i), int32(count)})
			}
		}
		for id, count := range n.RecentFailures {
			if count >= FailuresMax {
				p.service(id).failed(int32(i), count, n.Unfit[id])
			}
		}
	}
	return p
}

func (p *placer) service(id string) *service {
	s := p.services[id]
	if s == nil {
		s = &service{}
		p.services[id] = s
	}
	return s
}

// failed notes so many failures on a node, and whether they make it unfit.
func (s *service) failed(node int32, count int, unfit bool) {
	if s.failures == nil {
		s.failures, s.unfit = make(map[int32]int), make(map[int32]bool)
	}
	s.failures[node] = count
	if unfit {
		s.unfit[node] = true
	}
}

// level has the nodes that hold one number of tasks.
type level struct {
	nodes set // nil: none ever did
	size  int
}

// put adds the node to those that hold so many tasks, or removes it with sign -1.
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

// group places the tasks of g with the IDs, from the first on, and returns how many found a node.
func (p *placer) group(g *Group, ids []string, placed *[]Placement) int {
	if len(ids) == 0 || p.zones[g.Zone] == nil || !secretsMayEnter(g) {
		return 0
	}
	copy(p.fit, p.zones[g.Zone])
	p.fit.keep(p.ready)
	p.fit.keep(p.active)
	p.fit.keep(p.staying)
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
	x := p.begin(g, placed)
	x.s.tasks = slices.Grow(x.s.tasks, min(len(ids), len(p.nodes)))
	x.s.dropFull(p.fit, g)
	begins := p.accompany(p.fit, g)
	p.apart(p.fit, g)
	done := 0
	if begins { // the first task decides where the others go
		if done = x.prefer(0, p.fit, ids[:1]); done > 0 {
			p.accompany(p.fit, g)
		}
	}
	if done > 0 || !begins {
		done += x.prefer(0, p.fit, ids[done:])
	}
	if done < len(ids) {
		p.keep(g)
	}
	x.end()
	return done
}

// take gives the node one task of the group.
func (p *placer) take(i int, g *Group, id string, placed *[]Placement) {
	n := &p.nodes[i]
	*placed = append(*placed, Placement{TaskID: id, NodeID: n.ID})
	n.cpu -= max(0, g.NanoCPUs)
	n.memory -= max(0, g.MemoryBytes)
	if g.Needs&Connect != 0 {
		n.addresses++
	}
	for _, v := range g.Volumes {
		p.volume(v.Name).put(i, VolumeTaken)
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

// ableTo returns the nodes that can do all of it.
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

// made returns the nodes that one of the platforms is for.
func (p *placer) made(platforms []string) set {
	p.key = p.key[:0]
	for _, platform := range platforms {
		p.key = append(append(p.key, platform...), ' ')
	}
	s := p.runs[string(p.key)]
	if s == nil {
		s = newSet(len(p.nodes))
		for i := range p.nodes {
			if n := p.nodes[i].Node; slices.Contains(platforms, Platform(n.OS, n.Arch)) {
				s.add(i)
			}
		}
		p.runs[string(p.key)] = s
	}
	return s
}

// restrict leaves the nodes in s that meet the constraint.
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

// meetMax bounds the constraints whose nodes are remembered.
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
			s[w] = ^s[w] // bits behind the last node are in no zone
		}
	}
	return s
}

// having returns which nodes have which value under the key.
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

// sameNeeds reports whether both groups ask the same of a node, so that they are refused for the same reason.
func sameNeeds(a, b *Group) bool {
	return a.Zone == b.Zone && a.NanoCPUs == b.NanoCPUs && a.MemoryBytes == b.MemoryBytes && a.Needs == b.Needs && slices.Equal(a.Constraints, b.Constraints) && slices.Equal(a.Volumes, b.Volumes) && slices.Equal(a.Ports, b.Ports) && a.Remedy == b.Remedy &&
		a.MaxPerNode == b.MaxPerNode && (a.MaxPerNode == 0 || a.ServiceID == b.ServiceID) && slices.Equal(a.Platforms, b.Platforms) && slices.Equal(a.Generic, b.Generic) &&
		slices.Equal(a.Is, b.Is) && slices.Equal(a.With, b.With) && slices.Equal(a.Without, b.Without) &&
		secretsMayEnter(a) == secretsMayEnter(b)
}
