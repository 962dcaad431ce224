package control_test

import (
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/status"
	"warden/scheduler"
	"warden/store"
	"warden/store/storetest"
)

// The status and the metrics want no task during a planned stop, unless something is stuck.
func TestPlannedStop(t *testing.T) {
	const overlap = "a second backup"
	for name, c := range map[string]struct {
		before      api.TaskState
		held, after time.Duration
		wanted      uint64
	}{
		"a backup":              {api.TaskState_TASK_RUNNING, 30 * time.Minute, 0, 0},
		"the restart":           {api.TaskState_TASK_RUNNING, time.Minute, time.Minute, 0},
		"a stuck backup":        {api.TaskState_TASK_RUNNING, 61 * time.Minute, 0, 1},
		"a stuck restart":       {api.TaskState_TASK_RUNNING, time.Minute, 3 * time.Minute, 1},
		overlap:                 {api.TaskState_TASK_RUNNING, time.Minute, 3 * time.Minute, 0},
		"a task that never ran": {api.TaskState_TASK_STARTING, time.Minute, 0, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			w1, db := worker("w1"), storetest.Mount(storetest.Service("db", "default"), "data")
			db.Spec.Replicas = 1
			first, next := storetest.Placed(storetest.Task(db, 1), w1.Id), storetest.Task(db, 1)
			w, hold := copying(t, w1, db, first, volumeOn(w1, "data", "db", 1), volumeOn(w1, "logs", "db", 1)), &api.VolumeHold{Id: warden.NewID()}
			step := func(step api.HoldVolume_Step, volume string) {
				storetest.Propose(t, w.store,
					&api.Operation{Of: &api.Operation_HoldVolume{HoldVolume: &api.HoldVolume{Step: step, NodeId: w1.Id, Name: volume, Hold: hold}}})
			}
			set := func(desired, state api.TaskState) {
				task := api.Clone(w.store.View().Task(first.Id))
				task.DesiredState, task.Status = desired, &api.TaskStatus{State: state}
				storetest.Propose(t, w.store, store.Put(task, task.Meta.GetVersion()))
			}
			set(api.TaskState_TASK_RUNNING, c.before)
			step(api.HoldVolume_TAKE, "data")
			set(api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_SHUTDOWN)
			next.Status = &api.TaskStatus{State: api.TaskState_TASK_PENDING, ReasonClass: scheduler.ClassHeld}
			storetest.Propose(t, w.store, store.Put(next, 0))
			if name == overlap {
				step(api.HoldVolume_TAKE, "logs")
			}
			if time.Sleep(c.held); c.after > 0 {
				step(api.HoldVolume_RELEASE, "data")
				time.Sleep(c.after)
			}

			var lines []*api.Line
			err := w.As(root).Browse(&api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Readiness: true},
				&stream[api.BrowseReply]{ctx: t.Context(), send: func(r *api.BrowseReply) error {
					lines = append(lines, r.Lines...)
					return nil
				}})
			if err != nil {
				t.Fatal(err)
			}
			facts := status.ClusterFacts(w.store.View(), time.Now())
			for what, got := range map[string]uint64{
				"the status":           uint64(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).TasksWanted),
				"the service's metric": lines[0].Readiness.Wanted, "the cluster's metric": facts.TasksWanted,
				"the metric of unplaced tasks": uint64(len(facts.Unplaced)),
			} {
				if got != c.wanted {
					t.Errorf("with %s, %s counts %d tasks, want %d", name, what, got, c.wanted)
				}
			}
		})
	}
}
