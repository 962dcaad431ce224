package orchestrator_test

import (
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// bad updates the service, lets its first new task run for the duration lasts, and then reports the
// state end. If lasts is 0, the task never runs.
func (b *bed) bad(service string, lasts time.Duration, end api.TaskState) {
	b.t.Helper()
	b.update(service)
	b.settle()
	b.stopAll(service)
	b.settle()
	first := b.wanted(service)[0]
	if lasts > 0 {
		b.report(first, api.TaskState_TASK_RUNNING)
		b.settle()
		b.now = b.now.Add(lasts)
	}
	b.report(b.s.View().Task(first.Id), end)
	b.settle()
}

// A new task that ends too soon pauses the update, regardless of its exit code. The other tasks
// keep running, and the failed slot returns to the previous spec.
func TestPause(t *testing.T) {
	const complete, failed, rejected = api.TaskState_TASK_COMPLETE, api.TaskState_TASK_FAILED, api.TaskState_TASK_REJECTED
	for _, test := range []struct {
		lasts   time.Duration
		end     api.TaskState
		message string
	}{
		{time.Second, complete, "web.1 ended after 1s: exit code 0"},
		{time.Second, failed, "web.1 ended after 1s: no reason given"},
		{warden.UpdateMonitor - 1, failed, "web.1 ended after 4.9s: no reason given"},
		{0, failed, "web.1 failed before it ran: no reason given"},
		{0, rejected, "web.1 failed before it ran: no reason given"},
	} {
		b := newBed(t)
		web := three(b)
		b.bad(web, test.lasts, test.end)
		if got := b.status(web); got.State != api.UpdateState_UPDATE_PAUSED || got.Message != test.message || got.EndedNs != b.now.UnixNano() {
			t.Fatalf("%v after %v: status = %v, want paused: %s", test.end, test.lasts, got, test.message)
		}
		b.wantRolled(web, "assigned running running")
		b.runAll(web)
		b.now = b.now.Add(time.Hour)
		if rounds := b.reconcile(); rounds != 0 || b.next() != 0 {
			t.Errorf("there is something to do while it is paused: %s", b.rolled(web))
		}
		if got := b.wanted(web)[0]; got.SpecVersion != 1 || len(got.Spec.Env) != 0 {
			t.Errorf("the first slot has %v", got)
		}
	}
}

// While an update is paused, every slot that needs a new task gets the previous spec. Updated tasks
// that are running stay.
func TestPausedUsesWhatWorks(t *testing.T) {
	b := newBed(t)
	web := three(b)
	b.update(web)
	b.settle()
	b.stopAll(web)
	b.settle()
	b.runAll(web)
	b.steady()
	b.stopAll(web)
	b.settle()
	b.wantRolled(web, "running* assigned* running")
	b.report(b.wanted(web)[1], api.TaskState_TASK_FAILED)
	b.settle()
	b.wantRolled(web, "running* assigned running")
	b.runAll(web)
	b.report(b.wanted(web)[2], api.TaskState_TASK_FAILED)
	b.settle()
	b.wantRolled(web, "running* running pending") // backing off
	b.now = b.now.Add(time.Second)
	b.settle()
	b.runAll(web)
	b.changeNode(b.wanted(web)[0].NodeId, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
	// scaling does not resume the update
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 4 })
	b.settle()
	b.wantRolled(web, "stopping>pending running running assigned")
	b.stopAll(web)
	b.settle()
	b.live[b.wanted(web)[1].NodeId] = api.Liveness_LIVENESS_DOWN
	b.settle()
	if got := b.rolled(web); strings.Contains(got, "*") {
		t.Errorf("slots: %s", got)
	}
}

// A paused update resumes when its status is cleared or the spec changes. A new spec that works
// completes the update, and becomes the spec to fall back to.
func TestResume(t *testing.T) {
	b := newBed(t)
	web := three(b)
	b.bad(web, time.Second, api.TaskState_TASK_FAILED)
	b.runAll(web)
	b.changeService(web, func(s *api.Service) { s.UpdateStatus = nil })
	b.settle()
	b.wantRolled(web, "stopping>pending* running running")
	b.stopAll(web)
	b.settle()
	b.report(b.wanted(web)[0], api.TaskState_TASK_REJECTED)
	b.settle()
	b.wantRolled(web, "assigned running running")
	b.runAll(web)
	b.update(web)
	for range 3 {
		b.settle()
		b.stopAll(web)
		b.settle()
		b.runAll(web)
		b.steady()
	}
	b.wantRolled(web, "running* running* running*")
	s := b.s.View().Service(web)
	if s.UpdateStatus.State != api.UpdateState_UPDATE_COMPLETED || s.Previous.SpecVersion != 1 || s.SpecVersion != 3 {
		t.Errorf("status %v, previous %v", s.UpdateStatus, s.Previous)
	}
	// The update is over, so this failure does not count against it.
	b.report(b.wanted(web)[0], api.TaskState_TASK_FAILED)
	b.settle()
	b.now = b.now.Add(time.Second)
	b.settle()
	b.report(b.wanted(web)[0], api.TaskState_TASK_REJECTED)
	b.settle()
	b.wantRolled(web, "pending* running* running*")
	b.update(web)
	if got := b.s.View().Service(web).Previous.SpecVersion; got != 3 {
		t.Errorf("version %d worked last, want 3", got)
	}
}

// If tasks fail with a new value of a secret, they fall back to the old value for as long as that
// version exists.
func TestPauseRotation(t *testing.T) {
	b := newBed(t)
	secret := storetest.Secret("db")
	b.apply(store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
	follow := storetest.Reference(secret)
	follow.Version = 0
	web := three(b, func(s *api.Service) { s.Spec.Task.Secrets = []*api.SecretReference{follow} })
	rotate := func(version uint64) {
		next := api.Clone(b.s.View().Secret(secret.Id))
		next.CurrentVersion = version
		b.apply(store.Put(storetest.SecretVersion(secret, version), 0), store.Put(next, next.Meta.Version))
		b.settle()
		b.stopAll(web)
		b.settle()
	}
	rotate(2)
	b.report(b.wanted(web)[0], api.TaskState_TASK_FAILED)
	b.settle()
	b.wantRolled(web, "assigned running running")
	b.runAll(web)
	if v := b.wanted(web)[0].Spec.Secrets[0].Version; v != 1 {
		t.Errorf("version %d in the first slot, want 1", v)
	}
	rotate(3) // another new value starts another attempt
	b.wantRolled(web, "assigned* running running")
	b.runAll(web)
	b.steady()
	b.wantRolled(web, "running* stopping>pending* running")
}

// If no earlier version has worked, failures do not pause an update, and the next update reaches
// all slots at once.
func TestNothingToGoBackTo(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	web := b.service("web", 3)
	for range 3 {
		b.settle()
		for _, x := range b.wanted(web) {
			b.report(x, api.TaskState_TASK_FAILED)
		}
		b.settle()
		b.wantRolled(web, "pending* pending* pending*")
		b.update(web)
		b.settle()
		b.wantRolled(web, "assigned* assigned* assigned*")
	}
	if got := b.status(web); got.State != api.UpdateState_UPDATE_UPDATING || got.Steady {
		t.Errorf("status = %v", got)
	}
}
