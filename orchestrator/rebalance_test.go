package orchestrator_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warden/api"
)

// rebalance starts a rebalance of the service and returns its start time.
func (b *bed) rebalance(service string) int64 {
	b.t.Helper()
	b.apply(&api.Operation{Of: &api.Operation_Rebalance{Rebalance: &api.Rebalance{ServiceId: service, Expect: b.s.View().Service(service).Meta.Version}}})
	return b.status(service).StartedNs
}

// moved returns how many tasks of the service were created at or after since.
func (b *bed) moved(service string, since int64) (n int) {
	for _, x := range b.s.View().TasksByService(service) {
		if x.Meta.CreatedNs >= since {
			n++
		}
	}
	return n
}

// finish plays the service's update to its end, with tasks that work. It fails the test if fewer
// than least tasks take connections at any point.
func (b *bed) finish(service string, least int) {
	b.t.Helper()
	for start := b.now; b.status(service).State.Ongoing(); b.now = b.now.Add(time.Second) {
		b.settle()
		serves := 0
		for _, x := range b.wanted(service) {
			if x.Serves() {
				serves++
			}
		}
		if serves < least {
			b.t.Fatalf("%d tasks take connections, want %d at least: %s", serves, least, b.picture(service))
		}
		if b.now.Sub(start) > time.Hour {
			b.t.Fatalf("it does not end: %s", b.picture(service))
		}
		b.act(service, good)
	}
}

