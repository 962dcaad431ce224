package orchestrator_test

import (
	"testing"
	"testing/cryptotest"
	"time"

	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// Whatever happens, no two programs of an exclusive service run on one folder, and once all is well
// again, one does. The model knows what runs on each host, also while the host is cut off.
func TestI18OneWriterThroughAnyEvents(test *testing.T) {
	rapid.Check(test, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		cryptotest.SetGlobalRandom(test, seed)
		b, _ := exclusiveBed(t)
		h := &hosts{twins: newTwins(test, b, seed), programs: map[string]*api.Task{}, cutAt: map[string]time.Time{}}
		h.shape = []func(*api.Service){oneOf(h.twins, exclusive, leased), oneOf(h.twins, onSharedFolder, onSharedFolder, withVolume)}
		h.db = b.service("db", 1, h.shape...)
		for range 40 {
			h.event()
			for range h.IntN(6) {
				h.step(oneOf(h.twins, time.Second, 10*time.Second, 30*time.Second))
			}
		}
		h.mend()
		for range 20 {
			h.step(time.Minute)
		}
		if len(h.programs) == 0 {
			t.Fatalf("no program runs in the end: %s\n%v", h.picture(h.db), h.wanted(h.db))
		}
	})
}

// hosts adds to a cluster what really happens on its hosts.
type hosts struct {
	*twins
	db       string
	shape    []func(*api.Service)
	programs map[string]*api.Task // the tasks whose programs run, by ID
	cutAt    map[string]time.Time // by node ID: since when the host reaches no manager
}

func (h *hosts) event() {
	v := h.s.View()
	s, n := api.Clone(v.Service(h.db)), api.Clone(oneOf(h.twins, workers(v)...))
	if t := oneOf(h.twins, v.PresentTasks()...); v.Node(t.GetNodeId()) != nil && h.IntN(3) > 0 {
		n = api.Clone(v.Node(t.NodeId))
	}
	switch what := h.IntN(12); {
	case len(workers(v)) < 3:
		h.join()
	case what < 3:
		h.cutOff(n.Id)
	case what < 5:
		h.heal(n.Id)
	case what == 5:
		n.Availability = oneOf(h.twins, api.Availability_AVAILABILITY_ACTIVE, api.Availability_AVAILABILITY_DRAIN)
		h.try(store.Put(n, n.Meta.Version))
	case what == 6:
		h.cutOff(n.Id)
		h.evict(n.Id)
	case what == 7:
		h.powerOff(n.Id)
	case what == 8:
		s.Spec.Replicas = h.Uint64N(4)
		h.try(store.Put(s, s.Meta.Version))
	case what == 9:
		h.update(h.db)
	case what == 10:
		h.apply(store.Delete(s))
		h.db = h.service("db", 1, h.shape...)
	default: // a new leader
		for id := range h.renewed {
			h.renewed[id] = h.now
		}
		h.resync = true
	}
}

func (h *hosts) cutOff(nodeID string) {
	if h.cutAt[nodeID].IsZero() {
		h.cutAt[nodeID], h.renewed[nodeID] = h.now, h.now
	}
}

func (h *hosts) heal(nodeID string) {
	delete(h.cutAt, nodeID)
	delete(h.renewed, nodeID)
	delete(h.live, nodeID)
}

// powerOff turns a host off, and tells the cluster.
func (h *hosts) powerOff(nodeID string) {
	h.cutOff(nodeID)
	h.live[nodeID] = nodeDown
	for id, t := range h.programs {
		if t.NodeId == nodeID {
			delete(h.programs, id)
		}
	}
	h.confirmOff(nodeID)
}

// mend brings all nodes back, turns the removed hosts off, and asks for one replica.
func (h *hosts) mend() {
	for _, n := range workers(h.s.View()) {
		h.heal(n.Id)
		h.changeNode(n.Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_ACTIVE })
	}
	for _, t := range h.s.View().Tombstones() {
		h.powerOff(t.Id)
	}
	h.join()
	h.changeService(h.db, func(s *api.Service) { s.Spec.Replicas = 1 })
}

// step lets time pass, runs a pass of the loop, and lets the hosts act.
func (h *hosts) step(d time.Duration) {
	h.now = h.now.Add(d)
	for id, since := range h.cutAt {
		if h.now.Sub(since) >= warden.NodeDownAfter {
			h.live[id] = nodeDown
		}
	}
	for id, t := range h.programs {
		since, isCut := h.cutAt[t.NodeId]
		leaseEnded := isCut && t.Spec.Lease() > 0 && h.now.Sub(since) >= t.Spec.Lease()
		if stored := h.s.View().Task(id); leaseEnded || !isCut && !stored.Holds() {
			delete(h.programs, id)
		}
	}
	// The store refuses a placement that comes before the step which orphans the last writer.
	if h.pass(); h.resync {
		h.pass()
	}
	if h.resync {
		h.t.Fatalf("the store has refused a step twice: %s", h.picture(h.db))
	}
	for _, t := range h.s.View().PresentTasks() {
		if _, isCut := h.cutAt[t.NodeId]; t.Holds() && !isCut && h.IntN(4) > 0 {
			h.obeyFor(t)
		}
	}
}

// obeyFor lets the task's node start or stop it, or report that it has ended.
func (h *hosts) obeyFor(t *api.Task) {
	switch runs := h.programs[t.Id] != nil; {
	case t.DesiredState == api.TaskState_TASK_SHUTDOWN, !runs && t.Status.State == api.TaskState_TASK_RUNNING:
		delete(h.programs, t.Id)
		h.report(t, api.TaskState_TASK_SHUTDOWN)
	case !runs:
		isLocal := t.HasVolume("")
		for _, other := range h.programs {
			switch {
			case isLocal && other.NodeId != t.NodeId:
			case isLocal && other.ServiceId != t.ServiceId:
				return // The node itself waits for the task of a removed service.
			default:
				h.t.Fatalf("task %s starts on %s beside task %s on %s", t.Id, t.NodeId, other.Id, other.NodeId)
			}
		}
		h.programs[t.Id] = t
		h.apply(storetest.Report(t, api.TaskState_TASK_RUNNING))
	}
}
