package stack

import (
	"context"
	"slices"

	"warden/api"
	"warden/stack/compose"
)

// This file turns depends_on into the order of a deploy. The order holds only while Apply runs: the
// cluster does not know it, and restarts each task on its own.

// Dependency is a state of a service that a deploy waits for.
type Dependency struct {
	Service   *Change
	Condition compose.Condition
	Required  bool // If false, the deploy goes on although the service fails.
}

// String returns the state as a sentence, such as "shop_db is healthy".
func (d Dependency) String() string {
	switch d.Condition {
	case compose.Healthy:
		return d.Service.Name + " is healthy"
	case compose.Completed:
		return d.Service.Name + " has completed"
	}
	return d.Service.Name + " has started"
}

// link is an entry of depends_on with the service that it names.
type link struct {
	compose.Dependency
	to *serviceChange
}

// linkServices resolves the entries of depends_on. A service that restarts never completes, so its
// dependants wait only until it has started.
func (p *planner) linkServices() {
	byName := map[string]*serviceChange{}
	for _, s := range p.services {
		byName[s.Name] = s
	}
	for _, s := range p.services {
		for _, d := range s.declared.DependsOn {
			to := byName[d.Service]
			if to == nil { // That service has an error.
				continue
			}
			if d.Condition == compose.Completed && to.spec.Task.Restart == api.RestartCondition_RESTART_ANY {
				p.report(&s.declared.Origin, d.Field, "",
					"service "+to.Name+" is restarted whenever it ends, so the deploy waits only until it has started",
					"give that service `restart: \"no\"`")
				d.Condition = compose.Started
			}
			s.links = append(s.links, link{d, to})
		}
	}
}

// order sorts the services into waves. It first drops each link that is part of a circle, because no
// order can satisfy all of them.
func (p *planner) order() {
	circleOf := circles(p.services, predecessors(p.services))
	for _, s := range p.services {
		s.links = slices.DeleteFunc(s.links, func(l link) bool {
			if circleOf[l.to] == circleOf[s] {
				p.report(&s.declared.Origin, l.Field, "", "has no effect: "+l.to.Name+" waits for this service in turn",
					"remove one dependency of the circle; a service also waits for the ports and first secrets that it gets from another")
			}
			return circleOf[l.to] == circleOf[s]
		})
	}
	orderServices(p.services)
}

// circles gives two services the same number if each of them waits for the other, perhaps through
// further services. It is Tarjan's algorithm for strongly connected components.
func circles(all []*serviceChange, before map[*serviceChange][]*serviceChange) map[*serviceChange]int {
	circleOf, lowest := map[*serviceChange]int{}, map[*serviceChange]int{}
	var open []*serviceChange
	var visit func(s *serviceChange)
	visit = func(s *serviceChange) {
		number, depth := len(lowest)+1, len(open)
		lowest[s], open = number, append(open, s)
		for _, other := range before[s] {
			if lowest[other] == 0 {
				visit(other)
			}
			if circleOf[other] == 0 {
				lowest[s] = min(lowest[s], lowest[other])
			}
		}
		if lowest[s] == number {
			for _, member := range open[depth:] {
				circleOf[member] = number
			}
			open = open[:depth]
		}
	}
	for _, s := range all {
		if lowest[s] == 0 {
			visit(s)
		}
	}
	return circleOf
}

