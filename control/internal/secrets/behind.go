package secrets

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"warden/api"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/internal/clients/specrule"
	"warden/internal/shellword"
	"warden/store"
)

// This file finds the services that a rotation has left behind.

// LeftBehind names each pin that an automatic rollback has made, and the services whose update has
// ended while tasks still have old versions. It also names paused updates that return to a stolen
// value.
func LeftBehind(v *store.View) finding.List {
	var pins, stolen finding.List
	var unfinished []string
	// Only a paused update needs the thefts, which cost a pass over the tombstones.
	allThefts := sync.OnceValue(func() thefts { return theftsOf(v) })
	for _, sv := range v.Services() {
		for _, id := range pinnedFiles(sv) {
			pins = append(pins, rollbackPin(v, sv, v.File(id)))
		}
		if keepsOldTasks(v, sv) {
			unfinished = append(unfinished, sv.Spec.Name)
		}
		if sv.UpdateStatus.GetState() == api.UpdateState_UPDATE_PAUSED {
			stolen = append(stolen, allThefts().retried(sv)...)
		}
	}
	const more = "and %d more such lines, which appear once you mend those above"
	found := append(pins.Sorted().First(report.ProblemsMax, more), stolen.Sorted().First(report.ProblemsMax, more)...)
	slices.Sort(unfinished)
	found.Add(finding.RotationUnfinished, unfinished)
	return found
}

// pinnedFiles returns the IDs of the secrets and configs that an automatic rollback has pinned in
// the service's spec.
func pinnedFiles(sv *api.Service) (ids []string) {
	for _, r := range sv.Spec.Task.Files() {
		if sv.PinnedByRollback(r) && !slices.Contains(ids, r.SecretId) {
			ids = append(ids, r.SecretId)
		}
	}
	return ids
}

// rollbackPin describes the pin of a secret or config, with the command that ends it. The command
// repeats the options of each pinned file, because --secret-add replaces the whole reference.
func rollbackPin(v *store.View, sv *api.Service, of *api.Secret) *api.Finding {
	kind, noun := api.Kind_KIND_SECRET, lookup.NounOf(of)
	if of.GetConfig() {
		kind = api.Kind_KIND_CONFIG
	}
	var version string
	words := []string{"wardenctl service update"}
	for _, r := range sv.Spec.Task.Files() {
		if r.SecretId == of.GetId() && sv.PinnedByRollback(r) {
			version = fmt.Sprintf("%s %s@%d", noun, r.SecretName, r.Version)
			words = append(words, "--"+noun+"-add", shellword.Quote(specrule.Following(kind, r, sv.Spec.Task)))
		}
	}
	how := "run `" + strings.Join(append(words, sv.Spec.Name), " ") + "`"
	if v.Zone(sv.Spec.Task.Zone).GetGuard() != nil {
		how += " as a signer of the zone"
	}
	return finding.RollbackPinned.New(sv.Spec.Name, version, how)
}

// passedOver returns the services that get no new version of the secret or config, because an
// automatic rollback has pinned them. They are sorted by name.
func passedOver(v *store.View, of *api.Secret) (services []*api.PassedOver) {
	for sv := range v.ServicesBySecret(of.GetId()) {
		if slices.Contains(pinnedFiles(sv), of.GetId()) {
			services = append(services, &api.PassedOver{Service: sv.Spec.Name, Warning: finding.Line(rollbackPin(v, sv, of))})
		}
	}
	slices.SortFunc(services, func(a, b *api.PassedOver) int { return strings.Compare(a.Service, b.Service) })
	return services
}

// keepsOldTasks reports whether the service's update has ended, and a task still runs with an older
// version of a secret or config that the service follows. That happens if the update starts new
// tasks first and tolerates their failures.
func keepsOldTasks(v *store.View, sv *api.Service) bool {
	if sv.UpdateStatus.GetState() != api.UpdateState_UPDATE_COMPLETED || sv.Spec.Mode.Job() {
		return false
	}
	for _, r := range sv.Spec.Task.Files() {
		if r.Version != 0 || r.InPlace() {
			continue
		}
		current := v.File(r.SecretId).GetCurrentVersion()
		isOld := func(has *api.SecretReference) bool {
			return has.SecretId == r.SecretId && has.Target == r.Target && has.Version < current
		}
		var checked *api.TaskSpec // Consecutive tasks usually share one spec.
		for _, t := range v.PresentByService(sv.Id) {
			if t.Spec == checked || t.DesiredState != api.TaskState_TASK_RUNNING || !t.Holds() || t.Absent() {
				continue
			}
			checked = t.Spec
			if slices.ContainsFunc(t.Spec.Files(), isOld) {
				return true
			}
		}
	}
	return false
}

// retried finds each stolen version that the retries of the service's paused update get, although
// the secret has a newer one. The update must be paused.
func (t thefts) retried(sv *api.Service) (found finding.List) {
	status, back := sv.UpdateStatus, sv.Fallback()
	if status.Rebalances || status.Retries.GetNoWayBack() || sv.BecomesExclusive() {
		return nil
	}
	versions := back.GetSecretVersions()
	for i, r := range back.GetSpec().GetTask().GetSecrets() {
		s := t.v.Secret(r.SecretId)
		if i >= len(versions) || r.InPlace() || versions[i] == s.GetCurrentVersion() {
			continue
		}
		if thief := t.thief(s, versions[i]); thief != nil {
			found.Add(finding.StolenRetried, sv.Spec.Name, s.Name, versions[i], thief.Hostname)
		}
	}
	return found
}

// lostWaysBack warns of the unfinished updates that cannot go back once a version of the secret or
// config is removed. Version 0 stands for all versions. It reads all services, because an earlier
// spec may name a secret or config that the present spec lacks.
func lostWaysBack(v *store.View, of *api.Secret, version uint64) (warnings []string) {
	var names []string
	for _, sv := range v.Services() {
		status, back := sv.UpdateStatus, sv.Fallback()
		unfinished := status.GetState() == api.UpdateState_UPDATE_UPDATING || status.GetState() == api.UpdateState_UPDATE_PAUSED
		if !unfinished || status.Rebalances || sv.Spec.Mode.Job() {
			continue
		}
		versions := back.GetSecretVersions()
		for i, r := range back.GetSpec().GetTask().Files() {
			hadVersion := i < len(versions) && versions[i] == version && !r.InPlace()
			if r.SecretId == of.GetId() && (version == 0 || hadVersion) {
				names = append(names, sv.Spec.Name)
				break
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	what := lookup.NounOf(of) + " " + of.Name
	if version != 0 {
		what += fmt.Sprintf("@%d", version)
	}
	return []string{fmt.Sprintf("%s was the way back for the unfinished update of %s. If new tasks fail, that update pauses and cannot "+
		"be rolled back. `wardenctl service ps %s` shows the progress", what, report.Some(names), names[0])}
}
