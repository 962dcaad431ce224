package agent_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/store"
	"warden/store/storetest"
)

// fakeCommand is the reload command of a fakeTask.
type fakeCommand struct {
	failure       string // how runs fail, or ""
	last          string // how the last run failed
	runs, covered int    // covered counts the signals that a successful run has answered
}

func (t *fakeTask) Reload(context.Context, []string) (failure executor.ReloadFailure, _ error) {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	c := &t.command
	if c.covered == len(t.signals) {
		return failure, nil
	}
	if c.runs, c.last = c.runs+1, c.failure; c.failure != "" {
		return executor.ReloadFailure{Reason: c.failure, Output: fmt.Sprint("run ", c.runs)}, nil
	}
	c.covered = len(t.signals)
	return failure, nil
}

func (t *fakeTask) LastReload(context.Context) executor.ReloadFailure {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	return executor.ReloadFailure{Reason: t.command.last}
}

func (t *fakeTask) failReloads(reason string) {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	t.command.failure = reason
}

// A failing command is reported once, and holds a change of the CA up for a limited time.
func TestReloadCommandOfAnIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, web := withIdentitySpec(t, "host", func(s *api.TaskSpec) {
			s.Identity, s.ReloadCommand = &api.TaskIdentity{}, []string{"CMD", "reload"}
		})
		stop := c.run()
		c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
		task := c.exec.task(web.Id)
		expect := func(when string, after time.Duration, failure string, confirmed bool) {
			t.Helper()
			time.Sleep(after)
			if got := c.store.View().Task(web.Id).Status.Reloading; got.GetCommandFailure() != failure || c.confirmed() != confirmed {
				t.Fatalf("%s: the report is %v, and confirmed is %t; want %q and %t", when, got, c.confirmed(), failure, confirmed)
			}
		}
		task.failReloads("exit code 1")
		expect("after the start", time.Second, "", true)
		c.announce()
		expect("after a new bundle", 5*time.Second, "exit code 1", false)
		index := c.store.View().Index()
		if expect("after a minute", 70*time.Second, "exit code 1", true); c.store.View().Index() != index {
			t.Error("the retries wrote to the log")
		}
		stop()
		c.agent = c.newAgent()
		c.runAgent()
		expect("after a restart", 5*time.Second, "exit code 1", false)
		task.failReloads("")
		expect("after a success", 20*time.Second, "", true)
	})
}

func TestARefreshWaitsForTheReloadCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var web *api.Task
		var tls *api.Secret
		c := newCluster(t, func(c *cluster) []*api.Object {
			c.node.Description = &api.NodeDescription{ApplyVersion: warden.ApplyVersion}
			objects := c.secret("tls", "one")
			tls = objects[0].GetSecret()
			web = c.task("host", tls.Id)
			web.Spec.Restart, web.Spec.ReloadCommand = api.RestartCondition_RESTART_ANY, []string{"CMD", "reload"}
			web.Spec.Secrets[0].SecretName, web.Spec.Secrets[0].OnChange = "tls", api.OnChange_ON_CHANGE_COMMAND
			next := api.Clone(objects[1].GetSecretVersion())
			next.Id, next.Version = store.SecretVersionID(tls.Id, 2), 2
			c.values[next.Id] = "two"
			return append(objects, store.Wrap(web), store.Wrap(next))
		})
		c.run()
		c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
		task := c.exec.task(web.Id)
		task.failReloads("exit code 1")
		tls = api.Clone(c.store.View().Secret(tls.Id))
		tls.CurrentVersion++
		storetest.Propose(t, c.store, store.Put(tls, tls.Meta.Version))
		c.await("the task to be refreshed", func() bool {
			next := api.Clone(c.store.View().Task(web.Id))
			next.Spec.Secrets[0].Version = 2
			return c.tryPut(next)
		})
		time.Sleep(10 * time.Second)
		if got := c.store.View().Task(web.Id).Status; got.Refreshes != 0 || got.Error == "" || got.Reloading.GetCommandOutput() != "run 1" {
			t.Errorf("with a failing command, the status is %v, want no refresh, an error and the first output", got)
		}
		task.failReloads("")
		time.Sleep(time.Minute)
		if got := c.store.View().Task(web.Id).Status; got.Refreshes != 1 || got.Error != "" || got.Reloading != nil {
			t.Errorf("after a success, the status is %v, want one refresh and no trouble", got)
		}
	})
}
