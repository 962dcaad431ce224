package networks

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/internal/clients/browse"
	"warden/internal/lazy"
	"warden/internal/network/egress"
	"warden/internal/shellword"
	"warden/policy"
	"warden/store"
)

// Bounds of one check.
const (
	checksMax    = 64               // questions to nodes
	checksAtOnce = 16               // concurrent questions
	checkFor     = 14 * time.Second // how long a node may take
	findingsMax  = 200
	// startFor is how long a node may take to start its network, or to connect to another manager,
	// before it is reported.
	startFor   = 5 * time.Second
	startPause = 200 * time.Millisecond
)

// DiagnoseNetwork finds problems of the network: of the whole cluster, for callers of one service,
// or for one service that calls another service or an address. It looks at the state, and then asks
// some of the nodes.
func DiagnoseNetwork(ctx context.Context, s *core.Call, r *api.DiagnoseNetworkRequest) (*api.DiagnoseNetworkReply, error) {
	const op = "checking the network"
	if len(r.Services) > 2 {
		return nil, warden.Errorf(warden.CodeInvalid, op, "%d services; the limit is 2", len(r.Services))
	}
	calls, err := callsOf(r)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	if err := s.CatchUp(ctx); err != nil {
		return nil, warden.Wrap(op, err)
	}
	began := time.Now()
	d, err := diagnosisOf(ctx, s, r.Services, calls)
	for err == nil && d.starts && time.Since(began) < startFor && ctx.Err() == nil {
		warden.Sleep(ctx, startPause)
		d, err = diagnosisOf(ctx, s, r.Services, calls)
	}
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	found, notes, asked := askNodes(ctx, s, d)
	reply := &api.DiagnoseNetworkReply{Nodes: asked, Notes: append(d.notes, notes...), Findings: shorten(append(d.findings, found...))}
	if len(r.Services) == 0 {
		reply.Notes = append(reply.Notes, unconfirmed(d.v)...)
	}
	return reply, nil
}

// shorten returns at most findingsMax findings. If there are more, it takes one of each class in
// turn, so that a fault that all nodes share, such as the routes of a VPN, hides no other fault.
func shorten(all []*api.NodeFinding) []*api.NodeFinding {
	if len(all) <= findingsMax {
		return all
	}
	counts, turns := map[string]int{}, map[*api.NodeFinding]int{}
	for _, f := range all {
		class := f.GetFinding().GetClass()
		counts[class]++
		turns[f] = counts[class]
	}
	slices.SortStableFunc(all, func(a, b *api.NodeFinding) int { return turns[a] - turns[b] })
	return all[:findingsMax]
}

// diagnosisOf diagnoses the current state.
func diagnosisOf(ctx context.Context, s *core.Call, references []string, calls []egress.Rule) (*diagnosis, error) {
	v := s.Seen()
	var services []*api.Service
	for _, ref := range references {
		id, err := v.Resolve(api.Kind_KIND_SERVICE, ref)
		if err != nil {
			return nil, err
		}
		services = append(services, v.Service(id))
	}
	// The nodes send packets in the name of the first service's tasks.
	if len(services) > 0 {
		if err := s.Require(policy.Deploy, services[0].GetSpec().GetTask().GetZone()); err != nil {
			return nil, err
		}
	}
	states, err := s.NodeStates(ctx, v)
	if err != nil {
		return nil, err
	}
	if calls != nil {
		return diagnoseCalls(v, browse.StatesByID(states), services[0], calls), nil
	}
	return diagnose(v, browse.StatesByID(states), services), nil
}

// checked holds one node's answer.
type checked struct {
	nodeID string
	found  []*api.NetworkFinding
	notes  []*api.NetworkFinding
	lost   error // why the node could not be asked
}

// askNodes asks the nodes, and returns what is wrong, what is worth knowing, and how many nodes
// were asked.
func askNodes(ctx context.Context, s *core.Call, d *diagnosis) (found, notes []*api.NodeFinding, asked uint32) {
	answers := make([]checked, len(d.questions))
	slots := make(chan struct{}, checksAtOnce)
	var all sync.WaitGroup
	nodes := map[string]bool{}
	for i, q := range d.questions {
		nodes[q.nodeID] = true
		all.Go(func() { // ends with the answer, at the latest after checkFor
			slots <- struct{}{}
			defer func() { <-slots }()
			answers[i] = askNode(ctx, s, d, q)
		})
	}
	all.Wait()
	for _, a := range answers {
		for _, n := range a.notes {
			notes = append(notes, &api.NodeFinding{NodeId: a.nodeID, Hostname: d.v.Node(a.nodeID).GetHostname(), Finding: n})
		}
	}
	return judge(d, answers), shorten(notes), uint32(len(nodes))
}

