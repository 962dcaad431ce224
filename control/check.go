package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// Bounds of one check.
const (
	checksMax    = 64               // questions to nodes
	checksAtOnce = 16               // of them under way
	checkFor     = 14 * time.Second // how long a node may take
	findingsMax  = 200
	startFor     = 5 * time.Second // how long a node may take to start its network, or to connect to another manager, until it is named
	startPause   = 200 * time.Millisecond
)

// diagnoseNetwork finds problems of the network: of the whole cluster, for callers of one service, or for one service that calls another. It looks at the
// state, and then asks some of the nodes.
func (s *call) diagnoseNetwork(ctx context.Context, r *api.DiagnoseNetworkRequest) (*api.DiagnoseNetworkReply, error) {
	const op = "checking the network"
	if len(r.Services) > 2 {
		return nil, warden.Errorf(warden.CodeInvalid, op, "%d services: it can be between two", len(r.Services))
	}
	if err := s.catchUp(ctx); err != nil {
		return nil, warden.Wrap(op, err)
	}
	began := time.Now()
	d, err := s.diagnosis(ctx, r.Services)
	for err == nil && d.starts && time.Since(began) < startFor && ctx.Err() == nil {
		warden.Sleep(ctx, startPause)
		d, err = s.diagnosis(ctx, r.Services)
	}
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	found, notes, asked := s.askNodes(ctx, d)
	reply := &api.DiagnoseNetworkReply{Nodes: asked, Notes: append(d.notes, notes...), Findings: append(d.findings, found...)}
	reply.Findings = reply.Findings[:min(len(reply.Findings), findingsMax)]
	if len(r.Services) == 0 {
		reply.Notes = append(reply.Notes, unconfirmed(d.v)...)
	}
	return reply, nil
}

// diagnosis looks at the state as it is at present.
func (s *call) diagnosis(ctx context.Context, references []string) (*diagnosis, error) {
	v := s.cfg.Store.View()
	if err := needsNetworks("", v.ApplyVersion()); err != nil {
		return nil, err
	}
	var services []*api.Service
	for _, ref := range references {
		id, err := v.Resolve(api.Kind_KIND_SERVICE, ref)
		if err != nil {
			return nil, err
		}
		services = append(services, v.Service(id))
	}
	states, err := s.nodeStates(ctx, v)
	if err != nil {
		return nil, err
	}
	return diagnose(v, statesByID(states), services), nil
}

// checked is what one node finds.
type checked struct {
	nodeID string
	found  []*api.NetworkFinding
	notes  []*api.NetworkFinding
	lost   error // it cannot be asked
}

// askNodes asks the nodes, and returns what is wrong, what is worth knowing, and how many nodes were asked.
func (s *call) askNodes(ctx context.Context, d *diagnosis) (found, notes []*api.NodeFinding, asked uint32) {
	answers := make([]checked, len(d.questions))
	slots := make(chan struct{}, checksAtOnce)
	var all sync.WaitGroup
	nodes := map[string]bool{}
	for i, q := range d.questions {
		nodes[q.nodeID] = true
		all.Go(func() { // ends with the answer, at the latest after checkFor
			slots <- struct{}{}
			defer func() { <-slots }()
			answers[i] = s.askNode(ctx, d, q)
		})
	}
	all.Wait()
	for _, a := range answers {
		for _, n := range a.notes {
			notes = append(notes, &api.NodeFinding{NodeId: a.nodeID, Hostname: d.v.Node(a.nodeID).GetHostname(), Finding: n})
		}
	}
	return judge(d, answers), notes[:min(len(notes), findingsMax)], uint32(len(nodes))
}

// askNode returns what the node finds. One that has no session with a manager may be about to get one.
func (s *call) askNode(ctx context.Context, d *diagnosis, q question) checked {
	a := checked{nodeID: q.nodeID}
	if d.v.Node(q.nodeID).GetDescription().GetNetwork() == nil {
		return a // the state has told
	}
	ctx, cancel := context.WithTimeout(ctx, checkFor)
	defer cancel()
	for began := time.Now(); ; warden.Sleep(ctx, startPause) {
		reply, err := s.cfg.Cluster.CheckNetwork(ctx, q.nodeID, q.ask)
		a.found, a.notes, a.lost = reply.GetFindings(), reply.GetNotes(), api.FromError(err)
		if warden.CodeOf(err) != warden.CodeUnavailable || d.isDown(q.nodeID) || time.Since(began) > startFor || ctx.Err() != nil {
			return a
		}
	}
}

// judge makes of what nodes say what an operator has to know. Where several nodes do not reach one, that one is named, once. Pure.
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
		if back := ways[way{w.to, w.from}]; lost[w.to] || diverted[w.to] || d.isDown(w.to) || back.GetClass() == api.FindingOneWay && ways[w].Class == api.FindingSilent {
			delete(ways, w) // its host has another trouble, or the other end knows more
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
		return &api.NetworkFinding{Class: "no-answer", Text: "it could not check its network: " + a.lost.Error(), Hint: "see the log of its daemon"}
	case isSilent:
		return &api.NetworkFinding{Class: "down", Text: "neither managers nor other nodes reach this host", Hint: "start the host, or repair its connection to the others"}
	case trouble != "":
		return &api.NetworkFinding{Class: "trouble", Text: trouble + " (last report: no manager has a connection to its daemon)", Hint: "start its daemon: `systemctl start warden`"}
	}
	return &api.NetworkFinding{Class: "down", Text: "no manager has a connection to its daemon. Tasks that run there keep their network, but learn of no changes",
		Hint: "run `wardenctl status` on this node. If the daemon does not run, start it: `systemctl start warden`"}
}

// joined are the classes of findings of which several about one node become one.
var joined = []string{api.FindingSilent, api.FindingOneWay, api.FindingDropped, api.FindingLarge}

// way is from a node to one that it does not reach as it should.
type way struct{ from, to string }

func (w way) compare(o way) int { return cmp.Or(cmp.Compare(w.from, o.from), cmp.Compare(w.to, o.to)) }

// centreOf returns the node that has trouble with the most others, and with whom; "" where it is not clear that the fault is there: it has to be two or more,
// and most of them have trouble with fewer.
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
	into, out := map[string]*api.NetworkFinding{}, map[string]*api.NetworkFinding{} // by class: of the others, and of the node itself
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
			return &api.NetworkFinding{Class: c.class, Text: fmt.Sprintf(c.text, some(names)), Hint: f.Hint}
		}
	}
	return &api.NetworkFinding{Class: api.FindingDropped, Text: fmt.Sprintf("packets between this node and nodes %s are dropped", some(names)),
		Hint: "check the firewall of this node: it must accept packets from and to the devices wd*"}
}

var anID = regexp.MustCompile(fmt.Sprintf(`\b[0-9a-z]{%d}\b`, warden.IDLength))

// named returns what a node says with the names of other nodes and of tasks: it knows only their IDs. Pure.
func named(v *store.View, text string) string {
	return anID.ReplaceAllStringFunc(text, func(id string) string {
		if t := v.Task(id); t != nil {
			return t.Name()
		}
		return cmp.Or(v.Node(id).GetHostname(), id)
	})
}
