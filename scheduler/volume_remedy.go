package scheduler

import (
	"fmt"
	"slices"
	"strings"

	"warden/internal/placing/volumehint"
	"warden/internal/shellword"
)

// A tie is a volume that keeps a task on certain nodes.
type tie struct {
	name    string
	nodes   set
	follows bool
}

// volumeRemedy returns advice for an unplaced task that volumes tie to certain nodes, or "" if no
// volume ties the task. last is the last filter that rejected a node. The advice begins with the
// way that keeps the data. The commands that delete it follow as far as they fit into room bytes.
func (p *placer) volumeRemedy(g *Group, last filter, room int) string {
	if last == diskFull {
		return ": make room on that disk"
	}
	if p.zones[g.Zone] == nil {
		return ""
	}
	var ties []tie
	common := slices.Clone(p.zones[g.Zone])
	for i := range g.Volumes {
		if bound := p.bind(newSet(len(p.nodes)), g, &g.Volumes[i]); bound != nil {
			ties = append(ties, tie{g.Volumes[i].Name, bound, g.Volumes[i].Follows})
			common.keep(bound)
		}
	}
	var text string
	switch {
	case len(ties) == 0:
		return ""
	case common.empty() && slices.ContainsFunc(ties, func(t tie) bool { return p.mayBeLocked(t.nodes) }), p.mayBeLocked(common):
		return ": " + volumehint.Unlock
	case common.empty():
		text = ": the task's volumes must be on one node" + p.gather(ties)
	case last == elsewhere:
		text = ": a volume is being removed"
	default:
		for _, t := range ties { // Copies on other nodes do not block the task.
			t.nodes.keep(common)
		}
		text = ": " + p.keepData(g, last, common.nth(0), ties)
	}
	// Never offer to delete data that the task only follows.
	ties = slices.DeleteFunc(ties, func(t tie) bool { return t.follows })
	return text + p.deletions(ties, last == elsewhere, room-len(text))
}

// mayBeLocked reports whether one of the nodes is silent, and may only wait for the unlock key.
func (p *placer) mayBeLocked(nodes set) bool {
	for i := range nodes.all {
		if p.nodes[i].Autolocks && !p.ready.has(i) {
			return true
		}
	}
	return false
}

// keepData says how the task can run with the volumes that it has on node from.
func (p *placer) keepData(g *Group, last filter, from int, ties []tie) string {
	var names []string
	for _, t := range ties {
		names = append(names, t.name)
	}
	to, obstacle := p.destination(g, from)
	// A node without root can neither run the task nor send the data.
	if p.nodes[from].Rootless && p.ready.has(from) {
		do := "run `warden convert --to-root` on that node and make it active, because its daemon cannot use volumes without root"
		if to == "" || obstacle != "" {
			return do + ". If the data is lost, restore a backup of the volume there"
		}
		return do + ". If the data is lost, restore a backup with " + volumehint.Restore(to, "SERVICE.SLOT", names[0]) +
			", and then remove the volume from node " + p.ref(from)
	}
	do := "make the task fit on that node"
	switch {
	case !p.ready.has(from):
		do = "start that node"
	case last == moving:
		do = "keep that node in its zone"
	case last == inactive:
		do = "activate that node with `wardenctl node update --availability active " + shellword.Quote(p.ref(from)) + "`"
	}
	switch {
	case to == "" && !p.ready.has(from):
		return do + ". If its host is dead or stolen, follow docs/start/incident.md"
	case to == "":
		return do
	case obstacle != "" && !p.ready.has(from):
		return fmt.Sprintf("%s. If it is lost for good, and node %s has your restored backup, "+
			"run `wardenctl volume confirm --node %s --for SERVICE.SLOT %s`, and then remove the lost node", do, to, shellword.Quote(to), obstacle)
	case obstacle != "":
		return fmt.Sprintf("%s. Node %s could take the task, but has another volume %s, which no service owns. "+
			"To make room there, back that volume up and remove it", do, to, obstacle)
	case !p.ready.has(from):
		return do + ". If it is lost for good, restore a backup with " + volumehint.Restore(to, "", names[0])
	}
	return "move the data with " + volumehint.Move(p.ref(from), to, names...) + ", or " + do
}

// destination returns the least busy node that could take the task and its volumes from node from,
// or "". If an unused volume is in the way on all such nodes, obstacle names that volume.
func (p *placer) destination(g *Group, from int) (node, obstacle string) {
	if slices.ContainsFunc(g.Volumes, func(v Volume) bool { return strings.Contains(v.Name, "{{") }) {
		return "", "" // Each node has its own name for the volume.
	}
	bare, left := *g, slices.Clone(p.zones[g.Zone])
	bare.Volumes = nil
	left.drop(from)
	p.refusals(&bare, left, nil)
	best, least := -1, [3]int{}
nodes:
	for i := range left.all {
		n, blocking, blocked, copies := &p.nodes[i], "", 0, 0
		for _, need := range g.Volumes {
			if v := p.volume(need.Name); slices.Contains(n.Replaceable, need.Name) {
				copies++
			} else if v[VolumeTaken].has(i) || v[VolumeClosed].has(i) {
				continue nodes
			} else if v[VolumeFree].has(i) {
				blocking, blocked = need.Name, 1
			}
		}
		if cost := [3]int{blocked, copies, n.tasks}; n.room(g) == fits && (best < 0 || slices.Compare(cost[:], least[:]) < 0) {
			best, least, obstacle = i, cost, blocking
		}
	}
	if best < 0 {
		return "", ""
	}
	return p.ref(best), obstacle
}

// gather returns the next move that brings the volumes to the node of the first one.
func (p *placer) gather(ties []tie) string {
	to := ties[0].nodes.nth(0)
	for _, t := range ties {
		if !t.nodes.has(to) {
			return ", so run " + volumehint.Move(p.ref(t.nodes.nth(0)), p.ref(to), t.name)
		}
	}
	return ""
}

// deletions names each volume that must be removed before the task can run elsewhere, within room
// bytes. If apart is true, removing one volume lets the task run on the node of the other.
func (p *placer) deletions(ties []tie, apart bool, room int) string {
	const more = " and 10000 more"
	text, joint, left := "", ". To start empty instead, delete the data with ", 0
	for _, t := range ties {
		if apart && text != "" {
			joint = ", or "
		}
		for i := range t.nodes.all {
			if left > 0 {
				left++
			} else if command := joint + volumehint.Delete(p.ref(i), t.name); len(text)+len(command)+len(more) > room {
				left = 1
			} else {
				text, joint = text+command, " and "
			}
		}
	}
	if text != "" && left > 0 {
		return fmt.Sprintf("%s and %d more", text, left)
	}
	return text
}

// ref returns the host name of node i, or its ID if another node of its zone has the same name.
func (p *placer) ref(i int) string {
	n := &p.nodes[i]
	name, _ := value(n.Node, "node.hostname")
	for _, other := range p.having("node.hostname")[name] {
		if int(other) != i && p.nodes[other].Zone == n.Zone {
			return n.ID
		}
	}
	return n.Hostname
}
