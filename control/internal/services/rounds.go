package services

import (
	"cmp"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/guarded"
	"warden/control/internal/needs"
	"warden/control/internal/renewal"
	"warden/store"
	"warden/taskspec"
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
	if err := spec.CheckRounds(); err != nil {
		return warden.Wrap(op, err)
	}
	if err := renewal.CheckSchedule(spec.Schedule, time.Now()); err != nil {
		return warden.Wrap(op, err)
	}
	// A maker's task also gets the job's own secrets, which the spec does not list. Check the task
	// as it will be once all these secrets have a value.
	task := (&api.Service{Spec: spec}).RoundSpec(func(name string) *api.Secret {
		return &api.Secret{Id: name, CurrentVersion: 1, Login: v.SecretByName(name).GetLogin()}
	}).Values(v.ApplyVersion())
	var nextDir error
	if spec.Task.Makes != nil {
		nextDir = taskspec.CheckNextDir(task)
	}
	return warden.Recode(warden.CodeInvalid, op, cmp.Or(taskspec.Check(task), nextDir))
}
