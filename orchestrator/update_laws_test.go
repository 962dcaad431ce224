package orchestrator_test

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warden/api"
)

// An update takes down no more tasks than its parallelism, and none with the order start-first.
// This holds whether the new version works or fails at once. The update always ends, and leaves the
// service with as many tasks as before.
func TestUpdateLaws(t *testing.T) {
	drawIDs := drawnIDs(t)
	rapid.Check(t, func(t *rapid.T) {
		drawIDs(t)
		replicas, fate := rapid.IntRange(1, 7).Draw(t, "replicas"), rapid.SampledFrom([]string{good, crashes, silent}).Draw(t, "fate")
		policy := &api.UpdatePolicy{
			Parallelism: uint32(rapid.IntRange(1, replicas).Draw(t, "parallelism")), Order: api.UpdateOrder(rapid.IntRange(1, 2).Draw(t, "order")),
			FailureAction: rapid.SampledFrom([]api.FailureAction{api.FailureAction_FAILURE_ACTION_PAUSE, api.FailureAction_FAILURE_ACTION_ROLLBACK}).Draw(t, "action"),
			MonitorNs:     int64(rapid.SampledFrom([]int{0, 3, 20}).Draw(t, "monitor")) * int64(time.Second), DelayNs: int64(rapid.IntRange(0, 5).Draw(t, "delay")) * int64(time.Second),
		}
		b := newBed(t)
		for i := range rapid.IntRange(1, 3).Draw(t, "nodes") {
			b.node(fmt.Sprintf("n%d", i), b.token)
		}
		web := b.service("web", uint64(replicas), func(s *api.Service) { s.Spec.Update = policy })
		b.settle()
		b.runAll(web)
		b.now = b.now.Add(time.Minute)
		b.settle()
		b.update(web)
		least := replicas
		if policy.Order == api.UpdateOrder_UPDATE_ORDER_STOP_FIRST {
			least -= int(policy.Parallelism)
		}
		step := time.Second
		if fate == silent {
			step = time.Minute
		}
		for start := b.now; b.status(web).State.Ongoing(); b.now = b.now.Add(step) {
			b.settle()
			serves := 0
			for _, x := range b.wanted(web) {
				if x.Serves() {
					serves++
				}
			}
			if serves < least {
				t.Fatalf("%d tasks take connections, want %d at least: %s", serves, least, b.look(web))
			}
			if b.now.Sub(start) > time.Hour {
				t.Fatalf("it does not end: %s", b.look(web))
			}
			b.act(web, fate)
		}
		for range 5 {
			b.settle()
			b.act(web, good)
			b.now = b.now.Add(time.Second)
		}
		if n := len(b.wanted(web)); n != replicas {
			t.Fatalf("%d tasks are left, want %d: %s", n, replicas, b.look(web))
		}
	})
}
