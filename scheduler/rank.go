package scheduler

import "cmp"

// rank holds the values by which nodes are compared when the tasks of one group are placed.
type rank struct {
	unfit    bool
	service  int
	failures int // 0 if the node has fewer than FailuresMax failures
	tasks    int
	index    int // the node's index in placer.nodes
}

func (a *rank) less(b *rank) bool {
	switch {
	case a.unfit != b.unfit:
		return b.unfit
	case a.service != b.service:
		return a.service < b.service
	case a.failures != b.failures:
		return a.failures < b.failures
	case a.tasks != b.tasks:
		return a.tasks < b.tasks
	}
	return a.index < b.index
}

// compare orders nodes by the strategy's preference, best first. Random has no preference, except
// that nodes on which the service failed come last.
func (s Strategy) compare(a, b *rank) int {
	switch {
	case s == Spread && a.less(b), a.unfit != b.unfit && b.unfit:
		return -1
	case s == Spread, a.unfit != b.unfit:
		return 1
	case s == Random:
		return cmp.Or(cmp.Compare(a.failures, b.failures), cmp.Compare(a.index, b.index))
	}
	return cmp.Or(cmp.Compare(a.failures, b.failures), cmp.Compare(b.tasks, a.tasks), cmp.Compare(a.index, b.index))
}

// sink moves r[i] down until r is a valid heap again, with the best node first. All other elements
// must already be in heap order.
func sink(r []rank, i int) {
	for {
		child := 2*i + 1
		if child >= len(r) {
			return
		}
		if child+1 < len(r) && r[child+1].less(&r[child]) {
			child++
		}
		if !r[child].less(&r[i]) {
			return
		}
		r[i], r[child] = r[child], r[i]
		i = child
	}
}
