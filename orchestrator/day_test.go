package orchestrator_test

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/orchestrator"
	"warden/store"
	"warden/store/storetest"
)

// day is a cluster whose clock can skip idle time.
type day struct {
	testing.TB
	skipped atomic.Int64 // nanoseconds
	s       *store.Store
	o       *orchestrator.Orchestrator
	crowd   *crowd
	stop    func()
}

func (d *day) now() time.Time { return time.Now().Add(time.Duration(d.skipped.Load())) }

// newDay returns a cluster with the given number of nodes, and one service with the given number of
// running tasks.
func newDay(t testing.TB, nodes, tasks int) *day {
	d := &day{TB: t}
	// The audit log is on disk, because it grows with each update.
	d.s = storetest.Configured(t, store.Config{ClusterID: warden.NewID(), NodeID: warden.NewID(), Now: d.now, TrailingLogs: 1,
		Dir: t.TempDir(), Sealer: storetest.NewKeyring(t)})
	populate(t, d.s, nodes)
	d.o = orchestrator.New(orchestrator.Config{Store: d.s, NodeID: warden.NewID(), Now: d.now, LivenessChanged: func() <-chan struct{} { return nil },
		Liveness: func(string) api.Liveness { return api.Liveness_LIVENESS_READY }})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- d.o.Run(ctx) }()
	d.stop = sync.OnceFunc(func() { cancel(); <-done })
	t.Cleanup(d.stop)
	d.crowd = &crowd{t, d.s, d.s.Watch(api.Kind_KIND_TASK)}
	t.Cleanup(d.crowd.w.Close)
	d.create("web", tasks)
	return d
}

// create creates a service and waits until its tasks run.
func (d *day) create(name string, tasks int) {
	s := storetest.Service(name, "default")
	s.Spec.Replicas, s.Spec.Update = uint64(tasks), &api.UpdatePolicy{Parallelism: uint32(tasks+9) / 10, MonitorNs: 1}
	s.Spec.Rollback = s.Spec.Update
	storetest.Propose(d, d.s, store.Put(s, 0))
	d.crowd.until(s.Id, tasks, func(*api.Task) bool { return true })
}

// pass simulates 24 hours with the given number of updates of the service, and rolls back every
// eighth update. With each update it also creates and removes another service, and temporarily
// drains a node.
func (d *day) pass(updates int) {
	for i := range updates {
		web := d.s.View().ServiceByName("web")
		next := api.Clone(web)
		next.Spec.Task.Env = []string{fmt.Sprint("RELEASE=", d.now().UnixNano())}
		d.update(store.Put(next, next.Meta.Version))
		if i%8 == 7 {
			d.update(&api.Operation{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: web.Id, Expect: d.s.View().Service(web.Id).Meta.Version}}})
		}
		name := fmt.Sprint("job-", i)
		d.create(name, 3)
		d.availability(i, api.Availability_AVAILABILITY_DRAIN)
		gone := d.s.View().ServiceByName(name)
		storetest.Propose(d, d.s, store.Delete(gone))
		d.crowd.until(gone.Id, 0, func(*api.Task) bool { return true })
		d.availability(i, api.Availability_AVAILABILITY_ACTIVE)
		d.skipped.Add(int64(24*time.Hour) / int64(updates))
	}
}

// update commits an operation that updates the service, and waits until all of its tasks are new.
func (d *day) update(op *api.Operation) {
	storetest.Propose(d, d.s, op)
	web := d.s.View().ServiceByName("web")
	d.crowd.until(web.Id, int(web.Spec.Replicas), func(t *api.Task) bool { return t.SpecVersion == web.SpecVersion })
	w := d.s.Watch(api.Kind_KIND_SERVICE)
	defer w.Close()
	for d.s.View().Service(web.Id).UpdateStatus.State.Ongoing() {
		if _, err := w.Next(d.Context()); err != nil {
			d.Fatal(err)
		}
	}
}

// availability sets the availability of a node, and waits until all tasks of the service run again.
func (d *day) availability(node int, to api.Availability) {
	var workers []*api.Node
	for _, n := range d.s.View().Nodes() {
		if n.Role == api.Role_ROLE_WORKER {
			workers = append(workers, n)
		}
	}
	n := api.Clone(workers[node%len(workers)])
	n.Availability = to
	storetest.Propose(d, d.s, store.Put(n, n.Meta.Version))
	web := d.s.View().ServiceByName("web")
	d.crowd.until(web.Id, int(web.Spec.Replicas), func(t *api.Task) bool { return to != api.Availability_AVAILABILITY_DRAIN || t.NodeId != n.Id })
}

// look returns the heap bytes in use and the number of records of each kind. It first fills the
// store's bounded cache of recent commands and their results, so that the cache has the same size
// in every measurement.
func (d *day) look() (heap float64, records map[string]int) {
	var clients sync.WaitGroup
	for range 100 {
		clients.Go(func() {
			for range warden.RequestsKept / 100 {
				storetest.Propose(d, d.s, &api.Operation{Of: &api.Operation_CountNodes{CountNodes: &api.CountNodes{ServiceId: "none"}}})
			}
		})
	}
	clients.Wait()
	if err := d.s.Snapshot(); err != nil {
		d.Fatal(err)
	}
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	v := d.s.View()
	return float64(m.HeapAlloc), map[string]int{"services": len(v.Services()), "tasks": len(v.Tasks()), "nodes": len(v.Nodes()), "exposures": len(v.Exposures()), "volumes": len(v.Volumes())}
}

// After a day of updates, the store and the orchestrator hold no more records and memory than
// before.
func TestDayOfUpdatesLeavesNothing(t *testing.T) {
	const tasks = 100
	d := newDay(t, 10, tasks)
	d.pass(4) // fill the task history of each slot
	d.look()  // The tree of results grows a little when its first entries are replaced.
	before, records := d.look()
	d.pass(24)
	after, left := d.look()
	if !maps.Equal(records, left) {
		t.Errorf("there are %v records, want %v as before", left, records)
	}
	const most = 128 << 10 // 50 bytes for each task that was replaced
	if after > before+most {
		t.Errorf("%.0f KiB are in use, want %.0f as before", after/1024, before/1024)
	}
	t.Logf("in use: %.0f KiB, before %.0f", after/1024, before/1024)
	d.stop()
	if n := d.o.Held(); n > 2 {
		t.Errorf("the orchestrator holds %d entries, want one or two of its service", n)
	}
}

// BenchmarkDay reports the memory that the store and the orchestrator use for 1,000 tasks on 100
// nodes, before and after a day with an update every 15 minutes.
//
// Its clock skips the time between updates. The memory should not grow.
func BenchmarkDay(b *testing.B) {
	d := newDay(b, 100, 1000)
	d.pass(4)
	before, _ := d.look()
	days := 0
	for b.Loop() {
		days++
		d.pass(96)
	}
	after, _ := d.look()
	b.ReportMetric(before/(1<<20), "MiB-before")
	b.ReportMetric(after/(1<<20), "MiB-after")
	b.ReportMetric(float64(days), "days")
}
