package orchestrator

import (
	"time"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/store"
)

// Explain reports for each node whether it would accept the service's first waiting task. If no
// task waits, it answers for one additional task. The verdicts have the order of scheduler.Explain.
// The service need not exist in the view. Explain ignores recent task failures on the nodes,
// because only the leader knows them.
func Explain(v *store.View, liveness func(nodeID string) api.Liveness, s *api.Service) []*api.NodeVerdict {
	in := Read(v, liveness, time.Now())
	if v.Service(s.GetId()) == nil {
		in.Services = append(in.Services, s)
	}
	// Only the leader knows the leases. A wait for their end passes by itself, so leave it out.
	in.Leases = func(string) (time.Duration, bool) { return 2 * warden.TaskLeaseMax, false }
	c := newCluster(in)
	var t *api.Task
	slot := uint64(0)
	for _, x := range v.TasksByService(s.GetId()) {
		slot = max(slot, x.GetSlot())
		if t == nil && waiting(x) {
			t = x
		}
	}
	if t == nil {
		r := &reconciler{in: in, cluster: c}
		t = r.task(r.want(s), slot+1)
		in.Tasks = append(in.Tasks, t)
	}
	g, volumes := c.group(t), c.findVolumes(in.Tasks)
	asks := g.Group
	writers := c.findWriters(in.Tasks, volumes)
	asks.Volumes = volumes.needs[t.GetId()]
	asks.Written = writers.taken(t, asks.Volumes)
	writer, _ := writers.wait(t, in.Now)
	nodes := c.list(c.ids(), in.Tasks, nil, true, volumes)
	tasks := make(map[string]int, len(nodes))
	for _, n := range nodes {
		tasks[n.ID] = n.ServiceTasks[s.GetId()]
	}
	var all []*api.NodeVerdict
	for _, verdict := range scheduler.Explain(nodes, asks) {
		n := c.host(verdict.NodeID)
		out := &api.NodeVerdict{NodeId: n.ID, Hostname: n.Hostname, Zone: n.Zone, Tasks: uint32(tasks[n.ID]), Fits: verdict.Fits, Reason: verdict.Why.Text, ReasonClass: verdict.Why.Class}
		switch {
		case !verdict.Fits:
		case g.broken != "":
			out.Fits, out.Reason, out.ReasonClass = false, g.broken, scheduler.ClassOther
		case g.refused != warden.Reason{}:
			out.Fits, out.Reason, out.ReasonClass = false, g.refused.Text, g.refused.Class
		case writer.Text != "":
			out.Fits, out.Reason, out.ReasonClass = false, writer.Text, scheduler.ClassWriter
		case volumes.waits[t.GetId()] != warden.Reason{}:
			out.Fits, out.Reason, out.ReasonClass = false, volumes.waits[t.GetId()].Text, volumes.waits[t.GetId()].Class
		}
		all = append(all, out)
	}
	return all
}
