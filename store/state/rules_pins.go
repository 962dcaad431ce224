package state

import (
	"slices"

	"warden"
	"warden/api"
)

// This file maintains Service.rollback_pins, which tells the pins of automatic rollbacks from those
// that a person chose. It applies from warden.RetriesVersion on.

// keepPins derives next.RollbackPins from old, and ignores the proposed value. It keeps each
// recorded pin that the spec still has, or to which a rollback could return. A pin that the change
// itself makes is a person's choice.
func keepPins(x *tx, old, next *api.Service) {
	if x.version() < warden.RetriesVersion {
		return
	}
	next.RollbackPins = nil
	for _, p := range old.GetRollbackPins() {
		hasIt := hasPin(next.GetSpec(), p)
		isKept := hasIt && hasPin(old.GetSpec(), p)
		rollbackRestoresIt := !hasIt && hasPin(next.GetPrevious().GetSpec(), p)
		if isKept || rollbackRestoresIt {
			next.RollbackPins = append(next.RollbackPins, p)
		}
	}
}

func hasPin(spec *api.ServiceSpec, p *api.RollbackPin) bool {
	return slices.ContainsFunc(spec.GetTask().Files(), p.Is)
}

// notePins records the pins of the automatic rollback from old to done. target is the spec that the
// rollback has restored. A pin is a person's only if neither spec followed the secret or config.
func notePins(x *tx, old, done *api.Service, target *api.ServiceSpec) {
	if x.version() < warden.RetriesVersion {
		return
	}
	done.RollbackPins = nil
	for _, r := range done.GetSpec().GetTask().Files() {
		following := &api.RollbackPin{SecretId: r.GetSecretId(), Target: r.GetTarget()}
		followed := hasPin(target, following) || hasPin(old.GetSpec(), following)
		if r.GetVersion() != 0 && (followed || old.PinnedByRollback(r)) {
			pin := &api.RollbackPin{SecretId: r.GetSecretId(), Version: r.GetVersion(), Target: r.GetTarget()}
			done.RollbackPins = append(done.RollbackPins, pin)
		}
	}
}
