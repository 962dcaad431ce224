package dockerspec

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/taskspec"
)

func (p *serviceParser) placement(d *swarm.Placement) {
	if d == nil {
		return
	}
	t, place := p.task, p.spec.Placement
	if p.fits(placementPath+".Constraints", len(d.Constraints), warden.ConstraintsMax) {
		for i, text := range d.Constraints {
			_, err := scheduler.ParseConstraint(lowerKey(text))
			p.report(indexed(placementPath+".Constraints", i), err)
			t.Constraints = append(t.Constraints, p.respell(constraintSpelling, text))
		}
	}
	if p.fits(placementPath+".Preferences", len(d.Preferences), listMax) {
		for i, preference := range d.Preferences {
			if preference.Spread == nil {
				continue
			}
			key := p.respell(spreadSpelling, preference.Spread.SpreadDescriptor)
			if p.report(indexed(placementPath+".Preferences", i)+".Spread.SpreadDescriptor", scheduler.CheckSpread(key)) {
				place.Spreads = append(place.Spreads, key)
			}
		}
		place.Spreads = unique(place.Spreads, asIs)
		p.report(placementPath+".Preferences", place.Check())
	}
	place.ReplicasMaxPerNode = p.count(placementPath+".MaxReplicas", d.MaxReplicas, warden.ReplicasMax)
	p.platforms(d.Platforms)
}

// canonicalConstraint leaves a text that is no constraint as it is.
func canonicalConstraint(text string) string {
	if c, err := scheduler.ParseConstraint(lowerKey(text)); err == nil {
		return c.String()
	}
	return text
}

// lowerKey mends the key that a constraint or a placement preference begins with. Swarm ignores the
// case of a key, except in the name of a label.
func lowerKey(text string) string {
	text = strings.TrimSpace(text)
	for _, prefix := range []string{"node.labels.", "engine.labels."} {
		if len(text) >= len(prefix) && strings.EqualFold(text[:len(prefix)], prefix) {
			return prefix + text[len(prefix):]
		}
	}
	end := strings.IndexAny(text, "=!")
	if end < 0 {
		end = len(text)
	}
	return strings.ToLower(text[:end]) + text[end:]
}

// platforms reads the platforms of the image, which Docker's clients copy from its registry.
func (p *serviceParser) platforms(all []swarm.Platform) {
	const path = placementPath + ".Platforms"
	if !p.fits(path, len(all), listMax) {
		return
	}
	platformsSpelling.respell(p, all)
	if names := platformNames(all); len(names) > 0 {
		p.task.Platforms = &api.ImagePlatforms{Image: p.task.Image, Names: names}
		p.check(path, &api.TaskSpec{Platforms: p.task.Platforms})
	}
}

// platformNames returns Warden's names of the platforms, or nil if every node fits.
func platformNames(all []swarm.Platform) []string {
	named := slices.ContainsFunc(all, func(d swarm.Platform) bool { return d.Architecture != "" && d.Architecture != "unknown" })
	var names []string
	for _, d := range all {
		system := cmp.Or(d.OS, "linux")
		switch {
		case system == "unknown": // a signature or an attestation
		case d.Architecture != "":
			names = append(names, scheduler.Platform(system, d.Architecture))
		case named: // The docker command leaves out the architecture arm, because of its variants.
			names = append(names, scheduler.Platform(system, "arm"))
		case strings.EqualFold(system, "linux"):
			return nil
		default:
			names = append(names, scheduler.Platform(system, "amd64"))
		}
	}
	return unique(names, asIs)
}

func (f serviceFormat) placement(t *api.TaskSpec, place *api.Placement) *swarm.Placement {
	d := &swarm.Placement{MaxReplicas: uint64(place.GetReplicasMaxPerNode())}
	for _, c := range t.GetConstraints() {
		d.Constraints = append(d.Constraints, f.spell(constraintSpelling, c))
	}
	for _, key := range place.GetSpreads() {
		d.Preferences = append(d.Preferences, swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: f.spell(spreadSpelling, key)}})
	}
	if t.GetPlatforms().GetImage() == t.GetImage() {
		d.Platforms = formatPlatforms(t.GetPlatforms().GetNames())
	}
	d.Platforms = platformsSpelling.spell(f, d.Platforms)
	return d
}