// planWaits gives each wait to the first change of the wave that needs it. A service that stays as
// it is passes its dependencies on to its dependants. The actions of all services must be final.
func (p *planner) planWaits() {
	var first *serviceChange
	awaited := map[Dependency]bool{}
	passed := map[Dependency]bool{} // the unchanged services whose links were followed
	var add func(s *serviceChange, required bool)
	add = func(s *serviceChange, required bool) {
		for _, l := range s.links {
			d := Dependency{&l.to.Change, l.Condition, required && l.Required}
			if through := (Dependency{Service: d.Service, Required: d.Required}); l.to.Action == Keep && !passed[through] {
				passed[through] = true
				add(l.to, d.Required)
			}
			if !awaited[d] && !awaited[Dependency{d.Service, d.Condition, true}] {
				optional := Dependency{d.Service, d.Condition, false}
				first.WaitsFor = append(slices.DeleteFunc(first.WaitsFor, func(o Dependency) bool { return o == optional }), d)
				awaited[d] = true
			}
		}
	}
	for _, s := range p.services {
		for _, l := range s.links {
			l.to.completes = l.to.completes || l.Condition == compose.Completed
		}
		if s.Action == Keep {
			continue
		}
		if first == nil || first.wave != s.wave {
			first = s
		}
		add(s, true)
	}
}

// keepsOrder reports whether Apply waits for dependencies.
func (p *Plan) keepsOrder() bool { return p.opt.AwaitDependencies != nil }

// delays reports whether Apply may wait for dependencies before it changes the service.
func (p *Plan) delays(s *serviceChange) bool { return p.keepsOrder() && len(s.links) > 0 }

// dependenciesBefore returns the phases that precede a wave: the wait for its dependencies, and the
// removals that were put off until then.
func (p *Plan) dependenciesBefore(ctx context.Context, wave int) (phases [][]job) {
	for _, s := range p.services {
		if s.wave != wave || len(s.WaitsFor) == 0 || !p.keepsOrder() {
			continue
		}
		var removals []job
		for _, c := range s.prunes {
			removals = append(removals, removal(ctx, p.client, c))
		}
		var awaited []*Change
		for _, d := range s.WaitsFor {
			awaited = append(awaited, d.Service)
		}
		phases = append(phases, p.retries(ctx, awaited))
		phases = append(phases, []job{{do: func() error { return p.opt.AwaitDependencies(ctx, s.WaitsFor) }}}, removals)
	}
	return phases
}

// delayRemovals puts pruning off until the last awaited job has completed, because the pruned
// services belong to the release that serves until then. A service is still removed first if an
// earlier change may take its place. In a guarded zone, the signed entry removes the services.
func (p *planner) delayRemovals() {
	last := -1
	for i, s := range p.services {
		if slices.ContainsFunc(s.WaitsFor, func(d Dependency) bool { return d.Condition == compose.Completed }) {
			last = i
		}
	}
	if last < 0 || !p.keepsOrder() || p.opt.Guarded != nil {
		return
	}
	p.removals = slices.DeleteFunc(p.removals, func(c *Change) bool {
		pruned := p.now.records[key{c.Kind, c.Name}].object.GetService()
		held := belongings(pruned.GetSpec(), pruned.GetPorts())
		inTheWay := slices.ContainsFunc(p.services[:last], func(s *serviceChange) bool {
			return s.Action != Keep && slices.ContainsFunc(belongings(s.spec, s.spec.Ports), func(b string) bool { return slices.Contains(held, b) })
		})
		if !inTheWay {
			p.services[last].prunes = append(p.services[last].prunes, c)
		}
		return !inTheWay
	})
}

// belongings names the ports, aliases and mounted data of a service. A successor with another name
// shares some of them.
func belongings(spec *api.ServiceSpec, ports []*api.PortConfig) []string {
	all := published(ports)
	for _, n := range spec.GetTask().GetNetwork().GetNetworks() {
		for _, alias := range n.Aliases {
			all = append(all, "alias "+alias)
		}
	}
	for _, m := range spec.GetTask().GetMounts() {
		if m.Source != "" && !m.ReadOnly {
			all = append(all, "mount "+m.Source)
		}
	}
	return all
}

// Held returns the names of the services that Apply has pinned to the old versions of their secrets
// and configs, and has not updated afterwards.
func (p *Plan) Held() (names []string) {
	for _, s := range p.services {
		if s.held {
			names = append(names, s.Name)
		}
	}
	return names
}
