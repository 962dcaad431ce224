package orchestrator

import (
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// company indexes the affinities and anti-affinities of all services.
type company struct {
	// named lists each distinct affinity or anti-affinity that any service uses.
	named []scheduler.Affinity
	// bars holds the anti-affinities of each service, by service ID.
	bars map[string][]scheduler.Affinity
}

// affinities returns the index of affinities, and builds it on first use. It reads all services,
// because any service may refer to the tasks of any other.
func (c *cluster) affinities() *company {
	if c.company != nil {
		return c.company
	}
	k := &company{bars: make(map[string][]scheduler.Affinity)}
	known := make(map[scheduler.Affinity]bool)
	note := func(texts []string) (all []scheduler.Affinity) {
		for _, text := range texts {
			a, err := warden.ParseAffinity(text)
			if err != nil { // syntax of a newer release; choose reports it
				continue
			}
			if all = append(all, a); !known[a] {
				known[a] = true
				k.named = append(k.named, a)
			}
		}
		return all
	}
	for _, s := range c.services() {
		if p := s.GetSpec().GetPlacement(); len(p.GetAffinities())+len(p.GetAntiAffinities()) > 0 {
			note(p.GetAffinities())
			k.bars[s.GetId()] = note(p.GetAntiAffinities())
		}
	}
	c.company = k
	return k
}

// names returns the affinities and anti-affinities, of any service, that match the task.
func (c *cluster) names(t *api.Task) []scheduler.Affinity {
	k := c.affinities()
	if len(k.named) == 0 {
		return nil
	}
	key := groupKey{t.GetServiceId(), t.GetSpecVersion()}
	is, known := c.matches[key]
	if !known {
		for _, a := range k.named {
			if a.Names(t.GetServiceName(), c.service(t.GetServiceId()).GetSpec().GetLabels(), t.GetSpec().GetLabels()) {
				is = append(is, a)
			}
		}
		if c.matches == nil {
			c.matches = make(map[groupKey][]scheduler.Affinity)
		}
		c.matches[key] = is
	}
	return is
}

// keepCompany records on n which affinities its task t matches, and which tasks the anti-affinities
// of t keep off the node.
func (c *cluster) keepCompany(n *scheduler.Node, t *api.Task) {
	for _, a := range c.names(t) {
		if n.Has == nil {
			n.Has = make(map[scheduler.Affinity]bool)
		}
		n.Has[a] = n.Has[a] || t.GetDesiredState() < api.TaskState_TASK_SHUTDOWN && !t.Absent()
	}
	if k := c.affinities(); len(k.bars) > 0 {
		for _, a := range k.bars[t.GetServiceId()] {
			if n.Bars == nil {
				n.Bars = make(map[scheduler.Affinity]bool)
			}
			n.Bars[a] = true
		}
	}
}

// companyFirst moves the steps that place tasks with affinities to the end, in the order of their
// placement. The store refuses to place such a task before the task that it must share a node with.
func (c *cluster) companyFirst(steps []Step, placed []*api.Task) {
	turn := make(map[string]int) // by task ID
	for i, t := range placed {
		if t.GetNodeId() != "" && len(c.group(t).With) > 0 {
			turn[t.GetId()] = i + 1
		}
	}
	if len(turn) > 0 {
		slices.SortStableFunc(steps, func(a, b Step) int { return turn[a.task().GetId()] - turn[b.task().GetId()] })
	}
}

// strategies maps the API's placement strategies to the scheduler's. A missing entry yields the
// scheduler's default, which spreads tasks.
var strategies = map[api.PlacementStrategy]scheduler.Strategy{
	api.PlacementStrategy_PLACEMENT_STRATEGY_BINPACK: scheduler.Binpack, api.PlacementStrategy_PLACEMENT_STRATEGY_RANDOM: scheduler.Random,
}

// choose fills in the placement options of g from the current spec of the service, and the
// platforms and generic resources from the spec of t.
func (c *cluster) choose(g *group, t *api.Task) {
	p := c.service(t.GetServiceId()).GetSpec().GetPlacement()
	g.Strategy = strategies[c.strategy]
	if s := p.GetStrategy(); s != api.PlacementStrategy_PLACEMENT_STRATEGY_UNSPECIFIED {
		g.Strategy = strategies[s]
	}
	g.Is, g.Without = c.names(t), c.affinities().bars[t.GetServiceId()]
	if len(g.Without) < len(p.GetAntiAffinities()) {
		g.refused = scheduler.Unfit(scheduler.ClassAffinity, "this manager does not know one of its anti-affinities")
	}
	if platforms := t.GetSpec().GetPlatforms(); platforms.GetImage() == t.GetSpec().GetImage() {
		g.Platforms = platforms.GetNames()
	}
	for kind, count := range t.GetSpec().GetResources().GetGeneric() {
		g.Generic = append(g.Generic, scheduler.Generic{Kind: kind, Count: count})
	}
	slices.SortFunc(g.Generic, func(a, b scheduler.Generic) int { return strings.Compare(a.Kind, b.Kind) })
	g.Spreads, g.MaxPerNode = p.GetSpreads(), int(p.GetReplicasMaxPerNode())
	for _, text := range p.GetAffinities() {
		a, err := warden.ParseAffinity(text)
		if err != nil {
			g.refused = scheduler.Unfit(scheduler.ClassAffinity, err.Error())
		}
		g.With = append(g.With, a)
	}
}
