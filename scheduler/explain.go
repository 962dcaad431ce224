package scheduler

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"warden"
)

// refused is a number of nodes that the same filter kept out.
type refused struct {
	by    filter
	at    int    // which constraint, or of needs
	say   string // of one of them; unable. Where the volume is; elsewhere
	zone  string // of the nodes; otherZone and secretZone
	zones int    // over 1: so many zones were merged into this one
	nodes int
	free  int64 // the most that one of them has; noCPU, noMemory and noGeneric
	total int64 // the largest of them; 0: none of them has reported
}

// explain says why no node takes one more task of the group, as things stand now: each node counts under the first filter
// that it did not pass, in the order of the filters.
func (p *placer) explain(g *Group) warden.Reason {
	var all []refused
	for _, zone := range slices.Sorted(maps.Keys(p.zones)) {
		if zone != g.Zone {
			all = append(all, refused{by: otherZone, zone: zone, nodes: p.zones[zone].size()})
		}
	}
	switch {
	case p.zones[g.Zone] == nil:
	case !secretsMayEnter(g):
		all = append(all, refused{by: secretZone, zone: g.Zone, nodes: p.zones[g.Zone].size()})
	default:
		copy(p.fit, p.zones[g.Zone])
		all = p.refusals(g, p.fit, all)
	}
	if len(all) == 0 {
		return Unfit(ClassNoNodes, "the cluster has no nodes")
	}
	last := all[len(all)-1]
	all = mergeZones(all)
	parts := make([]string, len(all))
	for i, r := range all {
		parts[i] = r.text(g)
	}
	reason := Unfit(last.class(), strings.Join(parts, "; "))
	remedy := p.volumeRemedy(g, last.by, ReasonMax-len(reason.Text))
	if remedy == "" && last.by == inactive { // so all nodes of the zone are
		remedy = ": let one take tasks with `wardenctl node update --availability active " + p.nodes[p.zones[g.Zone].first()].Hostname + "`"
	}
	if len(reason.Text)+len(remedy) <= ReasonMax {
		reason.Text += remedy
	}
	return reason
}

var classes = [...]string{otherZone: ClassZone, secretZone: ClassSecretZone, elsewhere: ClassVolume, moving: ClassInactive, inactive: ClassInactive, down: ClassDown,
	constraint: ClassConstraint, platform: ClassPlatform, lonely: ClassAffinity, barred: ClassAffinity, enough: ClassMaxPerNode, portTaken: ClassPort, full: ClassFull, noAddress: ClassAddress, noCPU: ClassCPU, noMemory: ClassMemory, noGeneric: ClassGeneric}

func (r refused) class() string {
	if r.by == unable {
		return needs[r.at].class
	}
	return classes[r.by]
}

// UsedUp says why nodes have no addresses for tasks, and what to do.
const UsedUp = "the address pools of the cluster are used up, add one with `wardenctl swarm update --addr-pool-add PREFIX`"

// Unfit returns the reason of a task that no node fits. Its text is cut at ReasonMax.
func Unfit(class, why string) warden.Reason {
	text := "no suitable node (" + why + ")"
	if len(text) > ReasonMax {
		text = warden.Cut(text, ReasonMax-len("…")) + "…"
	}
	return warden.Reason{Class: class, Text: text}
}

