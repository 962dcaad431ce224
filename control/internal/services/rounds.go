package services

import (
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/guarded"
	"warden/control/internal/needs"
	"warden/internal/specrule"
	"warden/store"
)

// checkRounds refuses a schedule or a Making that cannot work.
func checkRounds(v *store.View, op string, spec *api.ServiceSpec) error {
	if !spec.HasRounds() {
		return nil
	}
	if err := needs.Rounds.Check(op, v.ApplyVersion()); err != nil {
		return err
	}
	if err := guarded.NotInGuarded(v, "managers cannot start jobs there", spec.Task.Zone); err != nil {
		return warden.Hint(warden.Wrap(op, err), api.GuardedRoundsHint)
	}
	return specrule.CheckRounds(op, spec, v.ApplyVersion(), v.SecretByName, time.Now())
}
