package services

import (
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/needs"
	"warden/internal/clients/specrule"
	"warden/scheduler"
	"warden/store"
)

// checkPlacement refuses placement settings that are out of bounds or contradict each other. The
// spec must be normalized. An affinity may name a service that does not exist yet.
// Errors: CodeInvalid, CodeTooLarge, CodeUnsupported.
func checkPlacement(v *store.View, op string, spec *api.ServiceSpec) error {
	p := spec.Placement
	if (p != nil || len(spec.Task.Resources.GetGeneric()) > 0) && v.ApplyVersion() < warden.ContainersVersion {
		return needs.Upgrade(op, "older managers would ignore where its tasks are to run")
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
		if scheduler.IsAttribute(key) && v.ApplyVersion() < warden.HabitsVersion {
			return needs.Upgrade(op, "older managers spread tasks only over labels, not over %s", key)
		}
		if slices.Contains(p.Spreads[:i], key) {
			return warden.Errorf(warden.CodeInvalid, op, "it spreads its tasks over %s twice", key)
		}
	}
	return specrule.CheckAffinities(op, p)
}
