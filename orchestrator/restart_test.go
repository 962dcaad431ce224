package orchestrator_test

import (
	"slices"
	"testing"
	"time"

	"warden/api"
)

func retryOf(service string) *api.Operation {
	return &api.Operation{Of: &api.Operation_RetryTasks{RetryTasks: &api.RetryTasks{ServiceId: service}}}
}

// failAgain lets the service's task start and fail at once, n times. It returns the delay after
// each failure.
func (b *bed) failAgain(service string, n int) (delays []time.Duration) {
	for range n {
		if at := time.Unix(0, b.wanted(service)[0].StartAfterNs); at.After(b.now) {
			b.now = at
		}
		b.settle()
		b.report(b.wanted(service)[0], api.TaskState_TASK_FAILED)
		b.settle()
		delays = append(delays, time.Unix(0, b.wanted(service)[0].StartAfterNs).Sub(b.now))
	}
	return delays
}

func TestARetryEndsTheDelayAndKeepsTheCount(t *testing.T) {
	const s = time.Second
	b := newBed(t)
	b.node("a", b.token)
	web := b.service("web", 1, func(sv *api.Service) { sv.Spec.Task.RestartDelayNs = int64(5 * s) })
	b.settle()
	if got := b.failAgain(web, 5); got[4] != 80*s {
		t.Fatalf("delays = %v, want 80s at the end", got)
	}
	before := b.s.View().Service(web).Meta.Version
	b.now = b.now.Add(s)
	b.apply(retryOf(web))
	b.settle()
	if task := b.wanted(web)[0]; task.NodeId == "" || task.Restarts != 5 {
		t.Fatalf("the task after the retry = %v, want one with a node and 5 restarts", task)
	}
	if got := b.s.View().Service(web).Meta.Version; got != before {
		t.Errorf("the service's version = %d, want %d as before", got, before)
	}
	// No update of the service undoes the retry.
	b.changeService(web, func(sv *api.Service) { sv.RetriedNs, sv.Spec.Labels = 0, map[string]string{"a": "b"} })
	want := []time.Duration{5 * s, 5 * s, 10 * s, 20 * s, 40 * s, 80 * s, 120 * s, 120 * s}
	if got := b.failAgain(web, len(want)); !slices.Equal(got, want) {
		t.Errorf("delays after the retry = %v, want %v", got, want)
	}
}

func TestARetryLeavesAPeriodicServiceAlone(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	hourly := b.service("hourly", 1, func(s *api.Service) { s.Spec.Task.RestartDelayNs = int64(time.Hour) })
	b.settle()
	b.report(b.wanted(hourly)[0], api.TaskState_TASK_COMPLETE)
	b.settle()
	b.now = b.now.Add(time.Second)
	b.apply(retryOf(hourly))
	b.settle()
	if task := b.wanted(hourly)[0]; task.NodeId != "" {
		t.Errorf("the next run = %v, want it to wait for its hour", task)
	}
}
