package manager

import (
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A step waits for each node that has a task with an identity, until the node confirms that very
// step or loses the task.
func TestConfirmations(t *testing.T) {
	cluster, service := storetest.WithWorkloadCA(t, storetest.Cluster(warden.NewID())), storetest.Service("db", warden.DefaultZone)
	service.Spec.Task.Identity = &api.TaskIdentity{}
	slow, lost := storetest.Manager(warden.NewID()), storetest.Manager(warden.NewID())
	task := storetest.Placed(storetest.Task(service, 2), lost.Id)
	s := storetest.New(t, store.Wrap(cluster), store.Wrap(slow), store.Wrap(lost), store.Wrap(task), store.Wrap(storetest.Placed(storetest.Task(service, 1), slow.Id)))
	var step confirmations
	confirmed, now := map[string]uint64{}, time.Now()
	expect := func(when string, want time.Duration) {
		t.Helper()
		of := func(id string) uint64 { return confirmed[id] }
		step.update(s.View(), now, of)
		if now = now.Add(time.Second); step.update(s.View(), now, of) != want {
			t.Errorf("%s: the step is not settled for %s; late nodes: %v", when, want, step.late)
		}
	}
	expect("under a new leader", 0)
	confirmed[slow.Id] = cluster.WorkloadCa.Sequence
	expect("with one confirmation", 0)
	storetest.Propose(t, s, storetest.Report(task, api.TaskState_TASK_FAILED))
	expect("without the other node's task", time.Second)
	next := api.Clone(s.View().Cluster())
	next.WorkloadCa.Sequence++
	storetest.Propose(t, s, store.Put(next, next.GetMeta().GetVersion()))
	expect("in the next step", 0)
}
