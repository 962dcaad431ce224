package scheduler

import (
	"cmp"
	"slices"
	"strings"

	"warden"
)

// CheckSpread refuses what is no label of nodes that tasks can be spread over: its key is node.labels.NAME or engine.labels.NAME. Errors: CodeInvalid. Pure.
func CheckSpread(key string) error {
	name, ok := strings.CutPrefix(key, nodeLabel)
	if !ok {
		name, ok = strings.CutPrefix(key, engineLabel)
	}
	if !ok || name == "" || len(name) > warden.LabelKeyMax || strings.Contains(name, " ") || !warden.Printable(name) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "parsing placement preference", "%q is not a label of nodes", warden.Clip(key)),
			"write spread=node.labels.NAME or spread=engine.labels.NAME")
	}
	return nil
}

// partition has the nodes by their values of some labels. A node without a label has the value "".
type partition struct {
	all  []branch // by the first node of each
	of   []int32  // by node: its place in all
	used []int32  // those of all with tasks of the service at hand
}

// branch is the nodes with the same values, and the tasks of the service at hand that they have.
type branch struct {
	nodes set
	tasks int
}

// partition returns the nodes by the values of the labels.
func (p *placer) partition(keys []string) *partition {
	id := strings.Join(keys, "\x00")
	if part := p.partitions[id]; part != nil {
		return part
	}
	part := &partition{of: make([]int32, len(p.nodes))}
	places := make(map[string]int32)
	for i := range p.nodes {
		p.key = p.key[:0]
		for _, k := range keys {
			v, _ := value(p.nodes[i].Node, k)
			p.key = append(append(p.key, v...), 0)
		}
		at, known := places[string(p.key)]
		if !known {
			at = int32(len(part.all))
			places[string(p.key)] = at
			part.all = append(part.all, branch{nodes: newSet(len(p.nodes))})
		}
		part.of[i] = at
		part.all[at].nodes.add(i)
	}
	p.partitions[id] = part
	return part
}

// count notes that the node has so many more tasks of the service.
func (p *partition) count(i, tasks int) {
	b := &p.all[p.of[i]]
	if b.tasks == 0 {
		p.used = append(p.used, p.of[i])
	}
	b.tasks += tasks
}

func (p *partition) reset() {
	for _, at := range p.used {
		p.all[at].tasks = 0
	}
	p.used = p.used[:0]
}

// divide finds the partitions that the group spreads over, and what they have of its service.
func (x *round) divide() {
	for i := range x.g.Spreads {
		part := x.partition(x.g.Spreads[:i+1])
		x.parts = append(x.parts, part)
		for _, on := range x.s.tasks {
			if x.nodes[on.node].Zone == x.g.Zone {
				part.count(int(on.node), int(on.tasks))
			}
		}
	}
}

// prefer gives tasks to the nodes in among so that the values of the group's labels, from the given one on, get the same number, and returns how many it
// placed. Each task goes where it would go alone: to the value with the fewest tasks, and where several have as few, to the best node.
func (x *round) prefer(depth int, among set, ids []string) int {
	if depth == len(x.parts) {
		return x.choose(among, ids)
	}
	done := 0
	if len(ids) > 1 {
		done = x.level(depth, among, ids)
	}
	open, best := x.open, x.best
	copy(open, among)
	open.keep(x.fit)
	for done < len(ids) && !open.empty() {
		copy(best, open)
		for _, p := range x.parts[depth:] {
			p.fewest(best, x.free)
		}
		if x.choose(best, ids[done:done+1]) == 0 {
			open.without(best) // they have no room
			continue
		}
		done++
		open.keep(x.fit)
	}
	return done
}

// fewest leaves the nodes in s whose values have the fewest tasks. It writes to free.
func (p *partition) fewest(s, free set) {
	if len(p.used) == 0 {
		return
	}
	copy(free, s)
	for _, at := range p.used {
		free.without(p.all[at].nodes)
	}
	if !free.empty() {
		copy(s, free)
		return
	}
	least := -1
	for _, at := range p.used {
		if b := &p.all[at]; (least < 0 || b.tasks < least) && b.nodes.meets(s) {
			least = b.tasks
		}
	}
	for _, at := range p.used {
		if b := &p.all[at]; b.tasks > least {
			s.without(b.nodes)
		}
	}
}

// level brings the values to the highest number of tasks that all with room can have, and returns how many tasks that took. Of the others each value
// gets one at most.
func (x *round) level(depth int, among set, ids []string) int {
	inside := newSet(len(x.nodes))
	open := make([]*branch, 0, len(x.parts[depth].all)) // with room, as far as known
	for i := range x.parts[depth].all {
		if b := &x.parts[depth].all[i]; b.nodes.meets(among) {
			open = append(open, b)
		}
	}
	done, fewer := 0, true
	for fewer && len(open) > 0 {
		slices.SortStableFunc(open, func(a, b *branch) int { return cmp.Compare(a.tasks, b.tasks) })
		height, before := height(open, len(ids)-done), len(open)
		open = slices.DeleteFunc(open, func(b *branch) bool {
			want := height - b.tasks
			if want <= 0 {
				return false
			}
			copy(inside, b.nodes)
			inside.keep(among)
			got := x.prefer(depth+1, inside, ids[done:done+want])
			done += got
			return got < want
		})
		fewer = len(open) < before
	}
	return done
}

// height returns how many tasks all branches have that have fewer, once they share so many more. They are in the order of their tasks.
func height(all []*branch, more int) int {
	sum := more
	for i, b := range all {
		sum += b.tasks
		if h := sum / (i + 1); i+1 == len(all) || h <= all[i+1].tasks {
			return h
		}
	}
	return 0
}
