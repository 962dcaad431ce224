package agent_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/executor"
	"warden/store"
)

// fakeOffline is an agent.Offline that reports a cut whenever the test calls reach.
type fakeOffline struct {
	mu    sync.Mutex
	heard int
	limit time.Duration
	cut   *agent.Cut
	next  chan struct{} // closed and replaced with each cut
}

func newFakeOffline() *fakeOffline { return &fakeOffline{next: make(chan struct{})} }

func (f *fakeOffline) Heard() { f.mu.Lock(); defer f.mu.Unlock(); f.heard++ }

func (f *fakeOffline) SetLimit(d time.Duration) { f.mu.Lock(); defer f.mu.Unlock(); f.limit = d }

func (f *fakeOffline) Await(ctx context.Context, last *agent.Cut) *agent.Cut {
	for {
		f.mu.Lock()
		cut, next := f.cut, f.next
		f.mu.Unlock()
		if cut != nil && cut != last {
			return cut
		}
		select {
		case <-next:
		case <-ctx.Done():
			return nil
		}
	}
}

// reach simulates reaching the offline limit.
func (f *fakeOffline) reach() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cut = &agent.Cut{At: time.Now(), Limit: time.Hour}
	close(f.next)
	f.next = make(chan struct{})
}

const cutReason = "no contact with a manager for longer than 1h0m0s"

// The node learns its zone's offline limit, and any change to it. A node that is cut off for longer
// stops its tasks with their own grace periods. In the next session it reports the reason, and
// receives the secrets for new tasks again.
func TestOfflineLimit(t *testing.T) {
	var task, later *api.Task
	offline := newFakeOffline()
	c := newCluster(t, func(c *cluster) []*api.Object {
		c.offline, c.offlineLimit = offline, time.Hour
		s := c.secret("s", "swordfish")
		id := s[0].GetSecret().GetId()
		task, later = c.task("host", id), c.task("host", id)
		task.Spec.StopGraceNs = int64(3 * time.Second)
		later.NodeId, later.Status.State = "", api.TaskState_TASK_PENDING
		return append(s, store.Wrap(task), store.Wrap(later))
	})
	c.run()
	c.awaitState(task.Id, api.TaskState_TASK_RUNNING)
	knows := func(want time.Duration) func() bool {
		return func() bool {
			offline.mu.Lock()
			defer offline.mu.Unlock()
			return offline.heard > 0 && offline.limit == want
		}
	}
	c.await("the limit of the zone", knows(time.Hour))
	zone := api.Clone(c.store.View().Zone("default"))
	zone.OfflineLimitNs = int64(2 * time.Hour)
	c.put(zone)
	c.await("the new limit", knows(2*time.Hour))

	c.mu.Lock()
	c.isAway = true
	c.mu.Unlock()
	c.agent.Redial()
	c.await("the end of the session", func() bool { manager, _ := c.agent.Session(); return manager == "" })
	if n := c.agent.HeldSecrets(); n != 1 {
		t.Errorf("before the limit, the node holds %d secrets, want 1", n)
	}
	offline.reach()
	c.await("the secret to be wiped", func() bool { return c.agent.HeldSecrets() == 0 })
	ran := c.exec.task(task.Id)
	<-ran.ended
	c.exec.mu.Lock()
	if ran.grace != 3*time.Second {
		t.Errorf("the task got %s to stop, want its own 3s", ran.grace)
	}
	c.exec.mu.Unlock()

	c.mu.Lock()
	c.isAway = false
	c.mu.Unlock()
	c.awaitState(task.Id, api.TaskState_TASK_SHUTDOWN)
	if got := c.store.View().Task(task.Id).Reason(); !strings.Contains(got, cutReason) {
		t.Errorf("the task ended because %q, want %q in it", got, cutReason)
	}
	c.place(later)
	c.awaitState(later.Id, api.TaskState_TASK_RUNNING)
}

// A session that hangs when the offline limit is reached is ended. The next session sends the wiped
// secrets again.
func TestOfflineLimitInASession(t *testing.T) {
	var task, later *api.Task
	offline := newFakeOffline()
	c := newCluster(t, func(c *cluster) []*api.Object {
		c.offline = offline
		s := c.secret("s", "swordfish")
		id := s[0].GetSecret().GetId()
		task, later = c.task("stubborn", id), c.task("host", id)
		later.NodeId, later.Status.State = "", api.TaskState_TASK_PENDING
		return append(s, store.Wrap(task), store.Wrap(later))
	})
	c.run()
	c.awaitState(task.Id, api.TaskState_TASK_RUNNING)
	offline.reach()
	c.await("the end of the session", func() bool { c.mu.Lock(); defer c.mu.Unlock(); return len(c.served) > 0 })
	// The other task is still stopping, so the manager believes that the node already has the
	// secret.
	c.place(later)
	c.awaitState(later.Id, api.TaskState_TASK_RUNNING)
}

// A daemon that starts after the offline limit was reached stops the adopted tasks before it dials.
// It distinguishes tasks that were stopped because of the limit from a task that had failed
// earlier.
func TestOfflineLimitAcrossRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runs, stopped, failed *api.Task
		c := newCluster(t, func(c *cluster) []*api.Object {
			runs, stopped, failed = c.task("host"), c.task("host"), c.task("host")
			runs.Spec.StopGraceNs = int64(3 * time.Second)
			return []*api.Object{store.Wrap(runs), store.Wrap(stopped), store.Wrap(failed)}
		})
		stop := c.run()
		for _, task := range []*api.Task{runs, stopped, failed} {
			c.awaitState(task.Id, api.TaskState_TASK_RUNNING)
		}
		stop()
		c.exec.task(failed.Id).end(executor.Exit{Code: 3, At: time.Now().Add(-time.Minute)})
		offline := newFakeOffline()
		offline.reach()
		c.exec.task(stopped.Id).end(executor.Exit{Code: 143, Signal: "SIGTERM", At: time.Now()})
		c.offline = offline
		c.agent = c.newAgent()
		c.setAway(true)
		c.runAgent()
		synctest.Wait()
		if !hasEnded(c.exec.task(runs.Id)) {
			t.Error("the new daemon waits for a manager before it stops the task")
		}
		c.setAway(false)
		for _, task := range []*api.Task{runs, stopped} {
			c.awaitState(task.Id, api.TaskState_TASK_SHUTDOWN)
			if got := c.store.View().Task(task.Id).Reason(); !strings.Contains(got, cutReason) {
				t.Errorf("the task ended because %q, want %q in it", got, cutReason)
			}
		}
		c.exec.mu.Lock()
		if got := c.exec.tasks[runs.Id].grace; got != 3*time.Second {
			t.Errorf("the task got %s to stop, want its own 3s", got)
		}
		c.exec.mu.Unlock()
		c.awaitState(failed.Id, api.TaskState_TASK_FAILED)
		if got := c.store.View().Task(failed.Id).Reason(); got != "exit code 3" {
			t.Errorf("a task that had failed before ended because %q, want its exit code", got)
		}
	})
}

// If a manager falls silent, the node has enough time to find another one before the shortest
// offline limit is reached.
func TestNoticedBeforeTheLimit(t *testing.T) {
	if worst := agent.SilenceMax + warden.HandshakeTimeout + agent.DialBackoffMax; 2*worst > warden.OfflineLimitMin {
		t.Errorf("a node may need %s to find another manager: the shortest offline limit, %s, is less than twice that", worst, warden.OfflineLimitMin)
	}
}
