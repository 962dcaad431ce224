package agent_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/store"
	"warden/store/storetest"
)

var _ executor.Volumes = (*fakeExecutor)(nil)

func (e *fakeExecutor) RemoveVolume(_ context.Context, name string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.deleted = append(e.deleted, name)
	return nil
}

// end simulates the task's program exiting by itself.
func (e *fakeExecutor) end(id string) {
	e.mu.Lock()
	t := e.tasks[id]
	e.mu.Unlock()
	t.end(executor.Exit{})
}

// mounted returns a task that mounts the volume "data".
func (c *cluster) mounted(image string) *api.Task {
	t := c.task(image)
	t.Spec.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/data"}}
	t.Spec.StopGraceNs = int64(warden.StopGraceMax)
	return t
}

// place assigns the task to the node.
func (c *cluster) place(t *api.Task) { c.put(storetest.Placed(c.store.View().Task(t.Id), c.node.Id)) }

// A task does not start while another task with the same volume is stopping. The other task may
// have been told to stop. Or the cluster may have given it up while the node was offline, in which
// case a new daemon does not know its volumes.
func TestVolumeChangesHands(t *testing.T) {
	var first, sharer, second, third *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		first, sharer = c.mounted("stubborn"), c.mounted("host")
		second, third = c.mounted("stubborn"), c.mounted("host")
		for _, t := range []*api.Task{second, third} {
			t.NodeId, t.Status.State = "", api.TaskState_TASK_PENDING
		}
		return []*api.Object{store.Wrap(first), store.Wrap(sharer), store.Wrap(second), store.Wrap(third), store.Wrap(&api.Volume{Id: store.VolumeID(c.node.Id, "data"), NodeId: c.node.Id, Name: "data", Zone: "default"})}
	})
	stop := c.run()
	c.awaitState(first.Id, api.TaskState_TASK_RUNNING)
	// neither task is stopping, so they share the volume
	c.awaitState(sharer.Id, api.TaskState_TASK_RUNNING)

	c.setDesired(first.Id, api.TaskState_TASK_SHUTDOWN)
	waits := func(task, other *api.Task) {
		t.Helper()
		c.await("the task to wait", func() bool {
			return strings.Contains(c.store.View().Task(task.Id).GetStatus().GetMessage(), "has the same volume")
		})
		if c.exec.has(task.Id) {
			t.Error("a task started beside one that ends, on the same volume")
		}
		c.exec.end(other.Id)
		c.awaitState(task.Id, api.TaskState_TASK_RUNNING)
	}
	c.place(second)
	waits(second, first)

	if err := stop(); err == nil {
		t.Fatal("the agent ended by itself")
	}
	lost := api.Clone(c.store.View().Task(second.Id))
	lost.DesiredState, lost.Status.State = api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_ORPHANED
	c.put(lost)
	c.place(third)
	c.agent = c.newAgent()
	c.runAgent()
	waits(third, second)
}

// A node deletes a volume only if its record is marked for removal and no task uses it.
func TestDeleteVolume(t *testing.T) {
	var task *api.Task
	absent := warden.NewID() // a node without a session
	c := newCluster(t, func(c *cluster) []*api.Object {
		task = c.mounted("host")
		objects := []*api.Object{store.Wrap(task),
			store.Wrap(&api.Volume{Id: store.VolumeID(absent, "old"), NodeId: absent, Name: "old", Removing: true})}
		for name, removing := range map[string]bool{"data": true, "old": true, "kept": false} {
			objects = append(objects, store.Wrap(&api.Volume{Id: store.VolumeID(c.node.Id, name), NodeId: c.node.Id, Name: name, Removing: removing}))
		}
		return objects
	})
	c.run()
	c.awaitState(task.Id, api.TaskState_TASK_RUNNING)
	for name, want := range map[string]warden.Code{"old": "", "data": warden.CodeInUse, "kept": warden.CodeConflict, "unknown": warden.CodeConflict} {
		if err := c.dispatcher.DeleteVolume(t.Context(), c.node.Id, name); warden.CodeOf(err) != want {
			t.Errorf("DeleteVolume(%s) = %v [%s], want [%s]", name, err, warden.CodeOf(err), want)
		}
	}
	if !slices.Equal(c.exec.deleted, []string{"old"}) {
		t.Errorf("the node deleted %v", c.exec.deleted)
	}
	if err := c.dispatcher.DeleteVolume(t.Context(), absent, "old"); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("DeleteVolume(on a node without a session) = %v, want [unavailable]", err)
	}
}

func TestAStoppingReaderDelaysNoWriter(t *testing.T) {
	var reader, writer *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		reader, writer = c.mounted("stubborn"), c.mounted("host")
		reader.Spec.Mounts[0].ReadOnly = true
		writer.NodeId, writer.Status.State = "", api.TaskState_TASK_PENDING
		return []*api.Object{store.Wrap(reader), store.Wrap(writer),
			store.Wrap(&api.Volume{Id: store.VolumeID(c.node.Id, "data"), NodeId: c.node.Id, Name: "data", Zone: "default"})}
	})
	c.run()
	c.awaitState(reader.Id, api.TaskState_TASK_RUNNING)
	c.setDesired(reader.Id, api.TaskState_TASK_SHUTDOWN)
	c.place(writer)
	c.awaitState(writer.Id, api.TaskState_TASK_RUNNING)
	c.exec.end(reader.Id)
}
