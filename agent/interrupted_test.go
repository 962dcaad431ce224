package agent_test

import (
	"testing"
	"time"

	"warden/api"
	"warden/executor"
	"warden/store"
)

// A task that the host has ended is neither complete nor failed, whatever its exit code is. The
// same holds if a stop of the engine or a reboot interrupts the start of a task. The exception is a
// task that must not restart: it fails if a reboot interrupts its start.
func TestInterrupted(t *testing.T) {
	var server, unstarted, lost, once *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		server, unstarted, lost, once = c.task("host"), c.task("no-engine"), c.task("host"), c.task("host")
		beforeBoot := &api.TaskStatus{State: api.TaskState_TASK_STARTING, TimeNs: int64(time.Hour)}
		lost.Status, once.Status, once.Spec.Restart = beforeBoot, beforeBoot, api.RestartCondition_RESTART_NONE
		return []*api.Object{store.Wrap(server), store.Wrap(unstarted), store.Wrap(lost), store.Wrap(once)}
	})
	c.run()
	c.awaitState(server.Id, api.TaskState_TASK_RUNNING)
	c.exec.mu.Lock()
	running := c.exec.tasks[server.Id]
	c.exec.mu.Unlock()
	running.end(executor.Exit{Error: executor.HostStopped, Interrupted: true})
	for _, task := range []*api.Task{server, unstarted, lost} {
		c.awaitState(task.Id, api.TaskState_TASK_SHUTDOWN)
		if got := c.store.View().Task(task.Id); !got.CutOff() {
			t.Errorf("CutOff() = false for %v, want true", got.Status)
		}
	}
	c.awaitState(once.Id, api.TaskState_TASK_FAILED)
}
