package scheduler

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/internal/namelist"
	"warden/internal/shellword"
)

// refused describes the nodes that one filter rejected.
type refused struct {
	by filter
	at int // the index into Constraints, With or Generic of the group, or into needs
	// for unable and diskFull, one node's problem; for elsewhere, the volume's location
	say   string
	zone  string // for otherZone and secretZone, the zone of the nodes
	nodes int
	free  int64 // for noCPU, noMemory and noGeneric, the largest free amount on any node
	total int64 // the largest capacity of any node, or 0 if no node has reported one
}

// explain returns the reason why no node can take another task of the group, given the placements
// so far. Each node of the group's zone is counted under the first filter that rejects it. The
// reason lists the filters in order. It says nothing about other zones, because the task's record
// keeps the reason, and operators who are limited to the task's zone read it there.
func (p *placer) explain(g *Group) warden.Reason {
	var all []refused
	switch {
	case len(p.nodes) == 0:
		return Unfit(ClassNoNodes, "the cluster has no nodes")
	case p.zones[g.Zone] == nil:
		return Unfit(ClassZone, fmt.Sprintf("zone %q has no nodes", g.Zone))
	case !secretsMayEnter(g):
		all = append(all, refused{by: secretZone, zone: g.Zone, nodes: p.zones[g.Zone].size()})
	default:
		copy(p.fit, p.zones[g.Zone])
		all = p.refusals(g, p.fit, all)
	}
	if len(all) == 0 {
		return Unfit(ClassNoNodes, fmt.Sprintf("zone %q has no nodes", g.Zone))
	}
	last := all[len(all)-1]
	parts := make([]string, len(all))
	for i, r := range all {
		parts[i] = r.text(g)
	}
	reason := Unfit(last.class(), strings.Join(parts, "; "))
	remedy := p.volumeRemedy(g, last.by, ReasonMax-len(reason.Text))
	// If inactive is the last filter that rejected a node, the zone has no active node to use.
	if remedy == "" && last.by == inactive {
		remedy = p.inactiveRemedy(g.Zone)
	}
	if len(reason.Text)+len(remedy) <= ReasonMax {
		reason.Text += remedy
	}
	return reason
}

// inactiveRemedy says what to do if no node of the zone is active. A manager is the last choice.
func (p *placer) inactiveRemedy(zone string) string {
	onManager := ""
	for i := range p.zones[zone].all {
		switch n := &p.nodes[i]; {
		case n.Rootless:
		case n.Role != "manager":
			return ": let a worker take tasks with `wardenctl node update --availability active " + shellword.Quote(n.Hostname) + "`"
		case onManager == "":
			onManager = ". `wardenctl node update --availability active " + shellword.Quote(n.Hostname) +
				"` runs tasks on a manager, where a task that escapes gets every key"
		}
	}
	safe := "Add one, or see in `wardenctl status` whether the workers are in another zone"
	if zone == warden.DefaultZone { // Any other zone was chosen on purpose.
		safe = "If the workers are in another zone, `wardenctl status` says how to move the service, " +
			"usually with `wardenctl service update --zone ZONE SERVICE`. Otherwise add a worker"
	}
	return ": zone " + zone + " has no worker. " + safe + onManager
}

var classes = [...]string{otherZone: ClassZone, secretZone: ClassSecretZone, elsewhere: ClassVolume, moving: ClassInactive, inactive: ClassInactive, down: ClassDown,
	constraint: ClassConstraint, platform: ClassPlatform, lonely: ClassAffinity, barred: ClassAffinity,
	enough: ClassMaxPerNode, written: ClassWriter, diskFull: ClassDisk, portTaken: ClassPort, full: ClassFull,
	noAddress: ClassAddress, noCPU: ClassCPU, noMemory: ClassMemory, noGeneric: ClassGeneric}

func (r refused) class() string {
	if r.by == unable {
		return needs[r.at].class
	}
	return classes[r.by]
}

// UsedUp is the message for nodes that have no free address for a task. It includes the remedy.
const UsedUp = "the address pools of the cluster are used up, add one with `wardenctl swarm update --addr-pool-add PREFIX`"

// Unfit returns the reason for a task that fits on no node. The text is truncated to ReasonMax
// bytes.
func Unfit(class, why string) warden.Reason {
	text := "no suitable node (" + why + ")"
	if len(text) > ReasonMax {
		text = warden.Cut(text, ReasonMax-len("…")) + "…"
	}
	return warden.Reason{Class: class, Text: text}
}

