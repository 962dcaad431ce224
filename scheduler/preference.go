package scheduler

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"strings"

	"warden"
)

// CheckSpread returns a CodeInvalid error unless tasks can be spread over the values of key. Valid
// keys are those of constraints: node.labels.NAME, engine.labels.NAME, and the attributes of a
// node.
func CheckSpread(key string) error {
	if IsAttribute(key) {
		return nil
	}
	name, ok := strings.CutPrefix(key, nodeLabel)
	if !ok {
		name, ok = strings.CutPrefix(key, engineLabel)
	}
	if !ok || name == "" || len(name) > warden.LabelKeyMax || strings.Contains(name, " ") || !warden.Printable(name) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "parsing placement preference", "%q is not a node label or an attribute of nodes", warden.Clip(key)),
			"write spread=node.labels.NAME or spread=engine.labels.NAME, or spread over one of "+strings.Join(attributes, ", "))
	}
	return nil
}

var attributes = []string{"node.id", "node.hostname", "node.role", ipKey, "node.platform.os", "node.platform.arch"}

// IsAttribute reports whether key names something that every node has, such as node.id, as opposed
// to a label.
func IsAttribute(key string) bool { return slices.Contains(attributes, key) }

// partition groups the nodes by their values for a list of labels. A node that lacks a label has
// the value "" for it.
type partition struct {
	all  []branch // ordered by the first node of each branch
	of   []int32  // for each node, the index of its branch in all
	used []int32  // the indexes of the branches that have tasks of the current service
}

// branch is a set of nodes with the same label values. tasks is the number of tasks that the
// current service has on these nodes.
type branch struct {
	nodes set
	tasks int
}

// partition returns the nodes grouped by their values for the given labels. The result is cached.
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

// count adds tasks to the task count of the branch that contains node i.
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

// divide looks up one partition for each label that the group spreads over, and counts the
// service's existing tasks in each branch.
func (x *batch) divide() {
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

// prefer places tasks on the nodes in the set among and spreads them evenly over the values of the
// labels in g.Spreads[depth:]. It returns the number of tasks placed.
//
// The result is the same as if the tasks were placed one at a time. Each task goes to the label
// value with the fewest tasks, and the strategy breaks ties by choosing the best node.
func (x *batch) prefer(depth int, among set, ids []string) int {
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
			open.without(best) // these nodes have no room
			continue
		}
		done++
		open.keep(x.fit)
	}
	return done
}

// fewest narrows s to the nodes of the branches with the fewest tasks. It uses free as scratch
// space.
func (p *partition) fewest(s, free set) {
	if len(p.used) == 0 {
		return
	}
	if len(p.used) > manyBranches {
		p.fewestByNode(s)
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

// manyBranches is the number of branches beyond which a pass over the nodes costs less than a pass
// over the bitmap of each branch. With spread=node.id, each node is a branch.
const manyBranches = 64

// fewestByNode has the same result as fewest, at a cost that does not depend on the number of
// branches.
func (p *partition) fewestByNode(s set) {
	least, from := math.MaxInt, 0 // from is the first node with least tasks
	for w, word := range s {
		for ; word != 0; word &= word - 1 {
			i := w<<6 | bits.TrailingZeros64(word)
			if tasks := p.all[p.of[i]].tasks; tasks > least {
				s.drop(i)
			} else if tasks < least {
				least, from = tasks, i
			}
		}
	}
	// All nodes before from have more tasks.
	clear(s[:from>>6])
	s[from>>6] &^= 1<<(from&63) - 1
}

// level places tasks in bulk, so that each label value with room gets the same number of tasks, as
// far as there are enough tasks. It returns the number of tasks placed. The tasks that remain are
// so few that each value gets at most one more.
func (x *batch) level(depth int, among set, ids []string) int {
	inside := newSet(len(x.nodes))
	open := make([]*branch, 0, len(x.parts[depth].all)) // the branches that may have room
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

// height returns the number of tasks to which the emptiest branches can be raised evenly with the
// given number of additional tasks. The branches must be sorted by ascending number of tasks.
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
