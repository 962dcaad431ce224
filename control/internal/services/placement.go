package services

import (
	"slices"

	"warden"
	"warden/api"
	"warden/internal/clients/specrule"
	"warden/scheduler"
)

// checkPlacement refuses placement settings that are out of bounds or contradict each other. The
// spec must be normalized. An affinity may name a service that does not exist yet.
// Errors: CodeInvalid, CodeTooLarge.
func checkPlacement(op string, spec *api.ServiceSpec) error {
	p := spec.Placement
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
	return specrule.CheckAffinities(op, p)
}