// spread returns the number of the service's tasks on each node, in the form "a2 b1".
func (b *bed) spread(service string) string {
	count := map[string]int{}
	for _, x := range b.wanted(service) {
		count[b.s.View().Node(x.NodeId).GetHostname()]++
	}
	var out []string
	for name, n := range count {
		out = append(out, fmt.Sprintf("%s%d", name, n))
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

// A rebalance gives new nodes their share of tasks, one task at a time, and leaves the other tasks
// alone.
func TestRebalance(t *testing.T) {
	for _, order := range []api.UpdateOrder{api.UpdateOrder_UPDATE_ORDER_STOP_FIRST, api.UpdateOrder_UPDATE_ORDER_START_FIRST} {
		t.Run(order.Word(), func(t *testing.T) {
			b := newBed(t)
			b.node("a", b.token)
			b.node("b", b.token)
			web := b.service("web", 6, func(s *api.Service) { s.Spec.Update = &api.UpdatePolicy{Parallelism: 1, Order: order} })
			b.finish(web, 0)
			b.node("c", b.token)
			b.settle()
			if got := b.spread(web); got != "a3 b3" {
				t.Fatalf("before: %s", got)
			}
			previous := b.s.View().Service(web).Previous
			since, least := b.rebalance(web), 5
			if order == api.UpdateOrder_UPDATE_ORDER_START_FIRST {
				least = 6
			}
			b.finish(web, least)
			if got, moved := b.spread(web), b.moved(web, since); got != "a2 b2 c2" || moved != 2 {
				t.Errorf("after: %s, %d new tasks, want 2", got, moved)
			}
			if s := b.s.View().Service(web); s.UpdateStatus.State != api.UpdateState_UPDATE_COMPLETED || s.Previous != previous {
				t.Errorf("%v, previous %v", s.UpdateStatus, s.Previous)
			}
			b.now = b.now.Add(time.Second)
			since = b.rebalance(web)
			if b.finish(web, 6); b.moved(web, since) != 0 {
				t.Errorf("the second time: %s", b.picture(web))
			}
		})
	}
}

// If a moved task fails, the rebalance pauses and the other tasks stay. Another rebalance continues
// the work. The service keeps the previous spec from before its last update.
func TestRebalanceToBadNode(t *testing.T) {
	for _, order := range []api.UpdateOrder{api.UpdateOrder_UPDATE_ORDER_STOP_FIRST, api.UpdateOrder_UPDATE_ORDER_START_FIRST} {
		t.Run(order.Word(), func(t *testing.T) {
			b := newBed(t)
			b.node("a", b.token)
			web := b.service("web", 4, func(s *api.Service) {
				s.Spec.Update = &api.UpdatePolicy{Parallelism: 1, Order: order, FailureAction: api.FailureAction_FAILURE_ACTION_ROLLBACK}
			})
			b.finish(web, 0)
			b.update(web)
			b.finish(web, 0)
			c := b.node("c", b.token)
			b.now = b.now.Add(time.Minute)
			b.settle()
			since := b.rebalance(web)
			for range 20 {
				b.settle()
				for _, x := range b.s.View().TasksByNode(c.Id) {
					if x.Holds() {
						b.report(x, api.TaskState_TASK_FAILED)
					}
				}
				b.act(web, good)
				b.now = b.now.Add(time.Second)
				if n := len(b.wanted(web)); n < 3 {
					t.Fatalf("%d tasks are left: %s", n, b.picture(web))
				}
			}
			s := b.s.View().Service(web)
			if s.UpdateStatus.State != api.UpdateState_UPDATE_PAUSED || !strings.Contains(s.UpdateStatus.Message, "failed") || len(s.Previous.Spec.Task.Env) != 0 {
				t.Errorf("%v, previous %v", s.UpdateStatus, s.Previous)
			}
			touched := map[uint64]bool{}
			for _, x := range b.s.View().TasksByService(web) {
				if x.Meta.CreatedNs >= since {
					touched[x.Slot] = true
				}
				if len(x.Spec.Env) == 0 && x.DesiredState == api.TaskState_TASK_RUNNING {
					t.Errorf("slot %d runs the spec from before the last update", x.Slot)
				}
			}
			if len(touched) != 1 {
				t.Errorf("slots %v have new tasks, want one: %s", touched, b.picture(web))
			}
			b.now = b.now.Add(time.Minute)
			b.rebalance(web)
			if b.finish(web, 3); b.spread(web) != "a2 c2" {
				t.Errorf("once the node works: %s", b.spread(web))
			}
		})
	}
}

// A rebalance always ends, moves each task at most once, and takes down no more tasks than the
// update policy allows. A second rebalance has nothing to do.
func TestRebalanceLaws(t *testing.T) {
	drawIDs := drawnIDs(t)
	rapid.Check(t, func(t *rapid.T) {
		drawIDs(t)
		b := newBed(t)
		nodes := 0
		join := func(from, to int) {
			for range rapid.IntRange(from, to).Draw(t, "nodes") {
				rack := rapid.SampledFrom([]string{"1", "2"}).Draw(t, "rack")
				b.node(fmt.Sprintf("n%d", nodes), b.token, func(n *api.Node) { n.Labels = map[string]string{"rack": rack} })
				nodes++
			}
		}
		join(1, 3)
		settle := func(replicas int, name string, change ...func(*api.Service)) string {
			id := b.service(name, uint64(replicas), change...)
			b.finish(id, 0)
			return id
		}
		settle(rapid.IntRange(0, 5).Draw(t, "other"), "other")
		replicas := rapid.IntRange(1, 9).Draw(t, "replicas")
		policy := &api.UpdatePolicy{Parallelism: uint32(rapid.IntRange(1, 4).Draw(t, "parallelism")), Order: api.UpdateOrder(rapid.IntRange(1, 2).Draw(t, "order"))}
		place := &api.Placement{Strategy: api.PlacementStrategy(rapid.IntRange(1, 3).Draw(t, "strategy"))}
		if rapid.Bool().Draw(t, "racks") {
			place.Spreads = []string{"node.labels.rack"}
		}
		web := settle(replicas, "web", func(s *api.Service) { s.Spec.Update, s.Spec.Placement = policy, place })
		join(0, 3)
		b.now = b.now.Add(time.Minute)
		b.settle()
		least := replicas
		if policy.Order == api.UpdateOrder_UPDATE_ORDER_STOP_FIRST {
			least -= int(policy.Parallelism)
		}
		before, since := b.spread(web), b.rebalance(web)
		b.finish(web, least)
		after := b.spread(web)
		if n := b.moved(web, since); n > replicas {
			t.Fatalf("%d new tasks for %d slots: %s", n, replicas, b.picture(web))
		}
		if len(b.wanted(web)) != replicas {
			t.Fatalf("want %d tasks: %s", replicas, b.picture(web))
		}
		b.now = b.now.Add(time.Minute)
		since = b.rebalance(web)
		if b.finish(web, least); b.moved(web, since) != 0 {
			t.Fatalf("%s became %s, and then %s", before, after, b.spread(web))
		}
	})
}
