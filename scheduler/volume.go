package scheduler

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"warden"
)

// Volume is a named one that a task needs. Each node has its own of a name, with data of its own. The task goes to the node of its home; else to one
// whose volume is free, if there is one in its zone that meets its constraints, whether it fits there at present or not; else to any, where that makes a
// further volume. It shares one that another task has only if no other node fits.
type Volume struct {
	Name string
	Home string // ID of the node whose volume the task comes back to; "": none
}

// VolumeUse says who has a volume of a node.
type VolumeUse int

// The uses of a volume.
const (
	VolumeFree   VolumeUse = iota // nobody
	VolumeTaken                   // a task, or one that waits comes back to it
	VolumeClosed                  // no task gets it: it is being removed, or has data of another zone
)

// volume has the nodes with a volume of one name, by its use.
type volume [VolumeClosed + 1]set

// volume returns where the volumes of the name are.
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

// put says that the node has such a volume.
func (v *volume) put(node int, use VolumeUse) {
	for _, s := range v {
		s.drop(node)
	}
	v[use].add(node)
}

// bind leaves the nodes in s where the group's task may have the volume, and returns those that it is bound to because the data is there; nil: none.
func (p *placer) bind(s set, g *Group, need *Volume) (bound set) {
	v := p.volumes[need.Name]
	if v != nil {
		for w := range s {
			s[w] &^= v[VolumeClosed][w]
		}
	}
	if bound = p.home(need); bound != nil {
		s.keep(bound) // none while its volume is being removed: until that is done, the task gets no other
		return bound
	}
	if v == nil {
		return nil
	}
	// A volume that others have left binds a task only if the task may ever run there.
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

// home returns the node of the volume's home alone; nil where there is none.
func (p *placer) home(need *Volume) set {
	i, found := slices.BinarySearchFunc(p.nodes, need.Home, func(n host, id string) int { return cmp.Compare(n.ID, id) })
	if !found {
		return nil
	}
	s := newSet(len(p.nodes))
	s.add(i)
	return s
}

// kept is a free volume that a waiting task is bound to.
type kept struct {
	volume *volume
	node   int
}

// keep keeps one free volume of each name for the group's task, which waits for it: the next task does not.
func (p *placer) keep(g *Group) {
	for i := range g.Volumes {
		need := &g.Volumes[i]
		if p.home(need) != nil {
			continue
		}
		if bound := p.bind(newSet(len(p.nodes)), g, need); bound != nil {
			k := kept{p.volumes[need.Name], bound.first()}
			k.volume.put(k.node, VolumeTaken)
			if p.waits == nil {
				p.waits = make(map[*Group][]kept)
			}
			p.waits[g] = append(p.waits[g], k)
		}
	}
}

// release gives back what is kept for the group.
func (p *placer) release(g *Group) {
	for _, k := range p.waits[g] {
		k.volume.put(k.node, VolumeFree)
	}
	delete(p.waits, g)
}

// explainKept is explain for a group that free volumes are kept for.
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

// apart leaves those nodes in s that have room for the group's task and none of the volumes that others have, if there are any.
func (p *placer) apart(s set, g *Group) {
	if len(g.Volumes) == 0 {
		return
	}
	alone := slices.Clone(s)
	for i := range g.Volumes {
		if v := p.volumes[g.Volumes[i].Name]; v != nil {
			for w := range alone {
				alone[w] &^= v[VolumeTaken][w]
			}
		}
	}
	for w, word := range alone {
		for ; word != 0; word &= word - 1 {
			if i := w<<6 | bits.TrailingZeros64(word); p.nodes[i].room(g) == fits {
				copy(s, alone)
				return
			}
		}
	}
}

// whereabouts says on which nodes the volume is that binds a task.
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
	for w, word := range s {
		for ; word != 0; word &= word - 1 {
			all = append(all, p.nodes[w<<6|bits.TrailingZeros64(word)].Hostname)
		}
	}
	return all
}

// volumeRemedy says what to do about a task that is bound to volumes, whose nodes the filter kept out last, in at most room bytes; "" where it is bound to
// none. It names each volume that has to be given up for the task to run elsewhere, as far as there is room.
func (p *placer) volumeRemedy(g *Group, last filter, room int) string {
	do := "make it fit there"
	switch last {
	case moving:
		do = "keep that node in its zone"
	case inactive:
		do = "activate that node"
	case down:
		do = "start that node"
	case elsewhere:
		if do = "its volumes have to be on one node"; len(g.Volumes) == 1 {
			do = "it is being removed"
		}
	}
	if p.zones[g.Zone] == nil {
		return ""
	}
	common := slices.Clone(p.zones[g.Zone])
	binds := make([]set, len(g.Volumes))
	for i := range g.Volumes {
		if binds[i] = p.bind(newSet(len(p.nodes)), g, &g.Volumes[i]); binds[i] != nil {
			common.keep(binds[i])
		}
	}
	text, joint, left := ": "+do+", or give the data up with ", "", 0
	for i, bound := range binds {
		if bound == nil {
			continue
		}
		if last != elsewhere { // what other nodes have does not hold the task up
			bound.keep(common)
		} else if joint != "" { // without one of its volumes, it goes to the other
			joint = ", or "
		}
		for _, host := range p.hostnames(bound) {
			const more = " and 10000 more"
			command := fmt.Sprintf("%s`wardenctl volume rm --force --node %s %s`", joint, host, g.Volumes[i].Name)
			if joint = " and "; left > 0 || len(text)+len(command)+len(more) > room {
				left++
				continue
			}
			text += command
		}
	}
	switch {
	case joint == "" || left > 0 && !strings.Contains(text, "`"):
		return ""
	case left > 0:
		return fmt.Sprintf("%s and %d more", text, left)
	}
	return text
}
