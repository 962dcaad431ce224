package state_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

// TestRefresh checks that a running task can change only the secrets that its node replaces in
// place, and only to newer versions that exist. Each new version must be recorded as an exposure.
func TestRefresh(t *testing.T) {
	for _, rules := range []uint32{3, warden.ApplyVersion} {
		w := newWorldOf(t, rules)
		inPlace := storetest.Reference(w.open)
		inPlace.OnChange, inPlace.Signal = api.OnChange_ON_CHANGE_SIGNAL, "SIGHUP"
		other := storetest.Reference(w.open)
		other.Target = "other"
		task := storetest.Placed(storetest.Task(w.web, 7), w.worker.Id)
		task.Spec.Secrets = []*api.SecretReference{inPlace, other}
		w.ok(store.Put(task, 0))
		refused := func(code warden.Code, what string, change func(*api.Task)) {
			t.Helper()
			if r := w.apply(put(w.s.View().Task(task.Id), change)); r.Code != string(code) {
				t.Errorf("under rules %d, %s = %s [%s], want %q", rules, what, r.Text, r.Code, code)
			}
		}
		newer := func(t *api.Task) { t.Spec.Secrets[0].Version = 2 }
		refused(warden.CodeInvalid, "a new version that needs another task", func(t *api.Task) { t.Spec.Secrets[1].Version = 2 })
		refused(warden.CodeInvalid, "another image", func(t *api.Task) { newer(t); t.Spec.Image = "other" })
		refused(warden.CodeInvalid, "more refreshes than there were", func(t *api.Task) { t.Refreshes = 3; t.Spec.Image = "other" })
		if rules < warden.ApplyVersion {
			refused(warden.CodeInvalid, "a new version", newer)
			continue
		}
		refused(warden.CodeNotFound, "a version that is not there", func(t *api.Task) { t.Spec.Secrets[0].Version = 9 })
		refused(warden.CodeInvalid, "a new version for a task that is told to stop", func(t *api.Task) { newer(t); t.DesiredState = api.TaskState_TASK_SHUTDOWN })
		refused("", "a new version", newer)
		if got := w.s.View().Task(task.Id); got.Refreshes != 1 || w.s.View().Object(api.Kind_KIND_EXPOSURE, state.ExposureID(w.worker.Id, w.open.Id, 2)) == nil {
			t.Errorf("after a refresh: %v", got)
		}
		refused(warden.CodeInvalid, "the old version again", func(t *api.Task) { t.Spec.Secrets[0].Version = 1 })
	}
}
