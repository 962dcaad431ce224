package agent_test

import (
	"testing"

	"warden/api"
	"warden/executor"
	"warden/store"
)

// A task with a health check is reported as running only once it is healthy, so that this also
// works with managers that know nothing of health. A restart of the daemon does not disturb the
// task. A task that becomes unhealthy ends as failed, with the reason.
func TestHealth(t *testing.T) {
	var web, slow *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		web, slow = c.task("checked"), c.task("checked")
		return []*api.Object{store.Wrap(web), store.Wrap(slow)}
	})
	status := func(x *api.Task) *api.TaskStatus { return c.store.View().Task(x.Id).GetStatus() }
	say := func(x *api.Task, state executor.HealthState, failure string) {
		c.exec.mu.Lock()
		said := c.exec.tasks[x.Id].health
		c.exec.mu.Unlock()
		said <- executor.Health{State: state, Failure: failure}
	}
	stop := c.run()
	for _, x := range []*api.Task{web, slow} {
		c.await("the task to wait for its health check", func() bool {
			s := status(x)
			return s.GetState() == api.TaskState_TASK_STARTING && s.GetHealth() == api.Health_HEALTH_STARTING && c.store.View().Task(x.Id).GetRunningNs() == 0
		})
	}
	say(slow, executor.HealthStarting, "no database")
	c.await("the reason why the task is not healthy yet", func() bool { return status(slow).GetError() == "no database" })
	say(web, executor.HealthHealthy, "")
	c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
	if !c.store.View().Task(web.Id).Serves() {
		t.Errorf("a healthy task does not serve: %v", status(web))
	}

	stop()
	version := c.store.View().Task(web.Id).GetMeta().GetVersion()
	c.agent = c.newAgent()
	c.runAgent()
	say(slow, executor.HealthUnhealthy, "no database") // unhealthy before it was ever healthy
	c.awaitState(slow.Id, api.TaskState_TASK_FAILED)
	if now := c.store.View().Task(web.Id); now.GetMeta().GetVersion() != version || !now.Serves() {
		t.Errorf("after a restart of the daemon the task is %v", now)
	}
	say(web, executor.HealthUnhealthy, "it hangs")
	c.awaitState(web.Id, api.TaskState_TASK_FAILED)
	for x, want := range map[*api.Task]string{web: "unhealthy: it hangs", slow: "unhealthy: no database"} {
		if got := c.store.View().Task(x.Id).Reason(); got != want {
			t.Errorf("Reason() = %q, want %q", got, want)
		}
	}
	if ran := c.store.View().Task(slow.Id).GetRunningNs(); ran != 0 {
		t.Errorf("a task that was never healthy counts as one that ran since %d", ran)
	}
}
