package control

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/store"
)

// checkPlacement brings where a service's tasks run into its one spelling, and refuses what is out of bounds or contradicts itself. A service that an affinity names may
// come later. Errors: CodeInvalid, CodeTooLarge, CodeUnsupported.
func checkPlacement(v *store.View, op string, spec *api.ServiceSpec) error {
	if p := spec.Task.Platforms; len(p.GetNames()) == 0 || p.Image != spec.Task.Image || v.ApplyVersion() < warden.ContainersVersion {
		spec.Task.Platforms = nil // unknown
	}
	p := spec.Placement
	if proto.Size(p) == 0 {
		p, spec.Placement = nil, nil
	}
	if (p != nil || len(spec.Task.Resources.GetGeneric()) > 0) && v.ApplyVersion() < warden.ContainersVersion {
		return upgradeFirst(op, "older managers would ignore where its tasks are to run")
	}
	if p == nil {
		return nil
	}
	if err := p.Check(); err != nil {
		return warden.Wrap(op, err)
	}
	for i, key := range p.Spreads {
		if err := scheduler.CheckSpread(key); err != nil {
			return warden.Wrap(op, err)
		}
		if slices.Contains(p.Spreads[:i], key) {
			return warden.Errorf(warden.CodeInvalid, op, "it spreads its tasks over %s twice", key)
		}
	}
	for _, list := range [][]string{p.Affinities, p.AntiAffinities} {
		for i, text := range list {
			a, err := warden.ParseAffinity(text)
			if err != nil {
				return warden.Wrap(op, err)
			}
			list[i] = a.String()
		}
	}
	for _, a := range p.Affinities {
		if slices.Contains(p.AntiAffinities, a) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "its tasks cannot be with and without tasks of %s", a), "remove the affinity or the anti-affinity")
		}
	}
	return nil
}