// askNode returns one node's findings. A node without a session gets some time to connect to a
// manager.
func askNode(ctx context.Context, s *core.Call, d *diagnosis, q question) checked {
	a := checked{nodeID: q.nodeID}
	if d.v.Node(q.nodeID).GetDescription().GetNetwork() == nil {
		return a // diagnose has already reported this node
	}
	ctx, cancel := context.WithTimeout(ctx, checkFor)
	defer cancel()
	for began := time.Now(); ; warden.Sleep(ctx, startPause) {
		reply, err := s.Cluster.CheckNetwork(ctx, q.nodeID, q.ask)
		a.found, a.notes, a.lost = withoutHidden(d.v, reply.GetFindings()), withoutHidden(d.v, reply.GetNotes()), api.FromError(err)
		if warden.CodeOf(err) != warden.CodeUnavailable || d.isDown(q.nodeID) || time.Since(began) > startFor || ctx.Err() != nil {
			return a
		}
	}
}

// judge turns the nodes' answers into findings for the operator. If several nodes cannot reach the
// same node, that node is reported once. Pure.
func judge(d *diagnosis, answers []checked) (found []*api.NodeFinding) {
	seen := map[string]bool{}
	find := func(nodeID string, f *api.NetworkFinding) {
		if key := nodeID + "\x00" + f.GetText(); !seen[key] {
			seen[key] = true
			found = append(found, &api.NodeFinding{NodeId: nodeID, Hostname: d.v.Node(nodeID).GetHostname(),
				Finding: &api.NetworkFinding{Class: f.Class, Text: named(d.v, f.Text), Hint: named(d.v, f.Hint), PeerId: f.PeerId}})
		}
	}
	lost, silent, diverted := map[string]bool{}, map[string]bool{}, map[string]bool{}
	ways := map[way]*api.NetworkFinding{}
	for _, a := range answers {
		lost[a.nodeID] = lost[a.nodeID] || a.lost != nil
		for _, f := range a.found {
			diverted[a.nodeID] = diverted[a.nodeID] || f.GetClass() == api.FindingDiverted
			if f.GetPeerId() == "" || !slices.Contains(joined, f.Class) {
				find(a.nodeID, f)
				continue
			}
			ways[way{a.nodeID, f.PeerId}] = f
			silent[f.PeerId] = silent[f.PeerId] || f.Class == api.FindingSilent
		}
	}
	for _, a := range answers {
		if a.lost != nil {
			find(a.nodeID, absent(d, a, silent[a.nodeID]))
		}
	}
	for w := range ways {
		if d.isDown(w.to) && !lost[w.to] {
			find(w.to, absent(d, checked{nodeID: w.to}, silent[w.to]))
		}
		if back := ways[way{w.to, w.from}]; lost[w.to] || diverted[w.to] || d.isDown(w.to) ||
			back.GetClass() == api.FindingOneWay && ways[w].Class == api.FindingSilent {
			// The host has another problem, or the other end's finding is more precise.
			delete(ways, w)
		}
	}
	for centre, others := centreOf(ways); centre != ""; centre, others = centreOf(ways) {
		find(centre, around(d.v, ways, centre, others))
		maps.DeleteFunc(ways, func(w way, _ *api.NetworkFinding) bool { return w.from == centre || w.to == centre })
	}
	for _, w := range slices.SortedFunc(maps.Keys(ways), way.compare) {
		if _, isTwice := ways[way{w.to, w.from}]; !isTwice || w.from < w.to {
			find(w.from, ways[w])
		}
	}
	return found
}

// absent says why a node cannot be asked.
func absent(d *diagnosis, a checked, isSilent bool) *api.NetworkFinding {
	trouble := d.v.Node(a.nodeID).GetDescription().GetNetwork().GetTrouble()
	switch code := warden.CodeOf(a.lost); {
	case a.lost != nil && code != warden.CodeUnavailable && code != warden.CodeTimeout:
		return &api.NetworkFinding{Class: "no-answer",
			Text: "it could not check its network: " + a.lost.Error(), Hint: "see the log of its daemon"}
	case isSilent:
		return &api.NetworkFinding{Class: "down", Text: "neither managers nor other nodes reach this host",
			Hint: "start the host, or repair its connection to the others"}
	case trouble != "":
		return &api.NetworkFinding{Class: "trouble", Text: trouble + " (last report: no manager has a connection to its daemon)",
			Hint: "start its daemon: `systemctl start warden`"}
	}
	return &api.NetworkFinding{Class: "down",
		Text: "no manager has a connection to its daemon. Tasks that run there keep their network, but learn of no changes",
		Hint: "run `wardenctl status` on this node. If the daemon does not run, start it: `systemctl start warden`"}
}

