package agent_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/identity"
	"warden/internal/sensitive"
	"warden/store"
	"warden/store/storetest"
)

func (t *fakeTask) ResumeIdentity(context.Context) (executor.IdentityFiles, *os.File, error) {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	if t.identity.SVID == nil {
		return t.identity, nil, warden.Errorf(warden.CodeNotFound, "", "no identity")
	}
	t.identity.Key = sensitive.New([]byte("key"))
	return t.identity, nil, t.jammed
}

func (t *fakeTask) RenewIdentity(_ context.Context, files executor.IdentityFiles, signal string) error {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	if t.jammed == nil && !(bytes.Equal(files.SVID, t.identity.SVID) && bytes.Equal(files.Bundle, t.identity.Bundle)) {
		t.identity, t.signals = files, append(t.signals, signal)
	}
	return t.jammed
}

// withIdentity returns a cluster with one task that asks for an identity.
func withIdentity(t *testing.T, image string) (c *cluster, web *api.Task) {
	return withIdentitySpec(t, image, func(s *api.TaskSpec) { s.Identity = &api.TaskIdentity{Signal: "SIGHUP"} })
}

func withIdentitySpec(t *testing.T, image string, edit func(*api.TaskSpec)) (c *cluster, web *api.Task) {
	c = newCluster(t, func(c *cluster) []*api.Object {
		c.node.HadIdentity, c.node.Description = true, &api.NodeDescription{ApplyVersion: warden.ApplyVersion}
		c.record = storetest.WithWorkloadCA(t, storetest.Cluster(warden.NewID()))
		c.record.IdentityTtlNs = int64(warden.IdentityTTLMin)
		web = c.task(image)
		edit(web.Spec)
		return []*api.Object{store.Wrap(web)}
	})
	return c, web
}

// A task gets one signal for each renewal and each new bundle, and none for a restart of the
// daemon. The node confirms a bundle only when the task has it.
func TestIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, web := withIdentity(t, "host")
		stop := c.run()
		c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
		task := c.exec.task(web.Id)
		expect := func(when string, after time.Duration, signals int, problem string) {
			t.Helper()
			time.Sleep(after)
			v := c.store.View()
			confirmed := c.confirmed()
			c.exec.mu.Lock()
			defer c.exec.mu.Unlock()
			if said := v.Task(web.Id).Status.Error; !slices.Equal(task.signals, slices.Repeat([]string{"SIGHUP"}, signals)) || said != problem || confirmed != (problem == "") {
				t.Fatalf("%s: signals %q, error %q, confirmed %t; want %d signals and %q", when, task.signals, said, confirmed, signals, problem)
			}
			if task.identity.Key.Len() > 0 && problem == "" {
				t.Errorf("%s: the executor's copy of the key was not wiped", when)
			}
		}
		jam := func(err error) { c.exec.mu.Lock(); defer c.exec.mu.Unlock(); task.jammed = err }
		restart := func() { stop(); c.agent = c.newAgent(); stop = c.runAgent() }

		expect("after the start", time.Second, 0, "")
		index := c.store.View().Index()
		if expect("after a third of the lifetime", warden.IdentityTTLMin/3, 1, ""); c.store.View().Index() != index {
			t.Error("a renewal wrote to the log")
		}
		restart()
		expect("after a restart", time.Second, 1, "")

		jam(errors.New("jammed"))
		c.announce()
		expect("with files that cannot be written", 5*time.Second, 1, "its identity is not renewed: jammed")
		restart()
		expect("with files that cannot be read", 5*time.Second, 1, "its identity is not renewed: jammed")
		jam(nil)
		expect("with the new bundle", 30*time.Second, 2, "")

		c.setDesired(web.Id, api.TaskState_TASK_SHUTDOWN)
		time.Sleep(time.Second)
		var facts api.NodeFacts
		if c.agent.Facts(&facts); facts.IdentityExpiresNs != 0 || c.dispatcher.Claims()[0].Identity != nil {
			t.Error("the SVID of an ended task is still reported")
		}
	})
}

func TestAWrongClockFailsANewTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, web := withIdentity(t, "host")
		c.managerAhead = time.Hour
		c.run()
		time.Sleep(5 * time.Second) // A leader with a wrong clock needs a moment to step down.
		c.awaitState(web.Id, api.TaskState_TASK_PREPARING)
		c.awaitState(web.Id, api.TaskState_TASK_FAILED)
		if said := c.store.View().Task(web.Id).Status.Error; !strings.Contains(said, "behind the leader's clock") || c.exec.starts() > 0 {
			t.Errorf("the task has the error %q after %d starts", said, c.exec.starts())
		}
	})
}

// announce adds a next CA to the bundle.
func (c *cluster) announce() {
	next := api.Clone(c.store.View().Cluster())
	if err := identity.Rotate(next, &api.IdentityRotation{}, 0, time.Now()); err != nil {
		c.t.Fatal(err)
	}
	c.put(next)
}

// confirmed reports whether the node has confirmed the present bundle.
func (c *cluster) confirmed() bool {
	claims := c.dispatcher.Claims()
	return len(claims) == 1 && claims[0].Identity.GetSequence() == c.store.View().Cluster().WorkloadCa.Sequence
}

// A task that pulls its image has no files yet, and a task that an older daemon started gets none.
func TestATaskWithoutFilesHoldsNoRotationUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, web := withIdentity(t, "slow")
		stop := c.run()
		c.awaitState(web.Id, api.TaskState_TASK_STARTING)
		c.announce()
		c.await("the confirmation during the pull", c.confirmed)
		close(c.exec.hold)
		c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
		stop()
		synctest.Wait()
		task := c.exec.task(web.Id)
		if n := bytes.Count(task.identity.Bundle, []byte("-BEGIN")); n != 2 || len(task.signals) > 0 {
			t.Errorf("the task has %d CAs after the signals %q, want it to start with both", n, task.signals)
		}
		task.identity, c.agent = executor.IdentityFiles{}, c.newAgent()
		c.runAgent()
		c.await("the confirmation for an adopted task", c.confirmed)
	})
}

// A task can make each write to its folder fail, for example by renaming /run.
func TestAJammedTaskHoldsARotationUpOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, web := withIdentity(t, "host")
		stop := c.run()
		c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
		task := c.exec.task(web.Id)
		c.exec.mu.Lock()
		task.jammed = errors.New("jammed")
		c.exec.mu.Unlock()
		c.announce()
		for _, daemon := range []string{"first", "next"} {
			if time.Sleep(70 * time.Second); !c.confirmed() || c.store.View().Task(web.Id).Status.Error == "" {
				t.Errorf("the %s daemon has not confirmed the bundle, or hides the task's trouble", daemon)
			}
			stop()
			c.agent = c.newAgent()
			stop = c.runAgent()
		}
	})
}
