package stack

import (
	"context"
	"slices"

	"warden/api"
	"warden/stack/compose"
)

// gate holds what precedes the changes of one wave: the wait for its dependencies, and the changes
// that would disturb the old release if they came before that wait.
type gate struct {
	first     *serviceChange // the first service of the wave that changes
	waits     []Dependency
	removals  []*Change
	rotations []*fileChange
}

// changes returns the changes that follow the wait, up to that of the first service.
func (g *gate) changes() []*Change {
	all := slices.Clone(g.removals)
	for _, f := range g.rotations {
		all = append(all, &f.Change)
	}
	return append(all, &g.first.Change)
}

// keepsOrder reports whether Apply waits for dependencies.
func (p *Plan) keepsOrder() bool { return p.opt.AwaitDependencies != nil }

// delays reports whether Apply may wait for dependencies before it changes the service.
func (p *Plan) delays(s *serviceChange) bool { return p.keepsOrder() && len(s.links) > 0 }

// planGates fills the gates. The actions of all services must be final.
func (p *planner) planGates() {
	p.gates = map[int]*gate{}
	p.planWaits()
	if p.keepsOrder() {
		p.delayRotations()
		p.delayRemovals()
	}
	for _, g := range p.gates {
		g.changes()[0].WaitsFor = g.waits
	}
}

// delayRotations postpones each new version of a secret or config until the wave of the first
// service that uses it. The services of later waves are pinned to the old version; see followFiles.
func (p *planner) delayRotations() {
	users := map[string][]*serviceChange{} // by the ID of a secret or config, sorted by wave
	for _, s := range p.services {
		for _, r := range slices.Concat(s.stored.GetSpec().GetTask().Files(), s.spec.Task.Files()) {
			if s.Action != Keep {
				users[r.SecretId] = append(users[r.SecretId], s)
			}
		}
	}
	for _, f := range p.files {
		all := users[f.ID]
		if !f.rotates || f.byJob || len(all) == 0 {
			continue
		}
		if !slices.ContainsFunc(all, func(s *serviceChange) bool { return !p.delays(s) }) {
			f.wave = all[0].wave
			p.gates[f.wave].rotations = append(p.gates[f.wave].rotations, f)
		}
		for _, s := range slices.Compact(all) {
			inPlace := func(r *api.SecretReference) bool { return r.SecretId == f.ID && r.InPlace() }
			if p.delays(s) && s.wave > f.wave && slices.ContainsFunc(s.stored.GetSpec().GetTask().Files(), inPlace) {
				p.report(&s.declared.Origin, "", "", "the running tasks get the new version of "+f.Noun()+" "+f.Name+
					" in place before their dependencies are met, because an earlier service needs it", "give each service its own "+f.Noun())
			}
		}
	}
	for _, s := range p.services {
		s.pinWave = s.wave
		for _, f := range p.files {
			if s.pinned != nil && f.rotates && slices.Contains(users[f.ID], s) {
				s.pinWave = min(s.pinWave, f.wave)
			}
		}
	}
}

// delayRemovals postpones pruning until the last awaited job has completed, because the pruned
// services belong to the release that serves until then. A service is still removed first if an
// earlier change may take its place. In a guarded zone, the signed entry removes the services.
func (p *planner) delayRemovals() {
	last := 0
	for wave, g := range p.gates {
		if slices.ContainsFunc(g.waits, func(d Dependency) bool { return d.Condition == compose.Completed }) {
			last = max(last, wave)
		}
	}
	if last == 0 || p.opt.Guarded != nil {
		return
	}
	taken := map[string]bool{}
	for _, s := range p.services {
		for _, name := range belongings(s.spec, s.spec.Ports) {
			taken[name] = taken[name] || (s.wave < last && s.Action != Keep)
		}
	}
	p.removals = slices.DeleteFunc(p.removals, func(c *Change) bool {
		pruned := p.now.records[key{c.Kind, c.Name}].object.GetService()
		inTheWay := slices.ContainsFunc(belongings(pruned.GetSpec(), pruned.GetPorts()), func(name string) bool { return taken[name] })
		if !inTheWay {
			p.gates[last].removals = append(p.gates[last].removals, c)
		}
		return !inTheWay
	})
}

// belongings names the ports, aliases and writable mounts of a service. A successor with another
// name shares some of them.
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

// gatePhases returns the phases of a wave's gate.
func (p *Plan) gatePhases(ctx context.Context, wave int) [][]job {
	g := p.gates[wave]
	if g == nil || !p.keepsOrder() {
		return nil
	}
	var awaited []*Change
	for _, d := range g.waits {
		awaited = append(awaited, d.Service)
	}
	var wait, removals, rotations []job
	if len(g.waits) > 0 {
		wait = []job{{do: func() error { return p.opt.AwaitDependencies(ctx, g.waits) }}}
	}
	for _, c := range g.removals {
		removals = append(removals, removal(ctx, p.client, c))
	}
	for _, f := range g.rotations {
		rotations = append(rotations, job{&f.Change, func() error { return p.updateFile(ctx, f) }})
	}
	return [][]job{p.retries(ctx, awaited), wait, append(removals, p.pins(ctx, wave)...), rotations}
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