func formatPlatforms(names []string) (all []swarm.Platform) {
	for _, name := range names {
		system, architecture, _ := strings.Cut(name, "/")
		architecture, _, _ = strings.Cut(architecture, "/") // Docker's API has no variant here.
		if platform := (swarm.Platform{OS: system, Architecture: architecture}); !slices.Contains(all, platform) {
			all = append(all, platform)
		}
	}
	return all
}

func (p *serviceParser) resources(d *swarm.ResourceRequirements) {
	if d == nil {
		return
	}
	r, before := p.task.Resources, p.refusals
	check := func(field string, part *api.Resources) { p.check(resourcesPath+field, &api.TaskSpec{Resources: part}) }
	if l := d.Limits; l != nil {
		p.store(resourcesPath+".Limits", blank)
		r.LimitNanoCpus, r.LimitMemoryBytes, r.LimitPids = l.NanoCPUs, l.MemoryBytes, l.Pids
		if l.Pids == -1 {
			r.LimitPids = 0
			p.warn(resourcesPath+".Limits.Pids", "every task has a limit of processes, so the default applies", "set a number that is high enough")
		}
		check(".Limits.NanoCPUs", &api.Resources{LimitNanoCpus: r.LimitNanoCpus})
		check(".Limits.MemoryBytes", &api.Resources{LimitMemoryBytes: r.LimitMemoryBytes})
		check(".Limits.Pids", &api.Resources{LimitPids: r.LimitPids})
	}
	if v := d.Reservations; v != nil {
		p.store(resourcesPath+".Reservations", blank)
		r.ReserveNanoCpus, r.ReserveMemoryBytes = v.NanoCPUs, v.MemoryBytes
		check(".Reservations.NanoCPUs", &api.Resources{ReserveNanoCpus: r.ReserveNanoCpus})
		check(".Reservations.MemoryBytes", &api.Resources{ReserveMemoryBytes: r.ReserveMemoryBytes})
		p.generic(v.GenericResources)
	}
	if p.refusals == before {
		check("", r)
	}
	if n := d.SwapBytes; n != nil {
		if p.store(resourcesPath+".SwapBytes", "0"); *n != 0 {
			p.refuse(resourcesPath+".SwapBytes", WhyNoSwap, "set the memory limit to all the memory that a task needs")
		}
	}
	if n := d.MemorySwappiness; n != nil {
		if p.store(resourcesPath+".MemorySwappiness", "-1"); *n != -1 {
			p.refuse(resourcesPath+".MemorySwappiness", WhyNoSwappiness, "leave it out, and set vm.swappiness on the nodes")
		}
	}
}

func (p *serviceParser) generic(all []swarm.GenericResource) {
	const path = resourcesPath + ".Reservations.GenericResources"
	if len(all) == 0 || !p.fits(path, len(all), warden.GenericKindsMax) {
		return
	}
	counts := map[string]int64{}
	for i, g := range all {
		at := indexed(path, i)
		if g.NamedResourceSpec != nil {
			p.refuse(at+".NamedResourceSpec", "generic resources are counted, and have no names", "reserve a number of them with DiscreteResourceSpec")
		}
		if d := g.DiscreteResourceSpec; d != nil && p.report(at+".DiscreteResourceSpec", taskspec.CheckGeneric(map[string]int64{d.Kind: d.Value})) {
			counts[d.Kind] += d.Value
		}
	}
	p.task.Resources.Generic = counts
}

func (f serviceFormat) resources(r *api.Resources) *swarm.ResourceRequirements {
	d := &swarm.ResourceRequirements{}
	if l := (swarm.Limit{NanoCPUs: r.GetLimitNanoCpus(), MemoryBytes: r.GetLimitMemoryBytes(), Pids: r.GetLimitPids()}); l != (swarm.Limit{}) || f.has(resourcesPath+".Limits") {
		d.Limits = new(l)
	}
	if r.GetReserveNanoCpus() != 0 || r.GetReserveMemoryBytes() != 0 || len(r.GetGeneric()) > 0 || f.has(resourcesPath+".Reservations") {
		d.Reservations = &swarm.Resources{NanoCPUs: r.GetReserveNanoCpus(), MemoryBytes: r.GetReserveMemoryBytes()}
		d.Reservations.GenericResources = formatGeneric(r.GetGeneric())
	}
	if f.has(resourcesPath + ".SwapBytes") {
		d.SwapBytes = new(int64(0))
	}
	if f.has(resourcesPath + ".MemorySwappiness") {
		d.MemorySwappiness = new(int64(-1))
	}
	return d
}