// joined lists the classes of findings that are merged when several concern the same node.
var joined = []string{api.FindingSilent, api.FindingOneWay, api.FindingDropped, api.FindingLarge}

// way is a faulty path from one node to another.
type way struct{ from, to string }

func (w way) compare(o way) int { return cmp.Or(cmp.Compare(w.from, o.from), cmp.Compare(w.to, o.to)) }

// centreOf returns the node that has trouble with the most other nodes, and those other nodes. It
// returns "" unless that node is clearly at fault: it must have trouble with at least two nodes,
// and most of them must have trouble with fewer nodes than it has.
func centreOf(ways map[way]*api.NetworkFinding) (centre string, with []string) {
	others := map[string][]string{}
	for w := range ways {
		for _, e := range []way{w, {w.to, w.from}} {
			if !slices.Contains(others[e.from], e.to) {
				others[e.from] = append(others[e.from], e.to)
			}
		}
	}
	for id, all := range others {
		if n := cmp.Compare(len(all), len(with)); n > 0 || n == 0 && id < centre {
			centre, with = id, all
		}
	}
	fewer := 0
	for _, o := range with {
		if len(others[o]) < len(with) {
			fewer++
		}
	}
	if len(with) < 2 || 2*fewer <= len(with) {
		return "", nil
	}
	return centre, with
}

// around says what is wrong between a node and several others.
func around(v *store.View, ways map[way]*api.NetworkFinding, centre string, others []string) *api.NetworkFinding {
	var names []string
	// The findings by class: into holds those of the other nodes, out those of the centre.
	into, out := map[string]*api.NetworkFinding{}, map[string]*api.NetworkFinding{}
	for _, o := range others {
		names = append(names, v.Node(o).GetHostname())
		if f := ways[way{o, centre}]; f != nil {
			into[f.Class] = f
		}
		if f := ways[way{centre, o}]; f != nil {
			out[f.Class] = f
		}
	}
	slices.Sort(names)
	for _, c := range []struct {
		found map[string]*api.NetworkFinding
		class string
		text  string
	}{
		{into, api.FindingOneWay, "UDP packets from nodes %s do not arrive at this node"},
		{out, api.FindingOneWay, "UDP packets from this node do not arrive at nodes %s"},
		{into, api.FindingSilent, "nodes %s do not reach this node by UDP"},
		{out, api.FindingSilent, "this node does not reach nodes %s by UDP"},
		{into, api.FindingLarge, "large packets between this node and nodes %s are lost"},
		{out, api.FindingLarge, "large packets between this node and nodes %s are lost"},
	} {
		if f := c.found[c.class]; f != nil {
			return &api.NetworkFinding{Class: c.class, Text: fmt.Sprintf(c.text, report.Some(names)), Hint: f.Hint}
		}
	}
	return &api.NetworkFinding{Class: api.FindingDropped,
		Text: fmt.Sprintf("packets between this node and nodes %s are dropped", report.Some(names)),
		Hint: "check the firewall of this node: it must accept packets from and to the devices wd*"}
}

var anID = lazy.Regexp(fmt.Sprintf(`\b[0-9a-z]{%d}\b`, warden.IDLength))

// named replaces the node and task IDs in a node's message with names, because nodes know only the
// IDs. Pure.
func named(v *store.View, text string) string {
	return anID().ReplaceAllStringFunc(text, func(id string) string {
		if t := v.Task(id); t != nil {
			return t.Name()
		}
		return cmp.Or(v.Node(id).GetHostname(), id)
	})
}

// unconfirmed lists the addresses that nodes report but no operator has added. It skips an address
// that several nodes report, because that address belongs to a container bridge, which has the same
// address on each host and is unreachable from outside.
func unconfirmed(v *store.View) (notes []*api.NodeFinding) {
	reported := map[string]int{}
	for _, n := range v.Nodes() {
		for _, ip := range n.GetDescription().GetNetwork().GetIps() {
			reported[ip]++
		}
	}
	for _, n := range v.Nodes() {
		for _, ip := range n.UnconfirmedIPs() {
			if reported[ip] == 1 && len(notes) < findingsMax {
				notes = append(notes, &api.NodeFinding{NodeId: n.Id, Hostname: n.Hostname, Finding: &api.NetworkFinding{Class: "address",
					Text: fmt.Sprintf("tasks can call its programs at %s, an address that only the node itself reports", ip),
					Hint: fmt.Sprintf("if this is right, refuse the address to tasks: `wardenctl node update --address-add %s %s`",
						ip, shellword.Quote(n.Hostname))}})
			}
		}
	}
	return notes
}