// refusals adds why those nodes in left do not fit that do not, and drops some of them. All are in the group's zone.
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
			all = append(all, refused{by: elsewhere, say: fmt.Sprintf("volume %q is being removed, or has data of another zone", need.Name), nodes: before - after})
		}
		before = after
	}
	left.keep(p.staying)
	count(moving, 0)
	left.keep(p.active) // first: whether it is up is beside the point for a node that is to take nothing
	count(inactive, 0)
	left.keep(p.ready)
	count(down, 0)
	for i := range g.Constraints { // before what nodes can do: of one that the task is bound to, that matters
		p.restrict(left, &g.Constraints[i])
		count(constraint, i)
	}
	for i := range needs {
		able := p.ableTo(g.Needs & needs[i].need)
		trouble := ""
		switch needs[i].need {
		case RunImage:
			trouble = p.trouble(left, able, func(n *Node) string { return n.Trouble })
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
	rooms := []refused{{by: portTaken}, {by: full}, {by: noAddress}, {by: noCPU}, {by: noMemory}}
	for i := range g.Generic {
		rooms = append(rooms, refused{by: noGeneric, at: i})
	}
	for w, word := range left {
		for ; word != 0; word &= word - 1 {
			n := &p.nodes[w<<6|bits.TrailingZeros64(word)]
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
	}
	for _, r := range rooms {
		if r.nodes > 0 {
			all = append(all, r)
		}
	}
	return all
}

// trouble returns what the first of the nodes that is not among the able ones, and says something, says.
func (p *placer) trouble(nodes, able set, says func(*Node) string) string {
	for w, word := range nodes {
		for word &^= able[w]; word != 0; word &= word - 1 {
			if s := says(p.nodes[w<<6|bits.TrailingZeros64(word)].Node); s != "" {
				return strings.ReplaceAll(s, ";", ",") // which separates the parts of a reason
			}
		}
	}
	return ""
}

// mergeZones makes one line of the nodes in other zones where it would be more than zonesMax lines.
func mergeZones(all []refused) []refused {
	const zonesMax = 3
	n := 0
	for n < len(all) && all[n].by == otherZone {
		n++
	}
	if n <= zonesMax {
		return all
	}
	for i := range all[1:n] {
		all[0].nodes += all[1+i].nodes
	}
	all[0].zones = n
	return append(all[:1], all[n:]...)
}

// text says how many nodes it is, and what is wrong with them.
func (r refused) text(g *Group) string {
	if r.by == elsewhere {
		return r.say
	}
	if r.nodes == 1 {
		return "1 node " + r.fault(g)
	}
	return strconv.Itoa(r.nodes) + " nodes " + r.fault(g)
}

// fault says what is wrong with the nodes, as in "its node is …".
func (r refused) fault(g *Group) string {
	most := ""
	if r.nodes != 1 {
		most = "at most "
	}
	switch r.by {
	case otherZone:
		if r.zones > 1 {
			return fmt.Sprintf("in %d other zones, not %q", r.zones, g.Zone)
		}
		return fmt.Sprintf("in zone %q, not %q", r.zone, g.Zone)
	case secretZone:
		return fmt.Sprintf("in zone %q, which a secret of the service may not enter", r.zone)
	case down:
		return "down"
	case moving:
		return "moving to another zone"
	case inactive:
		return "paused or drained"
	case unable:
		text := "that cannot " + needs[r.at].text
		if r.say != "" {
			text += ": " + r.say
		}
		if g.Remedy != "" && needs[r.at].class == ClassNetwork {
			text += ", " + g.Remedy
		}
		return text
	case constraint:
		return "without " + g.Constraints[r.at].String()
	case platform:
		return "for which the image is not made: it is for " + strings.Join(g.Platforms, ", ")
	case lonely:
		return "without a task of " + g.With[r.at].String()
	case barred:
		return "with a task that an anti-affinity keeps apart from it"
	case enough:
		return fmt.Sprintf("with %d of its tasks, which is the most for one node", g.MaxPerNode)
	case portTaken:
		return "where another task has " + ports(g.Ports)
	case full:
		return fmt.Sprintf("with %d tasks, which is the limit", warden.AssignTasksMax)
	case noAddress:
		return "without a free address: " + UsedUp
	case noCPU:
		if r.total <= 0 {
			return "that did not report its CPUs"
		}
		return fmt.Sprintf("with %s%s free, %s needed", most, cpus(r.free), cpus(g.NanoCPUs))
	case noGeneric:
		return fmt.Sprintf("with %s%d %s free, %d needed", most, r.free, g.Generic[r.at].Kind, g.Generic[r.at].Count)
	default: // noMemory
		if r.total <= 0 {
			return "that did not report its memory"
		}
		return fmt.Sprintf("with %s%s of memory free, %s needed", most, size(r.free), size(g.MemoryBytes))
	}
}

// ports writes "port 80/tcp", or "one of the ports 80/tcp, 443/tcp".
func ports(all []Port) string {
	texts := make([]string, len(all))
	for i, p := range all {
		texts[i] = fmt.Sprintf("%d/%s", p.Number, p.Protocol)
	}
	if len(texts) == 1 {
		return "port " + texts[0]
	}
	return "one of the ports " + strings.Join(texts, ", ")
}

// cpus writes a billion as "1 CPU".
func cpus(nano int64) string {
	s := strconv.FormatFloat(float64(nano)/1e9, 'f', -1, 64)
	if s == "1" {
		return "1 CPU"
	}
	return s + " CPUs"
}

// size writes bytes in the largest binary unit that leaves at least 1, with one decimal where it is not whole.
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
