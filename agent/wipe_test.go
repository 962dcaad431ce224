package agent_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
)

// Wipe fails while a task is still assigned to the node. Otherwise it returns once the last task
// and the images are gone.
func TestWipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		h.start()
		client := <-h.clients
		task := put("stubborn", 'a')
		task.Spec.StopGraceNs = int64(5 * time.Second)
		stream, err := assign(t, client, &api.AssignmentSet{Sequence: 1, Complete: true, PutTasks: []*api.Task{task}})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := client.Wipe(t.Context(), &api.WipeRequest{}); warden.CodeOf(api.FromError(err)) != warden.CodeConflict || !h.exec.has(task.Id) {
			t.Errorf("Wipe of a node that has a task = %v, want %s", err, warden.CodeConflict)
		}
		if err := push(stream, &api.AssignmentSet{Sequence: 2, RemoveTasks: []string{task.Id}}); err != nil {
			t.Fatal(err)
		}
		told := time.Now()
		_, err = client.Wipe(t.Context(), &api.WipeRequest{})
		if took := time.Since(told); err != nil || took != 5*time.Second || h.exec.has(task.Id) || len(h.Tasks()) > 0 {
			t.Errorf("Wipe = %v after %v, when the node has %v, want none after 5s", err, took, h.Tasks())
		}
		if !h.pruned.Load() {
			t.Error("Wipe has left the images of the zone")
		}
	})
}

// withImages is an executor that records whether it was told to remove all images.
type withImages struct {
	*fakeExecutor
	pruned *atomic.Bool
}

func (withImages) ListImages(context.Context) ([]executor.Image, error) { return nil, nil }

func (e withImages) PruneImages(_ context.Context, keep []string) ([]executor.Image, int64, error) {
	e.pruned.Store(len(keep) == 0)
	return nil, 0, nil
}
