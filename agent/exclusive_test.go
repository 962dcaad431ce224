package agent_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/running/lease"
	"warden/store"
)

func (t *fakeTask) Lease() *lease.Lease { return lease.Adopt(t.e.leaseDir) }

// newClusterWithLease returns a cluster and its one task, which has a lease of a minute.
func newClusterWithLease(t *testing.T) (*cluster, *api.Task) {
	var db *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		c.node.Description = &api.NodeDescription{ApplyVersion: warden.ApplyVersion}
		c.exec.leaseDir, db = t.TempDir(), c.task("host")
		db.Spec.Exclusive, db.Spec.LeaseNs = true, int64(time.Minute)
		return []*api.Object{store.Wrap(db)}
	})
	return c, db
}

// awaitNonce lets some heartbeats pass. It returns the function that answers the node's last nonce,
// as a manager does once the leader has noted it.
func (c *cluster) awaitNonce() (renew func()) {
	c.t.Helper()
	time.Sleep(10 * time.Second)
	synctest.Wait()
	asking, answer := c.dispatcher.Leases()
	if len(asking) != 1 {
		c.t.Fatalf("the nodes %v ask for a renewal, want one", asking)
	}
	return func() {
		answer()
		synctest.Wait()
	}
}

// leaseEnd returns the time at which the supervisor would kill the task.
func (c *cluster) leaseEnd() lease.Time {
	c.t.Helper()
	b, err := os.ReadFile(filepath.Join(c.exec.leaseDir, "lease"))
	if err != nil {
		c.t.Fatal(err)
	}
	return lease.Time(binary.BigEndian.Uint64(b))
}

func TestOnlyARenewalExtendsALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, db := newClusterWithLease(t)
		stop := c.run()
		renew := c.awaitNonce()
		if got := c.status(db.Id).GetMessage(); c.exec.starts() > 0 || got != "waiting for its lease" {
			t.Fatalf("before a renewal, %d tasks have started, and the task is %q", c.exec.starts(), got)
		}
		renew()
		c.awaitState(db.Id, api.TaskState_TASK_RUNNING)

		for _, daemon := range []string{"the first daemon", "a daemon that has adopted the task"} {
			before := c.leaseEnd()
			renew = c.awaitNonce()
			if c.leaseEnd() != before {
				t.Errorf("%s has extended the lease for a heartbeat", daemon)
			}
			latest := lease.Now().Add(time.Minute)
			renew()
			if end := c.leaseEnd(); end <= before || end > latest {
				t.Errorf("%s has moved the lease's end from %d to %d, want a minute after the nonce, by %d", daemon, before, end, latest)
			}
			stop()
			c.agent = c.newAgent()
			stop = c.runAgent()
		}
	})
}

// The leader may have replaced a task while its node was cut off. A renewal can reach the node
// before the order to stop does.
func TestRenewalStartsNoReplacedTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, db := newClusterWithLease(t)
		c.run()
		renew := c.awaitNonce()
		c.mu.Lock()
		c.lease = false // The manager sends no assignments.
		c.mu.Unlock()
		c.setDesired(db.Id, api.TaskState_TASK_SHUTDOWN)
		renew()
		time.Sleep(time.Second)
		if got := c.status(db.Id).GetMessage(); c.exec.starts() > 0 || got != "waiting for its lease" {
			t.Errorf("%d tasks have started, and the task is %q, want that it still waits", c.exec.starts(), got)
		}
	})
}

func TestNodeWithoutLeasesAsksForNoRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, web := newClusterWithShare(t)
		c.run()
		c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
		time.Sleep(time.Minute)
		if asking, _ := c.dispatcher.Leases(); len(asking) > 0 {
			t.Errorf("the nodes %v ask for a renewal", asking)
		}
	})
}

// A manager may be hostile, and assign two writers at once.
func TestNodeRunsOneWriterWhateverManagersSay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tasks []*api.Task
		c := newCluster(t, func(c *cluster) []*api.Object {
			c.node.Description = &api.NodeDescription{ApplyVersion: warden.ApplyVersion}
			objects := []*api.Object{store.Wrap(&api.Volume{Id: store.VolumeID(c.node.Id, "data"), NodeId: c.node.Id, Name: "data", Zone: "default"})}
			for range 2 {
				task := c.mounted("host")
				task.Spec.Exclusive = true
				tasks, objects = append(tasks, task), append(objects, store.Wrap(task))
			}
			return objects
		})
		c.run()
		time.Sleep(time.Minute)
		if c.exec.starts() != 1 {
			t.Fatalf("%d writers have started, want 1", c.exec.starts())
		}
		first, second := tasks[0], tasks[1]
		if c.exec.has(second.Id) {
			first, second = second, first
		}
		if got := c.status(second.Id).GetMessage(); !strings.Contains(got, "waiting for another task") {
			t.Errorf("the second writer is %q", got)
		}
		c.exec.end(first.Id)
		c.awaitState(second.Id, api.TaskState_TASK_RUNNING)
	})
}

// A restored cluster does not know the tasks that were started after its backup.
func TestNodeReportsNoStraysOnceUnknownTasksHaveEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stray := warden.NewID()
		c := newCluster(t, func(c *cluster) []*api.Object {
			c.node.Description = &api.NodeDescription{ApplyVersion: warden.ApplyVersion}
			c.node.Strays = api.Strays_STRAYS_ON_NODE
			c.exec.tasks[stray] = &fakeTask{e: c.exec, id: stray, ended: make(chan struct{}), stubborn: true, own: time.Hour}
			return nil
		})
		c.run()
		isClear := func() bool {
			time.Sleep(time.Minute)
			return c.dispatcher.Claims()[0].GetNoStrays()
		}
		if isClear() {
			t.Error("the node reports no strays while one is still stopping")
		}
		c.exec.end(stray)
		if !isClear() {
			t.Error("the node does not report that its stray has ended")
		}
	})
}

func TestNodeReportsAKillAtTheEndOfALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, db := newClusterWithLease(t)
		c.run()
		c.awaitNonce()()
		c.awaitState(db.Id, api.TaskState_TASK_RUNNING)
		c.exec.task(db.Id).end(executor.Exit{Error: executor.LeaseEnded, Interrupted: true})
		c.awaitState(db.Id, api.TaskState_TASK_SHUTDOWN)
		if got := c.status(db.Id); !got.GetLeaseEnded() {
			t.Errorf("the status is %v, want lease_ended", got)
		}
	})
}
