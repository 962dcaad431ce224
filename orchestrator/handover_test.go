package orchestrator_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func startFirst(s *api.Service) {
	s.Spec.Update = &api.UpdatePolicy{Parallelism: 1, Order: api.UpdateOrder_UPDATE_ORDER_START_FIRST}
}

// single creates a start-first service whose only task serves on node a, and an empty node b. It
// returns the IDs of the service and of node a.
func single(b *bed, change ...func(*api.Service)) (service, node string) {
	b.t.Helper()
	connected := func(name string) string {
		n := b.node(name, b.token)
		b.apply(storetest.Connect(n, storetest.Hash()))
		return n.Id
	}
	node = connected("a")
	service = b.service("web", 1, append(change, startFirst, own, func(s *api.Service) {
		s.Spec.Task.Constraints = []string{"node.labels.disk!=slow"}
	})...)
	b.settle()
	b.runAll(service)
	b.ready(service, true)
	connected("b")
	b.later()
	return service, node
}

// successor returns the wanted task of the service that is not on the given node.
func (b *bed) successor(service, node string) *api.Task {
	b.t.Helper()
	for _, x := range b.wanted(service) {
		if x.NodeId != node {
			return x
		}
	}
	b.t.Fatalf("there is no successor: %s", b.picture(service))
	return nil
}

// In each planned move, the old task stays until the new one takes connections.
func TestHandover(t *testing.T) {
	for why, plan := range map[string]func(*api.Node){
		"its node is drained":                        drained,
		"its node moves to another zone":             func(n *api.Node) { n.NextZone = "pci" },
		"its node is without node.labels.disk!=slow": func(n *api.Node) { n.Labels = map[string]string{"disk": "slow"} },
	} {
		t.Run(why, func(t *testing.T) {
			b := newBed(t)
			web, a := single(b)
			old := b.wanted(web)[0]
			b.changeNode(a, plan)
			b.settle()
			b.want(web, "1:assigned@b 1:running@a")
			b.runAll(web)
			b.later()
			b.want(web, "1:running@b 1:running@a")
			b.ready(web, true)
			b.settle()
			b.want(web, "1:running@b 1:running!@a")
			if got := b.s.View().Task(old.Id).Status.Message; got != why {
				t.Errorf("the message of the old task = %q, want %q", got, why)
			}
		})
	}
}

// A handover ends at once if its conditions stop holding, for example if the node is removed or the
// task must give up a secret.
func TestHandoverIsCutShort(t *testing.T) {
	secret := storetest.Secret("card")
	for _, test := range []struct {
		name string
		do   func(b *bed, service, node string)
		want string
	}{
		{"removed", func(b *bed, _, node string) { b.evict(node) }, "1:assigned@b 1:orphaned@gone"},
		{"down", func(b *bed, _, node string) { b.live[node] = api.Liveness_LIVENESS_DOWN }, "1:assigned@b 1:orphaned@a"},
		{"secret shut out", func(b *bed, _, _ string) {
			s := api.Clone(b.s.View().Secret(secret.Id))
			s.Zones = []string{"pci"}
			b.apply(store.Put(s, s.Meta.Version))
		}, "1:pending 1:assigned!@b 1:running!@a"},
		{"stop-first", func(b *bed, web, _ string) {
			b.changeService(web, func(s *api.Service) { s.Spec.Update = nil })
		}, "1:assigned@b 1:running!@a"},
		{"active again", func(b *bed, _, node string) {
			b.changeNode(node, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_ACTIVE })
		}, "1:assigned!@b 1:running@a"},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := newBed(t)
			b.apply(store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
			web, a := single(b, func(s *api.Service) { s.Spec.Task.Secrets = []*api.SecretReference{storetest.Reference(secret)} })
			b.changeNode(a, drained)
			b.settle()
			b.now = b.now.Add(time.Second)
			test.do(b, web, a)
			b.settle()
			b.want(web, test.want)
		})
	}
}

