package agent_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

func (t *fakeTask) SilentServers() []string {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	return t.silent
}

// The status of a task names a silent server for as long as it is silent, also across a restart of
// the daemon. Managers store no server that the task does not use.
func TestSilentServersAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, web := newClusterWithShare(t)
		stop := c.run()
		c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
		report := func(silent []string, want ...string) {
			t.Helper()
			task := c.exec.task(web.Id)
			c.exec.mu.Lock()
			task.silent = silent
			c.exec.mu.Unlock()
			time.Sleep(time.Minute)
			got := c.status(web.Id)
			if !slices.Equal(got.SilentServers, want) || strings.Contains(got.Error, "nas does not answer") != (want != nil) {
				t.Errorf("the status with the silent servers %q = %v, want %q", silent, got, want)
			}
		}
		report([]string{"invented", "nas", "nas"}, "nas")
		report([]string{"nas"}, "nas")
		version := c.store.View().Task(web.Id).GetMeta().GetVersion()
		stop()
		c.agent = c.newAgent()
		// A session may open before the task's goroutines run.
		first, err := c.agent.AdoptedStatus(t.Context(), web.Id)
		if !slices.Equal(first.GetSilentServers(), []string{"nas"}) {
			t.Errorf("the first status after a restart = %v, %v, want the silent server nas", first, err)
		}
		c.runAgent()
		report([]string{"nas"}, "nas")
		if now := c.store.View().Task(web.Id); now.GetMeta().GetVersion() != version {
			t.Errorf("a restart of the daemon has changed the task to %v", now)
		}
		report(nil)
	})
}

// newClusterWithShare returns a cluster and its one task, which mounts a share of the server nas.
func newClusterWithShare(t *testing.T) (*cluster, *api.Task) {
	var web *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		c.taskPolicy, web = &api.TaskPolicy{ShareServers: []string{"nas"}}, c.task("host")
		c.node.Description = &api.NodeDescription{ApplyVersion: warden.ApplyVersion}
		web.Spec.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Target: "/data",
			DriverOptions: map[string]string{"type": "nfs", "device": "nas:/web"}}}
		return []*api.Object{store.Wrap(web)}
	})
	return c, web
}
