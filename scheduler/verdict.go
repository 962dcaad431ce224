package scheduler

import (
	"cmp"
	"slices"

	"warden"
)

// Verdict says whether a node would accept a task.
type Verdict struct {
	NodeID string
	Fits   bool
	// Why describes the first filter that rejects the node. Its text is a sentence, such as "the
	// node is down". If the node fits, Why is zero or says that the node is short of disk space.
	Why warden.Reason
}

// judged is a Verdict together with its sort keys.
type judged struct {
	Verdict
	by filter
	// sharing is 1 if the task would have to share a volume on this node but not on some other
	// node.
	sharing int
	short   int // 1 if the node has a short disk
	// branches holds, for each label in Group.Spreads, the number of the service's tasks in this
	// node's branch.
	branches []int
	rank
}

// Explain reports for each node whether the node would accept one more task of the group. The nodes
// that fit come first, in the order in which Place would choose them. The other nodes follow,
// starting with those that passed the most filters. With the Random strategy, the order does not
// predict the choice, because the choice depends on the task's ID.
func Explain(nodes []Node, g Group) []Verdict {
	p := newPlacer(nodes)
	x := p.begin(&g, nil)
	all := make([]judged, len(p.nodes))
	free, one := newSet(len(nodes)), newSet(len(nodes)) // free collects the nodes that fit
	for i := range p.nodes {
		n := &p.nodes[i]
		j := &all[i]
		j.NodeID, j.rank = n.ID, rank{unfit: x.s.unfit[int32(i)], failures: x.s.failures[int32(i)], service: x.copies[i], tasks: n.tasks, index: i}
		var why []refused
		switch {
		case n.Zone != g.Zone:
			why = []refused{{by: otherZone, zone: n.Zone, nodes: 1}}
		case !secretsMayEnter(&g):
			why = []refused{{by: secretZone, zone: n.Zone, nodes: 1}}
		default:
			clear(one)
			one.add(i)
			why = p.refusals(&g, one, nil)
		}
		first := slices.IndexFunc(why, func(r refused) bool { return r.nodes > 0 })
		if j.Fits = first < 0; j.Fits {
			free.add(i)
			if n.ShortDisk != "" {
				j.short, j.Why = 1, warden.Reason{Class: ClassDisk, Text: "the node gets a task only if no other node fits: " + n.ShortDisk}
			}
			for _, part := range x.parts {
				j.branches = append(j.branches, part.all[part.of[i]].tasks)
			}
			continue
		}
		r := why[first]
		j.by, j.Why = r.by, warden.Reason{Class: r.class(), Text: r.sentence(&g)}
	}
	apart := slices.Clone(free)
	p.apart(apart, &g)
	for i := range all {
		if !apart.has(i) {
			all[i].sharing = 1
		}
	}
	slices.SortFunc(all, func(a, b judged) int {
		switch {
		case a.Fits && !b.Fits:
			return -1
		case b.Fits && !a.Fits:
			return 1
		case !a.Fits:
			return cmp.Or(cmp.Compare(b.by, a.by), cmp.Compare(a.index, b.index))
		}
		return cmp.Or(cmp.Compare(a.sharing, b.sharing), cmp.Compare(a.short, b.short),
			slices.Compare(a.branches, b.branches), g.Strategy.compare(&a.rank, &b.rank))
	})
	verdicts := make([]Verdict, len(all))
	for i := range all {
		verdicts[i] = all[i].Verdict
	}
	return verdicts
}
