package stack

import (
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

// order sorts the services into waves. It first drops each link that is part of a circle, because
// no order can satisfy all of them.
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

// planWaits gives each wait to the first wave that needs it. If a dependency stays unchanged, its
// dependants also wait for the services that it depends on. The actions of all services must be
// final.
func (p *planner) planWaits() {
	var current *gate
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
				current.waits = append(slices.DeleteFunc(current.waits, func(o Dependency) bool { return o == optional }), d)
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
		if current == nil || current.first.wave != s.wave {
			current = &gate{first: s}
			p.gates[s.wave] = current
		}
		add(s, true)
	}
}
