package bench

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"warden/api"
	"warden/internal/running/lease"
)

// BenchmarkIdleLeases leaves three managers and 1,000 nodes alone, first without tasks and then
// with an exclusive service on each node. Each span is longer than two leases. log-entries is what
// the raft log grew by in the second span, and the goal is 0. %core is the CPU of all managers.
func BenchmarkIdleLeases(b *testing.B) {
	const nodes, length, span = 1000, 30 * time.Second, 65 * time.Second
	for b.Loop() {
		f := newFleet(b)
		c := newCluster(b, 3)
		f.join(c, nodes, 64, true)
		f.open()
		c.awaitReady(f.ids)
		idle := func() float64 {
			before := cpu(b)
			<-time.After(span)
			return (cpu(b) - before).Seconds() / span.Seconds() * 100
		}
		b.ReportMetric(idle(), "%core-without")
		for i, id := range f.ids {
			db := service(fmt.Sprint("db", i), 1, "host")
			db.Spec.Task.Exclusive, db.Spec.Task.LeaseNs = true, int64(length)
			db.Spec.Task.Constraints = []string{"node.id==" + id}
			call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, db)
		}
		s := c.leader().m.Store()
		await(b, "all tasks run", func() bool {
			tasks := s.View().Tasks()
			return len(tasks) == nodes && !slices.ContainsFunc(tasks, func(t *api.Task) bool { return !running(t) })
		})
		isUpdating := func(db *api.Service) bool { return db.GetUpdateStatus().GetState() != api.UpdateState_UPDATE_COMPLETED }
		await(b, "all deploys have ended", func() bool { return !slices.ContainsFunc(s.View().Services(), isUpdating) })
		<-time.After(time.Second) // The store follows the last write with a barrier.
		before, term, watcher := s.CommitIndex(), s.Term(), s.Watch()
		b.ReportMetric(idle(), "%core-with")
		written := s.CommitIndex() - before
		changes, _ := watcher.Take()
		watcher.Close()
		var held int
		f.call("Leases", b.TempDir(), &held)
		b.ReportMetric(float64(written), "log-entries")
		if written != 0 {
			b.Errorf("the log grew by %d entries, want 0; %d terms began, and %v changed", written, s.Term()-term, changes.Keys)
		}
		if held != nodes {
			b.Errorf("%d leases last, want %d", held, nodes)
		}
		f.client.Close()
		c.close()
	}
}

// Leases counts the tasks whose lease lasts. From then on, the tasks keep their leases below dir.
func (n *Nodes) Leases(dir string, held *int) error {
	for _, x := range n.all {
		x.mu.Lock()
		tasks := slices.Collect(maps.Values(x.tasks))
		x.mu.Unlock()
		for _, t := range tasks {
			own := filepath.Join(dir, t.id)
			if err := errors.Join(os.Mkdir(own, 0o700), t.lease.Keep(own)); err != nil {
				return err
			}
			if !lease.Ended(own) {
				*held++
			}
		}
	}
	return nil
}