// refusals runs the filters on the nodes in the set left. For each filter that rejects a node, it
// appends an entry to the slice all. All nodes in left must be in the group's zone. refusals
// modifies left.
func (p *placer) refusals(g *Group, left set, all []refused) []refused {
	before := left.size()
	count := func(by filter, at int) {
		after := left.size()
		if after < before {
			all = append(all, refused{by: by, at: at, nodes: before - after})
		}
		before = after
	}
	for i := range g.Volumes {
		need := &g.Volumes[i]
		bound := p.bind(left, g, need)
		after := left.size()
		if bound != nil {
			all = append(all, refused{by: elsewhere, say: p.whereabouts(need.Name, bound), nodes: before - after})
		} else if after < before {
			all = append(all, refused{by: elsewhere, say: fmt.Sprintf("volume %q is being removed or holds data of another zone", need.Name), nodes: before - after})
		}
		before = after
	}
	left.keep(p.staying)
	count(moving, 0)
	// Availability is checked before readiness, because it does not matter whether a paused or
	// drained node is up.
	left.keep(p.active)
	count(inactive, 0)
	left.keep(p.ready)
	count(down, 0)
	// Constraints are checked before abilities, so that the reason names a missing ability only for
	// nodes on which the constraints allow the task.
	for i := range g.Constraints {
		p.restrict(left, &g.Constraints[i])
		count(constraint, i)
	}
	for i := range needs {
		able := p.ableTo(g.Needs & needs[i].need)
		trouble := ""
		switch needs[i].need {
		case RunImage:
			trouble = p.trouble(left, able, func(n *Node) string { return n.Trouble })
		case FollowCharter:
			trouble = p.trouble(left, able, func(n *Node) string { return n.CharterTrouble })
		case Connect:
			trouble = p.trouble(left, able, func(n *Node) string { return n.NetworkTrouble })
		}
		left.keep(able)
		if count(unable, i); trouble != "" {
			all[len(all)-1].say = trouble
		}
	}
	if len(g.Platforms) > 0 {
		left.keep(p.made(g.Platforms))
		count(platform, 0)
	}
	for i, a := range g.With {
		if there := p.with(a).stays; !slices.Contains(g.Is, a) || there.meets(p.zones[g.Zone]) {
			left.keep(there)
			count(lonely, i)
		}
	}
	p.separate(left, g)
	count(barred, 0)
	p.service(g.ServiceID).dropFull(left, g)
	count(enough, 0)
	p.dropWritten(left, g)
	count(written, 0)
	disk := p.trouble(left, p.writable, func(n *Node) string { return n.ShortDisk })
	left.keep(p.writable)
	if count(diskFull, 0); disk != "" {
		all[len(all)-1].say = disk
	}
	rooms := []refused{{by: portTaken}, {by: full}, {by: noAddress}, {by: noCPU}, {by: noMemory}}
	for i := range g.Generic {
		rooms = append(rooms, refused{by: noGeneric, at: i})
	}
	for i := range left.all {
		n := &p.nodes[i]
		by := n.room(g)
		if by == fits {
			continue
		}
		at, free, total := int(by-portTaken), n.cpu, n.NanoCPUs
		switch by {
		case noMemory:
			free, total = n.memory, n.MemoryBytes
		case noGeneric:
			kind := slices.IndexFunc(g.Generic, n.lacks)
			at += kind
			free = n.left(g.Generic[kind].Kind)
		}
		r := &rooms[at]
		r.nodes++
		r.free, r.total = max(r.free, free), max(r.total, total)
	}
	for _, r := range rooms {
		if r.nodes > 0 {
			all = append(all, r)
		}
	}
	return all
}

// trouble returns the first problem that is reported by a node which is in nodes but not in able.
// The function says extracts a node's problem.
func (p *placer) trouble(nodes, able set, says func(*Node) string) string {
	for w, word := range nodes {
		for word &^= able[w]; word != 0; word &= word - 1 {
			if s := says(p.nodes[w<<6|bits.TrailingZeros64(word)].Node); s != "" {
				// Semicolons are reserved for separating the parts of a reason.
				return strings.ReplaceAll(s, ";", ",")
			}
		}
	}
	return ""
}

// text returns the number of rejected nodes and the reason, such as "2 nodes down".
func (r refused) text(g *Group) string {
	if r.by == elsewhere {
		return r.say
	}
	return namelist.Plural(r.nodes, "node", "nodes") + " " + r.phrase(g)
}

// phrase returns why the nodes were rejected, in words that can follow "2 nodes" or "its node is".
func (r refused) phrase(g *Group) string {
	link, rest := r.fault(g)
	return link.inPhrase + rest
}

// sentence returns why one node was rejected, in words that stand alone.
func (r refused) sentence(g *Group) string {
	if r.by == elsewhere {
		return r.say
	}
	link, rest := r.fault(g)
	return "the node " + link.inSentence + rest
}

