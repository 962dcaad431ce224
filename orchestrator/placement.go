package orchestrator

import (
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// company has the affinities of all services.
type company struct {
	named []scheduler.Affinity              // each once
	bars  map[string][]scheduler.Affinity   // by service ID: what its tasks must not be with
	is    map[groupKey][]scheduler.Affinity // what tasks are of those in named
}

// affinities returns the company of all services: which tasks matter to others is known only from these.
func (c *cluster) affinities() *company {
	if c.company != nil {
		return c.company
	}
	k := &company{bars: make(map[string][]scheduler.Affinity), is: make(map[groupKey][]scheduler.Affinity)}
	known := make(map[scheduler.Affinity]bool)
	note := func(texts []string) (all []scheduler.Affinity) {
		for _, text := range texts {
			a, err := warden.ParseAffinity(text)
			if err != nil { // of a newer version: choose says so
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

// names returns what the task is of what affinities name.
func (c *cluster) names(t *api.Task) []scheduler.Affinity {
	k := c.affinities()
	if len(k.named) == 0 {
		return nil
	}
	key := groupKey{t.GetServiceId(), t.GetSpecVersion()}
	is, known := k.is[key]
	if !known {
		for _, a := range k.named {
			if a.Names(t.GetServiceName(), c.service(t.GetServiceId()).GetSpec().GetLabels(), t.GetSpec().GetLabels()) {
				is = append(is, a)
			}
		}
		k.is[key] = is
	}
	return is
}

// keepCompany notes on the node what its task is to others.
func (c *cluster) keepCompany(n *scheduler.Node, t *api.Task) {
	for _, a := range c.names(t) {
		if n.Has == nil {
			n.Has = make(map[scheduler.Affinity]bool)
		}
		n.Has[a] = n.Has[a] || t.GetDesiredState() < api.TaskState_TASK_SHUTDOWN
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

// companyFirst moves the steps that place tasks with affinities to the end, in the order in which they were placed: the apply refuses a task that
// comes before the one that it is to be with.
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

// strategies are the scheduler's words; it spreads unless told otherwise.
var strategies = map[api.PlacementStrategy]scheduler.Strategy{
	api.PlacementStrategy_PLACEMENT_STRATEGY_BINPACK: scheduler.Binpack, api.PlacementStrategy_PLACEMENT_STRATEGY_RANDOM: scheduler.Random,
}

// choose has the group ask what its service says today of where its tasks run.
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