// The old task serves until the deadline and no longer, regardless of why its successors fail to
// serve.
func TestHandoverDeadline(t *testing.T) {
	for name, minute := range map[string]func(b *bed, service string, next *api.Task){
		"never ready": func(b *bed, web string, _ *api.Task) { b.runAll(web) },
		"crashes": func(b *bed, _ string, next *api.Task) {
			if next.Holds() {
				b.report(next, api.TaskState_TASK_FAILED)
			}
		},
		"loses its node": func(b *bed, _ string, next *api.Task) {
			if next.Holds() {
				b.live[next.NodeId] = api.Liveness_LIVENESS_DOWN
			}
		},
		"is updated": func(b *bed, web string, _ *api.Task) { b.update(web); b.stopAll(web) },
		"is outdated while the old task is not": func(b *bed, web string, next *api.Task) {
			if next.Holds() {
				b.live[next.NodeId] = api.Liveness_LIVENESS_DOWN
				return
			}
			b.changeService(web, func(s *api.Service) {
				s.Spec.Task.Constraints = []string{fmt.Sprintf("node.labels.rack!=r%d", b.now.Unix())}
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			web, a := single(b)
			old := b.wanted(web)[0]
			b.changeNode(a, drained)
			b.settle()
			for range warden.UpdateDeadline / time.Minute {
				if b.serving(web) != 1 {
					t.Fatalf("no task serves: %s", b.picture(web))
				}
				b.now = b.now.Add(time.Second)
				minute(b, web, b.successor(web, a))
				b.settle()
				b.now = b.now.Add(time.Minute - time.Second)
				b.settle()
			}
			const want = "its node is drained, and no other task took over within 10m0s"
			if x := b.s.View().Task(old.Id); x.DesiredState != api.TaskState_TASK_SHUTDOWN || x.Status.Message != want {
				t.Errorf("the old task is %v, want it told to stop: %s", x, want)
			}
		})
	}
}

// If a node is drained during an update, the slot's old task stays until the new one is ready.
func TestHandoverDuringUpdate(t *testing.T) {
	b := newBed(t)
	web, a := single(b)
	b.update(web)
	b.settle()
	b.changeNode(a, drained)
	b.later()
	b.want(web, "1:assigned@b 1:running@a")
	b.runAll(web)
	b.ready(web, true)
	b.later()
	b.want(web, "1:running@b 1:running!@a")
}

// A paused rebalance stops its own new tasks, but not the successor in a handover.
func TestHandoverDuringPausedRebalance(t *testing.T) {
	b := newBed(t)
	web, a := single(b)
	b.rebalance(web)
	b.apply(storetest.Advance(b.s.View().Service(web), api.UpdateState_UPDATE_PAUSED))
	b.changeNode(a, drained)
	b.later()
	b.want(web, "1:assigned@b 1:running@a")
}

// The old task stops at once if it cannot run beside a successor.
func TestNoHandover(t *testing.T) {
	for name, change := range map[string]func(*api.Service){
		"volume":          func(s *api.Service) { storetest.Mount(s, "data") },
		"job":             mode(api.ServiceMode_SERVICE_MODE_REPLICATED_JOB),
		"all on one node": func(s *api.Service) { s.Spec.Placement = &api.Placement{Affinities: []string{"service==web"}} },
	} {
		b := newBed(t)
		web, a := single(b, change)
		old := b.wanted(web)[0]
		b.changeNode(a, drained)
		b.settle()
		if b.s.View().Task(old.Id).DesiredState != api.TaskState_TASK_SHUTDOWN {
			t.Errorf("%s: the old task was not told to stop: %s", name, b.picture(web))
		}
	}
}

// The loop ends a handover without an outside trigger, either when the successor runs or, if the
// successor has no node, at the deadline.
func TestRunHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		a := r.node("a")
		web := r.service("web", 1, startFirst)
		r.want(web, "assigned@a:1")
		r.report(web, assigned, running)
		time.Sleep(time.Minute)
		b := r.node("b")
		r.changeNode(a, drained)
		r.want(web, "assigned@b:1 running@a:1")
		r.report(web, assigned, running)
		r.want(web, "running!@a:1 running@b:1")

		r.changeNode(b, drained)
		time.Sleep(warden.UpdateDeadline - time.Second)
		r.want(web, "pending:1 running!@a:1 running@b:1")
		time.Sleep(time.Second)
		r.want(web, "pending:1 running!@a:1 running!@b:1")
	})
}
