package orchestrator_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// For any sequence of events in a cluster, the store accepts the resulting commands, and Reconcile
// soon has nothing more to do. Every service then has one task per replica, counting tasks that
// have ended for good. Each task has its own slot and is on a node where it is allowed.
//
// A slot may also have an old task during a start-first update or a handover. In a handover, the
// old task is on a node that it has to leave. Absent tasks do not count towards these limits.
func TestReconcileLaws(t *testing.T) {
	drawIDs := drawnIDs(t)
	rapid.Check(t, func(t *rapid.T) {
		drawIDs(t)
		b := newBed(t)
		secret := storetest.Secret("card", "pci")
		b.apply(store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
		nodes, services := 0, 0
		for range rapid.IntRange(5, 40).Draw(t, "steps") {
			view := b.s.View()
			b.now = b.now.Add(rapid.SampledFrom([]time.Duration{0, time.Second, time.Minute, 5 * time.Minute}).Draw(t, "pause"))
			switch rapid.IntRange(0, 9).Draw(t, "what") {
			case 0:
				nodes++
				b.node(fmt.Sprintf("n%d", nodes), rapid.SampledFrom([]*api.Token{b.token, b.pci}).Draw(t, "token"))
			case 1:
				services++
				b.service(fmt.Sprintf("s%d", services), rapid.Uint64Range(0, 4).Draw(t, "replicas"), func(s *api.Service) {
					s.Spec.Task.Restart = rapid.SampledFrom([]api.RestartCondition{1, 2, 3}).Draw(t, "condition")
					s.Spec.Task.RestartAttemptsMax = rapid.Uint32Range(0, 2).Draw(t, "attempts")
					s.Spec.Task.RestartWindowNs = rapid.Int64Range(0, 2).Draw(t, "window") * int64(time.Minute)
					s.Spec.Update = &api.UpdatePolicy{Parallelism: rapid.Uint32Range(0, 2).Draw(t, "parallelism"), Order: api.UpdateOrder(rapid.Int32Range(0, 2).Draw(t, "order")),
						FailureAction: api.FailureAction(rapid.Int32Range(0, 3).Draw(t, "action")), MaxFailureRatio: rapid.SampledFrom([]float64{0, 0.3, 1}).Draw(t, "ratio")}
					s.Spec.Task.Resources.ReserveNanoCpus = rapid.Int64Range(0, 3).Draw(t, "cpus") * 1e9
					if rapid.Bool().Draw(t, "pci") {
						s.Spec.Task.Zone, s.Spec.Task.Secrets = "pci", []*api.SecretReference{storetest.Reference(secret)}
					}
					if rapid.Bool().Draw(t, "constrained") {
						s.Spec.Task.Constraints = []string{"node.labels.a!=b"}
					}
				})
			case 2:
				if s := pick(t, view.Services()); s != nil {
					b.changeService(s.Id, func(s *api.Service) { s.Spec.Replicas = rapid.Uint64Range(0, 5).Draw(t, "replicas") })
				}
			case 3:
				if s := pick(t, view.Services()); s != nil {
					b.changeService(s.Id, func(s *api.Service) { s.Spec.Task.Env = []string{fmt.Sprintf("A=%d", b.index)} })
				}
			case 4:
				if s := pick(t, view.Services()); s != nil && rapid.IntRange(0, 3).Draw(t, "remove") == 0 {
					b.apply(store.Delete(s))
				}
			case 5:
				if n := pick(t, workers(view)); n != nil {
					b.live[n.Id] = rapid.SampledFrom([]api.Liveness{0, 1, 2}).Draw(t, "liveness")
					b.absent[n.Id] = api.Absence(rapid.Int32Range(0, 3).Draw(t, "absence"))
				}
			case 6:
				if n := pick(t, workers(view)); n != nil {
					b.changeNode(n.Id, func(n *api.Node) {
						n.Availability = rapid.SampledFrom([]api.Availability{1, 1, 2, 3}).Draw(t, "availability")
						// A node without tasks can be wiped and change its zone. Its certificate
						// may name either zone.
						if tasks := view.TasksByNode(n.Id); n.Leaves() && !slices.ContainsFunc(tasks, (*api.Task).Holds) {
							n.Zone, n.LeafZone = n.NextZone, rapid.SampledFrom([]string{n.LeafZone, n.NextZone}).Draw(t, "certificate")
						} else {
							n.NextZone = rapid.SampledFrom([]string{"default", "pci"}).Draw(t, "zone")
						}
						n.Labels = map[string]string{"a": rapid.SampledFrom([]string{"b", "c"}).Draw(t, "label")}
					})
				}
			case 7:
				if n := pick(t, workers(view)); n != nil && rapid.IntRange(0, 2).Draw(t, "evict") == 0 {
					b.evict(n.Id)
				}
			default:
				if x := pick(t, view.Tasks()); x.Holds() {
					b.report(x, rapid.SampledFrom([]api.TaskState{60, 70, 80, 90, 100, 110}).Draw(t, "state"))
				}
			}
			if rapid.Bool().Draw(t, "act") {
				b.settle()
				check(t, b)
			}
		}
		b.settle()
		check(t, b)
	})
}

func pick[T any](t *rapid.T, from []T) T {
	if len(from) == 0 {
		var none T
		return none
	}
	return from[rapid.IntRange(0, len(from)-1).Draw(t, "which")]
}

// drawnIDs returns a function that derives all new IDs from the seed of a test case. Records are
// ordered by ID, so a case would not be reproducible with random IDs.
func drawnIDs(test *testing.T) func(*rapid.T) {
	return func(t *rapid.T) { cryptotest.SetGlobalRandom(test, rapid.Uint64().Draw(t, "IDs")) }
}

func workers(v *store.View) []*api.Node {
	return slices.DeleteFunc(v.Nodes(), func(n *api.Node) bool { return n.Role != api.Role_ROLE_WORKER })
}

func startsFirst(p *api.UpdatePolicy) bool {
	return p.GetOrder() == api.UpdateOrder_UPDATE_ORDER_START_FIRST
}

// handsOver reports whether the task serves while its slot has a successor whose handover deadline
// has not passed.
func (b *bed) handsOver(s *api.Service, x *api.Task) bool {
	return startsFirst(s.Spec.Update) && x.Serves() && slices.ContainsFunc(b.s.View().TasksBySlot(s.Id, x.Slot), func(next *api.Task) bool {
		since := cmp.Or(next.MovingSinceNs, next.Meta.CreatedNs)
		return next.Id != x.Id && next.DesiredState == api.TaskState_TASK_RUNNING && b.now.UnixNano()-since < int64(warden.UpdateDeadline)
	})
}

func check(t *rapid.T, b *bed) {
	view := b.s.View()
	for _, s := range view.Services() {
		slots, done := map[uint64]int{}, 0
		for _, x := range view.TasksByService(s.Id) {
			if x.DesiredState != api.TaskState_TASK_RUNNING {
				continue
			}
			if x.Absent() {
				if b.live[x.NodeId] == api.Liveness_LIVENESS_READY || view.Node(x.NodeId) == nil {
					t.Fatalf("task %v is absent, but its node is ready or removed", x)
				}
				slots[x.Slot] += 0 // Adds the key: the slot is in use, even without a stand-in.
				continue
			}
			if slots[x.Slot]++; slots[x.Slot] > 2 || slots[x.Slot] == 2 && !startsFirst(s.Policy()) && !startsFirst(s.Spec.Update) {
				t.Fatalf("service %s: %d tasks in slot %d", s.Spec.Name, slots[x.Slot], x.Slot)
			}
			if x.Status.State.Ended() {
				done++
			}
			if !x.Holds() {
				continue
			}
			n := view.Node(x.NodeId)
			if n == nil || n.Zone != x.Spec.Zone || b.live[n.Id] == api.Liveness_LIVENESS_DOWN {
				t.Fatalf("task %v may not be on %v", x, n)
			}
			leaves := n.Availability == api.Availability_AVAILABILITY_DRAIN || n.Leaves() || len(x.Spec.Constraints) > 0 && n.Labels["a"] == "b"
			if leaves && !b.handsOver(s, x) {
				t.Fatalf("task %v has to leave %v", x, n)
			}
		}
		if len(slots) != int(s.Spec.Replicas) {
			t.Fatalf("service %s: %d slots in use (%d for good), want %d: %s", s.Spec.Name, len(slots), done, s.Spec.Replicas, b.picture(s.Id))
		}
	}
	for _, x := range view.Tasks() {
		if x.NodeId == "" && x.DesiredState != api.TaskState_TASK_RUNNING {
			t.Fatalf("nobody will ever end %v", x)
		}
		if view.Service(x.ServiceId) == nil && x.Status.State.Ended() {
			t.Fatalf("kept of a removed service: %v", x)
		}
	}
}
