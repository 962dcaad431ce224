package feed

import (
	"math/bits"
	"slices"
	"sort"

	"warden/api"
)

// For a large service, each node forwards a published port to a subset of the tasks. This file
// chooses the subsets. They depend only on the replicated state, so all managers choose alike.
//
// Nodes and tasks have keys, which spread evenly over the 32-bit numbers. That range is cut into
// equal groups, and the nodes of a group get the tasks of that group. A replacement has the key of
// the task that it replaces, so it changes no other subset. Only if a group has too few or too many
// ready tasks for its nodes, its border with the next group moves.
const (
	// wholeMax is the size up to which every node gets all tasks of a service.
	wholeMax = 512
	// A group has from groupTasks to twice as many tasks on average. The number of groups doubles
	// at 560, 1,120 and 2,240 tasks, and so on, which are unusual sizes.
	groupTasks = 35
	// Groups share their tasks while they would have fewer than groupReady ready ones on average.
	groupReady = 16
	// A group's nodes give a task at most overloadPercent of its fair share of connections. The
	// task's own node calls it too, which adds at most one part in groupNodes: 123 % in all.
	overloadPercent = 115
	groupNodes      = 16 // the fewest nodes of a group
	groupsMax       = 512
)

// keyOf returns the key for a slot or for a node's number. Multiples of the golden ratio spread
// consecutive numbers more evenly than a hash would (Fibonacci hashing).
func keyOf(number uint64) uint32 { return uint32(number * 0x9e3779b97f4a7c15 >> 32) }

func groupOf(key uint32, groups int) int { return int(uint64(key) * uint64(groups) >> 32) }

// powerOfTwo returns the highest power of two up to n, and at least 1.
func powerOfTwo(n int) int { return 1 << (bits.Len(uint(max(n, 1))) - 1) }

// census counts the nodes of a zone that take subsets, in groupsMax groups.
type census [groupsMax]int

// in returns the number of nodes in each of so many groups.
func (c *census) in(groups int) []int {
	nodes := make([]int, groups)
	for g, n := range c {
		nodes[g*groups/groupsMax] += n
	}
	return nodes
}

// groupsFor returns the number of groups for a service of that size.
func (c *census) groupsFor(size int) int {
	if size <= wholeMax {
		return 1
	}
	groups := min(groupsMax, powerOfTwo(size/groupTasks))
	for groups > 1 && slices.Min(c.in(groups)) < groupNodes {
		groups /= 2
	}
	return groups
}

// border returns the index of the first task that belongs to group g or to a later group.
func border(tasks []*backend, g, groups int) int {
	return sort.Search(len(tasks), func(i int) bool { return groupOf(tasks[i].key, groups) >= g })
}

// divide returns the part of the tasks that each group sends connections to.
func (c *census) divide(tasks []*backend, groups int) [][]*backend {
	nodes, allNodes := c.in(min(groups, powerOfTwo(len(tasks)/groupReady))), c.in(1)[0]
	limits := func(n int) (least, most int) {
		least = (100*len(tasks)*n + overloadPercent*allNodes - 1) / (overloadPercent * allNodes)
		return least, 2 * least
	}
	var restLeast, restMost int // the limits of all later groups together
	for _, n := range nodes {
		least, most := limits(n)
		restLeast, restMost = restLeast+least, restMost+most
	}
	parts, start := make([][]*backend, 0, groups), 0
	for g, n := range nodes {
		least, most := limits(n)
		restLeast, restMost = restLeast-least, restMost-most
		end := max(border(tasks, g+1, len(nodes)), start+least, len(tasks)-restMost)
		end = min(end, start+most, len(tasks)-restLeast)
		for range groups / len(nodes) {
			parts = append(parts, tasks[start:end])
		}
		start = end
	}
	return parts
}

// subsets returns the tasks that each group hears of. A group also hears of those of its own tasks
// that it sends no new connections to, because such a task may still have older ones.
func (c *census) subsets(tasks []*backend, ports []*api.PortConfig, groups int) [][]*backend {
	ready := slices.DeleteFunc(slices.Clone(tasks), func(b *backend) bool { return !b.ready })
	all := c.divide(ready, groups)
	c.divideByPort(all, ready, targetsOf(ports))
	for g := range all {
		var unused []*backend
		zip(all[g], tasks[border(tasks, g, groups):border(tasks, g+1, groups)], func(used, own *backend) {
			switch {
			case used != nil:
			case own.ready:
				unused = append(unused, own.variant(func(e *api.TaskEndpoint) { e.Ready = false }))
			case own.hasRun:
				unused = append(unused, own)
			}
		})
		if unused != nil {
			all[g] = union(all[g], unused)
		}
	}
	return all
}
