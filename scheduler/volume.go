package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"warden"
)

// Volume is a named volume that a task needs. Volumes of the same name on different nodes hold
// separate data. The task's node is chosen as follows:
//   - If the volume has a Home, the task goes to that node.
//   - Otherwise, if nodes in the zone meet the task's constraints and have a free volume of the
//     name, the task goes to one of them. The task waits if none of them currently fits.
//   - Otherwise the task can go to any node, which creates a new volume.
//
// The task shares a volume with another task only if no other node fits.
type Volume struct {
	Name string
	// Home is the ID of the node that holds the task's existing data, or "" if there is none.
	Home string
	// Near is the ID of a node that the task prefers if it fits there, or "".
	Near string
	// Follows is true if the task only reads the data of others. A free volume then neither ties
	// the task to a node, nor becomes taken.
	Follows bool
}

// VolumeUse says whether a volume on a node is available to a task.
type VolumeUse int

// These are the states of a volume.
const (
	VolumeFree   VolumeUse = iota // no task uses the volume
	VolumeTaken                   // a task uses the volume, or a pending task will return to it
	VolumeClosed                  // the volume is being removed, or holds data of another zone
)

// volume holds, for each VolumeUse, the nodes whose volume of one name is in that state.
type volume [VolumeClosed + 1]set

// volume returns the nodes that have a volume of the given name, and creates the entry if needed.
func (p *placer) volume(name string) *volume {
	v := p.volumes[name]
	if v == nil {
		v = &volume{}
		for use := range v {
			v[use] = newSet(len(p.nodes))
		}
		p.volumes[name] = v
	}
	return v
}

// put records the state of the volume on a node.
func (v *volume) put(node int, use VolumeUse) {
	for _, s := range v {
		s.drop(node)
	}
	v[use].add(node)
}

// bind removes from s the nodes on which the group's task cannot use the volume. If existing data
// ties the task to certain nodes, bind returns those nodes. Otherwise it returns nil.
func (p *placer) bind(s set, g *Group, need *Volume) (bound set) {
	v := p.volumes[need.Name]
	if v != nil {
		s.without(v[VolumeClosed])
	}
	if bound = p.home(need); bound != nil {
		// If the home volume is being removed, s becomes empty. The task gets no other volume until
		// the removal has finished.
		s.keep(bound)
		return bound
	}
	if v == nil || need.Follows {
		return nil
	}
	// A free volume ties the task to a node only if the task's zone, constraints and other volumes
	// allow that node.
	bound = slices.Clone(v[VolumeFree])
	bound.keep(p.zones[g.Zone])
	for i := range g.Constraints {
		p.restrict(bound, &g.Constraints[i])
	}
	for i := range g.Volumes {
		if home := p.home(&g.Volumes[i]); home != nil {
			bound.keep(home)
		}
	}
	if bound.empty() {
		return nil
	}
	s.keep(bound)
	return bound
}

// home returns a set that contains only the volume's home node, or nil if there is no such node.
func (p *placer) home(need *Volume) set { return p.only(need.Home) }

// only returns a set that contains only the node with the ID, or nil if there is no such node.
func (p *placer) only(id string) set {
	i, found := p.find(id)
	if !found {
		return nil
	}
	s := newSet(len(p.nodes))
	s.add(i)
	return s
}

// find returns the index of the node with the ID.
func (p *placer) find(id string) (i int, found bool) {
	return slices.BinarySearchFunc(p.nodes, id, func(n host, id string) int { return cmp.Compare(n.ID, id) })
}

// dropWritten removes the nodes in Group.Written from s.
func (p *placer) dropWritten(s set, g *Group) {
	for _, id := range g.Written {
		if i, found := p.find(id); found {
			s.drop(i)
		}
	}
}

// kept is a free volume that is reserved for a pending task.
type kept struct {
	volume *volume
	node   int
}

// keep reserves one free volume of each name for the group's unplaced task, so that the next task
// does not wait for the same volume.
func (p *placer) keep(g *Group) {
	for i := range g.Volumes {
		need := &g.Volumes[i]
		if p.home(need) != nil {
			continue
		}
		if bound := p.bind(newSet(len(p.nodes)), g, need); bound != nil {
			k := kept{p.volumes[need.Name], bound.nth(0)}
			k.volume.put(k.node, VolumeTaken)
			if p.waits == nil {
				p.waits = make(map[*Group][]kept)
			}
			p.waits[g] = append(p.waits[g], k)
		}
	}
}

// release frees the volumes that keep reserved for the group.
func (p *placer) release(g *Group) {
	for _, k := range p.waits[g] {
		k.volume.put(k.node, VolumeFree)
	}
	delete(p.waits, g)
}

// explainKept calls explain while the volumes that are reserved for the group count as free.
func (p *placer) explainKept(g *Group) warden.Reason {
	for _, k := range p.waits[g] {
		k.volume.put(k.node, VolumeFree)
	}
	reason := p.explain(g)
	for _, k := range p.waits[g] {
		k.volume.put(k.node, VolumeTaken)
	}
	return reason
}

// apart avoids sharing volumes. It narrows s to the nodes on which no other task uses the group's
// volumes, and then to a preferred node, each time provided that a remaining node has room.
func (p *placer) apart(s set, g *Group) {
	if len(g.Volumes) == 0 {
		return
	}
	alone := slices.Clone(s)
	for _, need := range g.Volumes {
		if v := p.volumes[need.Name]; v != nil {
			taken := slices.Clone(v[VolumeTaken])
			if near := p.only(need.Near); near != nil && p.nodes[near.nth(0)].Volumes[need.Name] == VolumeTaken {
				taken.without(near) // Only readers use the volume there.
			}
			alone.without(taken)
		}
	}
	p.narrow(s, alone, g)
	for _, need := range g.Volumes {
		if near := p.only(need.Near); near != nil {
			near.keep(s)
			p.narrow(s, near, g)
		}
	}
}

// narrow replaces s with its subset, if a node of the subset has room for a task of the group.
func (p *placer) narrow(s, subset set, g *Group) {
	for i := range subset.all {
		if p.nodes[i].room(g) == fits {
			copy(s, subset)
			return
		}
	}
}

// whereabouts returns a message that names the nodes in bound as the location of the volume.
func (p *placer) whereabouts(name string, bound set) string {
	const shown = 3
	hosts := p.hostnames(bound)
	text := fmt.Sprintf("volume %q is on node %s", name, strings.Join(hosts[:min(len(hosts), shown)], ", "))
	if len(hosts) > shown {
		text += fmt.Sprintf(" and %d others", len(hosts)-shown)
	}
	return text
}

func (p *placer) hostnames(s set) (all []string) {
	for i := range s.all {
		all = append(all, p.nodes[i].Hostname)
	}
	return all
}
