package bench

import (
	"context"
	"fmt"
	"testing"
	"time"

	"warden/api"
)

// BenchmarkUpdate replaces the 10,000 tasks of a service on 1,000 nodes, 100 at a time, with one
// manager. The time is that of `wardenctl service update`: from the call until the update has
// completed. That includes warden.UpdateMonitor twice, in which the first and the last new tasks
// are watched; s/tasks is the time until the last new task runs. Limit: each slot is committed at
// least three times (replaced, stopped, running), and 100 of 10,000 are under way at most.
//
// The update takes longer than 30 s if other work leaves it less than about one core.
func BenchmarkUpdate(b *testing.B) {
	const nodes, tasks, parallelism = 1000, 10_000, 100
	f := newFleet(b)
	c := newCluster(b, 1)
	f.join(c, nodes, 64, true)
	f.open()
	c.awaitReady(f.ids)
	req := service("s", tasks, "host")
	req.Spec.Update.Parallelism = parallelism
	id := call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, req).GetId()
	c.awaitTasks(id, tasks, running)
	c.awaitUpdated(id)
	var s spent
	last, i := 0.0, 0
	for b.Loop() {
		i++
		req.Spec.Task.Env = []string{fmt.Sprint("A=", i)}
		before, start := c.spent(f), time.Now()
		call[api.ChangeReply](c, api.Control_UpdateService_FullMethodName, &api.UpdateServiceRequest{Reference: id, Version: c.leader().m.Store().View().Service(id).GetMeta().GetVersion(), Spec: req.Spec})
		version := c.leader().m.Store().View().Service(id).GetSpecVersion()
		c.awaitTasks(id, tasks, func(t *api.Task) bool { return running(t) && t.GetSpecVersion() == version })
		last += time.Since(start).Seconds()
		c.awaitUpdated(id)
		s.add(before, c.spent(f))
	}
	b.ReportMetric(last/float64(i), "s/tasks")
	s.report(b, i)
}

// BenchmarkDrain drains one of 100 nodes that run 100 tasks each, of 100 services, with one
// manager: from the call until 100 others run elsewhere. Limit: each task is committed twice
// (replaced by a placed one, and running), each with an fsync.
func BenchmarkDrain(b *testing.B) {
	const nodes, services = 100, 100
	f := newFleet(b)
	c := newCluster(b, 1)
	f.join(c, nodes, 64, true)
	f.open()
	c.awaitReady(f.ids)
	st := c.leader().m.Store()
	var s spent
	i := 0
	for b.Loop() {
		b.StopTimer()
		i++
		var ids []string
		for n := range services {
			ids = append(ids, call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, service(fmt.Sprintf("s%d-%d", i, n), nodes, "host")).GetId())
		}
		for _, id := range ids {
			c.awaitTasks(id, nodes, running)
		}
		drained := f.ids[i%nodes]
		if n := len(st.View().TasksByNode(drained)); n != services {
			b.Fatalf("the node has %d tasks, want %d", n, services)
		}
		before := c.spent(f)
		b.StartTimer()
		call[api.ChangeReply](c, api.Control_UpdateNode_FullMethodName, &api.UpdateNodeRequest{Reference: drained, Availability: api.Availability_AVAILABILITY_DRAIN})
		for _, id := range ids {
			c.awaitTasks(id, nodes, func(t *api.Task) bool { return running(t) && t.GetNodeId() != drained })
		}
		b.StopTimer()
		s.add(before, c.spent(f))
		for n := range services {
			call[api.ChangeReply](c, api.Control_RemoveService_FullMethodName, &api.ReferenceRequest{Reference: fmt.Sprintf("s%d-%d", i, n)})
		}
		c.awaitGone()
		call[api.ChangeReply](c, api.Control_UpdateNode_FullMethodName, &api.UpdateNodeRequest{Reference: drained, Availability: api.Availability_AVAILABILITY_ACTIVE})
		b.StartTimer()
	}
	s.report(b, i)
}

// awaitUpdated waits until the service is not being updated.
func (c *cluster) awaitUpdated(serviceID string) {
	c.b.Helper()
	s := c.leader().m.Store()
	w := s.Watch(api.Kind_KIND_SERVICE)
	defer w.Close()
	ctx, cancel := context.WithTimeout(c.b.Context(), 10*time.Minute)
	defer cancel()
	for s.View().Service(serviceID).GetUpdateStatus().GetState().Ongoing() {
		if _, err := w.Next(ctx); err != nil {
			c.b.Fatal(err)
		}
	}
	if state := s.View().Service(serviceID).GetUpdateStatus().GetState(); state != api.UpdateState_UPDATE_COMPLETED {
		c.b.Fatalf("the update ended as %v", state)
	}
}

// spent is what work cost one manager and the nodes.
type spent struct {
	manager, nodes  time.Duration // of CPU
	passes, entries uint64        // of the orchestrator, and of raft's log
}

// spent returns what was spent so far.
func (c *cluster) spent(f *fleet) spent {
	c.b.Helper()
	var facts api.Facts
	c.leader().m.Facts(&facts)
	return spent{cpu(c.b), f.cpu(), facts.GetManager().GetRounds().GetCount(), facts.GetManager().GetRaft().GetLastIndex()}
}

// add adds what was spent between two moments.
func (s *spent) add(from, to spent) {
	s.manager += to.manager - from.manager
	s.nodes += to.nodes - from.nodes
	s.passes += to.passes - from.passes
	s.entries += to.entries - from.entries
}

func (s *spent) report(b *testing.B, n int) {
	b.ReportMetric(s.manager.Seconds()/float64(n), "s-manager-cpu/op")
	b.ReportMetric(s.nodes.Seconds()/float64(n), "s-nodes-cpu/op")
	b.ReportMetric(float64(s.passes)/float64(n), "passes/op")
	b.ReportMetric(float64(s.entries)/float64(n), "entries/op")
}
