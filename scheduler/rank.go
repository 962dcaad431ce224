package scheduler

import "cmp"

// rank is where a node stands for the tasks of one group.
type rank struct {
	unfit    bool
	service  int
	failures int // 0 below FailuresMax
	tasks    int
	index    int // in the placer's order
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

// compare orders nodes as the strategy takes them. Random takes them in no order but that those come last where the service failed.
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

// sink brings the heap in order, the best node first, where only r[i] may stand too high.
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
