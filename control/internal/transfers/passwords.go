package transfers

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/internal/keys/makerlogin"
	"warden/store"
)

// This file deals with the older passwords that a restored volume may hold.

// roundsFor is how long a restore waits for the makers.
const roundsFor = time.Minute

// warnOfSecrets names the secrets of the volume's services that have changed since the archive. It
// also warns of a theft since then.
func (j *job) warnOfSecrets(volume *api.Volume) {
	v, archived := j.Seen(), j.request.ArchivedNs
	what := "the archive"
	if j.request.Replaced != nil {
		what = "the data"
	}
	if slices.ContainsFunc(v.Tombstones(), func(t *api.Tombstone) bool { return t.Compromised && t.RemovedNs > archived }) {
		j.warn(what + " may be older than the removal of a compromised node, so stolen passwords may work again. " +
			"See `wardenctl status`, and change the passwords that services keep in variables or configs")
	}
	var changed []string
	for _, s := range v.VolumeSecrets(volume) {
		stored := v.SecretVersion(s.Id, s.CurrentVersion).GetMeta().GetCreatedNs()
		if stored > archived && (archived != 0 || s.CurrentVersion > 1) {
			changed = append(changed, s.Name)
		}
	}
	if len(changed) == 0 {
		return
	}
	since := "have changed since " + what + " of " + warden.FormatTime(time.Unix(0, archived))
	if archived == 0 {
		since = "may have changed since the archive, which has no date"
	}
	j.warn(fmt.Sprintf("these secrets %s: %s. A server that keeps such a password in the volume may accept only the old value; see %s",
		since, strings.Join(changed, ", "), makerlogin.Manual))
}

// runMakers asks the volume's makers for the rounds that follow a restore, and waits a while. The
// data is restored either way, so a failure is only a warning, which the status repeats.
func (j *job) runMakers(volume *api.Volume) {
	const risk = "logins can fail, and older passwords can work"
	var asked []string // IDs
	for _, s := range j.Seen().VolumeMakers(volume) {
		made := s.Spec.Task.Makes.Secrets
		request := &api.Operation{Of: &api.Operation_RequestRound{
			RequestRound: &api.RequestRound{ServiceId: s.Id, Cause: api.RoundCause_ROUND_CAUSE_RESTORE}}}
		if err := j.Submit(context.WithoutCancel(j.ctx), store.NamedCommand("request round", j.Actor, request)); err != nil {
			j.warn(fmt.Sprintf("job %s was not run: %v. Until an operator with the right runs `wardenctl secret rotate --job %s`, %s",
				s.Spec.Name, core.Denied(err), made[0], risk))
			continue
		}
		asked = append(asked, s.Id)
		_ = j.send(&api.TransferOutput{Note: fmt.Sprintf("Running job %s twice, to renew %s.", s.Spec.Name, strings.Join(made, ", "))})
	}
	if len(asked) == 0 || j.CatchUp(j.ctx) != nil {
		return
	}
	j.poll(roundsFor, func(v *store.View) bool {
		// No round can succeed while the volume's service is stopped.
		return len(v.TasksByVolume(volume.Id)) == 0 || !slices.ContainsFunc(asked, func(id string) bool {
			s := v.Service(id)
			return !s.GetRounds().Settled() && !s.Rounds.Failing() && !s.Spec.Suspended()
		})
	})
	for _, id := range asked {
		switch s := j.Seen().Service(id); {
		case s.GetRounds().Settled():
		case s.Rounds.Failures > 0:
			j.warn(fmt.Sprintf("job %s has failed, and will try again. Meanwhile, %s; see `wardenctl service logs %[1]s`", s.Spec.Name, risk))
		default:
			j.warn(fmt.Sprintf("job %s has not finished yet. Meanwhile, %s; see `wardenctl status`", s.Spec.Name, risk))
		}
	}
}