// A link holds the words that join a node to its fault. They differ between a phrase ("2 nodes
// without disk space") and a sentence ("the node lacks disk space").
type link struct{ inPhrase, inSentence string }

var (
	nodeIs    = link{"", "is "}
	nodeDoes  = link{"that ", ""}
	nodeHas   = link{"with ", "has "}
	nodeLacks = link{"without ", "lacks "}
)

// fault says why the nodes were rejected. It returns a link and the text that follows the link. For
// example, nodeLacks and "disk space" make both the phrase "2 nodes without disk space" and the
// sentence "the node lacks disk space".
func (r refused) fault(g *Group) (link, string) {
	most := ""
	if r.nodes != 1 {
		most = "at most "
	}
	// A shortage reads "with X free, Y needed" in a phrase, and "has X free, but the task needs Y"
	// in a sentence. The endings differ, so the link holds the whole text.
	short := func(free, needed string) (link, string) {
		return link{"with " + most + free + " free, " + needed + " needed", "has " + free + " free, but the task needs " + needed}, ""
	}
	switch r.by {
	case otherZone:
		return nodeIs, fmt.Sprintf("in zone %q, not %q", r.zone, g.Zone)
	case secretZone:
		return nodeIs, fmt.Sprintf("in zone %q, which a secret of the service may not enter", r.zone)
	case down:
		return nodeIs, "down"
	case moving:
		return nodeIs, "moving to another zone"
	case inactive:
		return nodeIs, "paused or drained"
	case unable:
		text := "cannot " + needs[r.at].text
		if r.say != "" {
			text += ": " + r.say
		}
		if g.Remedy != "" && needs[r.at].class == ClassNetwork {
			text += ", " + g.Remedy
		}
		return nodeDoes, text
	case constraint:
		return link{"without ", "does not meet the constraint "}, g.Constraints[r.at].String()
	case platform:
		return nodeIs, "on a platform that the image does not support: the image is built for " + strings.Join(g.Platforms, ", ")
	case lonely:
		return nodeLacks, "a task that matches " + g.With[r.at].String()
	case barred:
		return nodeHas, "a task that an anti-affinity forbids on the same node"
	case enough:
		return nodeHas, fmt.Sprintf("%d of the service's tasks, which is the limit per node", g.MaxPerNode)
	case written:
		return nodeHas, "another task of the exclusive service that writes to the same volume"
	case diskFull:
		return nodeLacks, "disk space: " + r.say
	case portTaken:
		return link{"where another task uses ", "has another task that uses "}, ports(g.Ports)
	case full:
		return nodeHas, fmt.Sprintf("%d tasks, which is the limit", warden.AssignTasksMax)
	case noAddress:
		return nodeLacks, "a free address: " + UsedUp
	case noCPU:
		if r.total <= 0 {
			return nodeDoes, "did not report its CPUs"
		}
		return short(cpus(r.free), cpus(g.NanoCPUs))
	case noGeneric:
		return short(fmt.Sprintf("%d %s", r.free, g.Generic[r.at].Kind), strconv.FormatInt(g.Generic[r.at].Count, 10))
	default: // noMemory
		if r.total <= 0 {
			return nodeDoes, "did not report its memory"
		}
		return short(size(r.free)+" of memory", size(g.MemoryBytes))
	}
}

// ports formats a list of ports as "port 80/tcp" or "one of the ports 80/tcp, 443/tcp".
func ports(all []Port) string {
	const shown = 8
	texts := make([]string, min(len(all), shown))
	for i := range texts {
		texts[i] = fmt.Sprintf("%d/%s", all[i].Number, all[i].Protocol)
	}
	if more := len(all) - shown; more > 0 {
		texts[shown-1] += fmt.Sprintf(" and %d more", more)
	}
	if len(texts) == 1 {
		return "port " + texts[0]
	}
	return "one of the ports " + strings.Join(texts, ", ")
}

// cpus formats a number of nano-CPUs. For example, 1e9 becomes "1 CPU".
func cpus(nano int64) string {
	s := strconv.FormatFloat(float64(nano)/1e9, 'f', -1, 64)
	if s == "1" {
		return "1 CPU"
	}
	return s + " CPUs"
}

// size formats a number of bytes in the largest binary unit in which the value is at least 1. The
// result has one decimal place, unless that digit is 0.
func size(bytes int64) string {
	v, unit := float64(bytes), "B"
	for _, u := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if v < 1024 {
			break
		}
		v, unit = v/1024, u
	}
	return strings.TrimSuffix(strconv.FormatFloat(v, 'f', 1, 64), ".0") + " " + unit
}
