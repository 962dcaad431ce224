package state_test

import (
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

func restartOf(s *api.Service) *api.Operation {
	t := storetest.Task(s, 2)
	t.StartAfterNs, t.Restarts = 1, 1
	return store.Put(t, 0)
}

func killOf(t *api.Task) *api.Operation {
	report := storetest.Report(t, api.TaskState_TASK_FAILED)
	report.GetReportTask().Status.OutOfMemory = true
	return report
}

// A service counts its restarts after failures and its memory kills. Counting neither raises its
// version nor wakes watchers, and an update cannot overwrite the counts.
func TestCounts(t *testing.T) {
	w := newWorld(t)
	web := func() *api.Service { return w.s.View().Service(w.web.Id) }
	want := func(after string, restarts, kills uint64) {
		t.Helper()
		if c := web().Counts; c.GetRestarts() != restarts || c.GetMemoryKills() != kills {
			t.Fatalf("after %s the counts are %v, want %d restarts and %d kills", after, c, restarts, kills)
		}
	}
	told := func() bool { return slices.Contains(w.lastKeys, state.Key{Kind: api.Kind_KIND_SERVICE, ID: w.web.Id}) }
	want("the first tasks", 0, 0)

	afterSuccess := storetest.Task(w.web, 3)
	afterSuccess.StartAfterNs = 1
	w.ok(store.Put(afterSuccess, 0))
	want("a restart after a successful run", 0, 0)

	before := web()
	w.ok(killOf(w.running), killOf(w.running), restartOf(w.web), restartOf(w.web))
	want("a repeated report and two restarts", 2, 1)
	w.wantActions()
	if told() || web().Meta.Version != before.Meta.Version {
		t.Errorf("counting has told watchers (%t) or raised the version (%v)", told(), web().Meta)
	}
	w.ok(remove(w.s.View().Task(w.running.Id)))
	w.ok(put(before, func(s *api.Service) { s.Spec.Replicas, s.Counts = 7, &api.ServiceCounts{Restarts: 99} }))
	want("the removal of the task and an update", 2, 1)

	w.ok(restartOf(w.web), storetest.Advance(web(), api.UpdateState_UPDATE_PAUSED))
	want("a restart beside a pause", 3, 1)
	w.wantActions("pause update")
	if !told() {
		t.Error("the count has hidden the pause from watchers")
	}
	w.apply(restartOf(w.web), remove(storetest.Task(w.web, 9)))
	want("a refused command", 3, 1)
	w.ok(restartOf(w.web), remove(web()))
}

func TestOlderRulesCountNothing(t *testing.T) {
	w := newWorldOf(t, warden.CountsVersion-1)
	w.ok(killOf(w.running), restartOf(w.web))
	if c := w.s.View().Service(w.web.Id).Counts; c != nil {
		t.Errorf("the counts are %v, want none", c)
	}
}
