package orchestrator_test

import (
	"fmt"
	"runtime"
	"syscall"
	"testing"
	"time"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// BenchmarkSmallChange makes one small change at a time in a cluster whose one large service has
// nine tasks on each node. An operation lasts until the new tasks are placed and reported as
// running. It includes the commits to an in-memory store. first-µs-cpu is the cost of the first
// change of each kind, which the other figures leave out.
func BenchmarkSmallChange(b *testing.B) {
	for _, nodes := range []int{999, 9_990} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) { smallChanges(b, nodes) })
	}
}

func smallChanges(b *testing.B, nodes int) {
	s, large := orchestrated(b, nodes, nil), storetest.Service("large", "default")
	c := &crowd{b, s, s.Watch(api.Kind_KIND_TASK, api.Kind_KIND_SERVICE)}
	defer c.w.Close()
	large.Spec.Replicas, large.Spec.Update, large.Spec.Task.RestartDelayNs = uint64(9*nodes), &api.UpdatePolicy{MonitorNs: 1e9}, 1
	storetest.Propose(b, s, store.Put(large, 0))
	c.until(large.Id, 9*nodes, func(*api.Task) bool { return true })
	for s.View().Service(large.Id).GetUpdateStatus().GetState().Ongoing() {
		c.changes()
	}
	victims, turn := workers(s.View()), 0 // turn counts the changes of one kind
	// change returns a command, and the number of tasks that the command causes to start.
	measure := func(name string, most int, change func(v *store.View) ([]*api.Operation, int)) {
		turn = 0
		once := func(b *testing.B) {
			if turn++; turn > most {
				b.Fatalf("the cluster allows only %d such changes: use a smaller -benchtime", most)
			}
			ops, tasks := change(s.View())
			storetest.Propose(b, s, ops...)
			c.start(tasks)
		}
		b.Run(name, func(b *testing.B) {
			runtime.GC()
			start := cpuTime(b)
			once(b)
			warm := cpuTime(b)
			b.ReportAllocs()
			for b.Loop() {
				once(b)
			}
			b.ReportMetric(float64((cpuTime(b)-warm).Microseconds())/float64(b.N), "µs-cpu/op")
			b.ReportMetric(float64((warm - start).Microseconds()), "first-µs-cpu")
		})
	}
	measure("scale", 9_000, func(v *store.View) ([]*api.Operation, int) {
		next := api.Clone(v.Service(large.Id))
		next.Spec.Replicas++
		return []*api.Operation{store.Put(next, next.Meta.Version)}, 1
	})
	measure("fail", 9*nodes, func(v *store.View) ([]*api.Operation, int) {
		return []*api.Operation{storetest.Report(v.TasksBySlot(large.Id, uint64(turn))[0], api.TaskState_TASK_FAILED)}, 1
	})
	measure("evict", nodes*9/10, func(v *store.View) (_ []*api.Operation, tasks int) {
		n := v.Node(victims[turn].Id)
		for _, t := range v.TasksByNode(n.Id) {
			if t.Holds() {
				tasks++
			}
		}
		tombstone := &api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone}
		return []*api.Operation{store.Put(tombstone, 0), store.Delete(n)}, tasks
	})
	measure("create", 9_000, func(*store.View) ([]*api.Operation, int) {
		return []*api.Operation{store.Put(storetest.Service(fmt.Sprint("s", turn), "default"), 0)}, 1
	})
	// An operation replaces one task of a rolling update.
	next := api.Clone(s.View().Service(large.Id))
	next.Spec.Task.Command, next.Spec.Update = []string{"new"}, &api.UpdatePolicy{Parallelism: 1, MonitorNs: 1}
	storetest.Propose(b, s, store.Put(next, next.Meta.Version))
	measure("update", 9*nodes, func(*store.View) ([]*api.Operation, int) {
		for ; ; c.changes() {
			for _, t := range s.View().TasksBySlot(large.Id, uint64(turn)) {
				if t.Holds() && t.DesiredState == api.TaskState_TASK_SHUTDOWN {
					return []*api.Operation{storetest.Report(t, api.TaskState_TASK_SHUTDOWN)}, 1
				}
			}
		}
	})
}

// changes waits for changes, and returns their keys.
func (c *crowd) changes() []store.Key {
	changes, err := c.w.Next(c.b.Context())
	if err != nil {
		c.b.Fatal(err)
	}
	return changes.Keys
}

// start waits until n more tasks are placed, and reports them as running.
func (c *crowd) start(n int) {
	var ops []*api.Operation
	for len(ops) < n {
		for _, k := range c.changes() {
			if t := c.s.View().Task(k.ID); t.GetStatus().GetState() == api.TaskState_TASK_ASSIGNED {
				ops = append(ops, storetest.Report(t, api.TaskState_TASK_RUNNING))
			}
		}
	}
	storetest.Propose(c.b, c.s, ops...)
}

// cpuTime returns the CPU time that the process has used.
func cpuTime(b *testing.B) time.Duration {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		b.Fatal(err)
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
