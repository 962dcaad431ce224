package agent_test

import (
	"slices"
	"testing"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A task gets the newest versions of its secrets while it runs, after a slow start, and after the
// daemon was down during the rotation.
func TestRefresh(t *testing.T) {
	var web, slow *api.Task
	var tls *api.Secret
	c := newCluster(t, func(c *cluster) []*api.Object {
		objects := c.secret("tls", "one")
		tls = objects[0].GetSecret()
		web, slow = c.task("host", tls.Id), c.task("slow", tls.Id)
		for _, x := range []*api.Task{web, slow} {
			x.Spec.Restart = api.RestartCondition_RESTART_ANY
			ref := x.Spec.Secrets[0]
			ref.SecretName, ref.OnChange, ref.Signal = "tls", api.OnChange_ON_CHANGE_SIGNAL, "SIGHUP"
			objects = append(objects, store.Wrap(x))
		}
		for version, value := range []string{2: "two", 3: "three"} {
			if value != "" {
				next := api.Clone(objects[1].GetSecretVersion())
				next.Id, next.Version = store.SecretVersionID(tls.Id, uint64(version)), uint64(version)
				c.values[next.Id] = value
				objects = append(objects, store.Wrap(next))
			}
		}
		return objects
	})
	rotate := func() {
		t.Helper()
		tls = api.Clone(c.store.View().Secret(tls.Id))
		tls.CurrentVersion++
		storetest.Propose(t, c.store, store.Put(tls, tls.Meta.Version))
		for _, x := range []*api.Task{web, slow} {
			c.await("the task to be refreshed", func() bool {
				next := api.Clone(c.store.View().Task(x.Id))
				next.Spec.Secrets[0].Version = tls.CurrentVersion
				return c.tryPut(next)
			})
		}
	}
	has := func(x *api.Task, value string, refreshes uint32) {
		t.Helper()
		c.await("the task to have "+value, func() bool {
			c.exec.mu.Lock()
			defer c.exec.mu.Unlock()
			return c.exec.secrets[x.Id]["s0"] == value && c.store.View().Task(x.Id).GetStatus().GetRefreshes() == refreshes
		})
	}
	stop := c.run()
	c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
	c.awaitState(slow.Id, api.TaskState_TASK_STARTING)
	rotate()
	has(web, "two", 1)
	close(c.exec.hold)
	has(slow, "two", 1)

	stop()
	rotate()
	c.agent = c.newAgent()
	c.runAgent()
	has(web, "three", 2)
	has(slow, "three", 2)
	c.exec.mu.Lock()
	defer c.exec.mu.Unlock()
	if got := c.exec.tasks[web.Id].signals; !slices.Equal(got, []string{"SIGHUP", "SIGHUP"}) || len(c.exec.started) != 2 {
		t.Errorf("signals %q after %d starts, want one for each new version", got, len(c.exec.started))
	}
}
