package orchestrator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

const (
	nodeReady, nodeDown, nodeUnknown = api.Liveness_LIVENESS_READY, api.Liveness_LIVENESS_DOWN, api.Liveness_LIVENESS_UNKNOWN
)

// silence returns a bed with a service whose only task runs on node a, and with an empty node b.
func silence(t *testing.T, change ...func(*api.Service)) (b *bed, service, a string) {
	b = newBed(t)
	a = b.node("a", b.token).Id
	service = b.service("web", 1, change...)
	b.settle()
	b.runAll(service)
	b.pass(time.Minute)
	b.node("b", b.token)
	return b, service, a
}

// pass lets time pass, and settles.
func (b *bed) pass(d time.Duration) {
	b.t.Helper()
	b.now = b.now.Add(d)
	b.settle()
}

// becomes changes a node's liveness a second later, and settles.
func (b *bed) becomes(node string, l api.Liveness) {
	b.t.Helper()
	b.live[node] = l
	b.pass(time.Second)
}

func (b *bed) on(node string) *api.Task { return b.s.View().TasksByNode(node)[0] }

func withVolume(s *api.Service) {
	s.Spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/data"}}
}

func TestAbsentTaskStaysUntilItsStandInServes(t *testing.T) {
	b, web, a := silence(t, func(s *api.Service) { s.Spec.Task.Restart = api.RestartCondition_RESTART_NONE })
	b.becomes(a, nodeDown)
	b.want(web, "1:assigned@b 1:running?@a")
	b.becomes(a, nodeUnknown) // as after an election
	b.want(web, "1:assigned@b 1:running?@a")
	b.becomes(a, nodeDown)
	b.runAll(web)
	b.settle()
	b.want(web, "1:running@b 1:orphaned@a")
	b.becomes(a, nodeReady)
	b.want(web, "1:running@b 1:orphaned@a")
}

func TestStandInWithANewSpecMustProveItself(t *testing.T) {
	b, web, a := silence(t)
	b.becomes(a, nodeDown)
	b.changeService(web, func(s *api.Service) { s.Spec.Task.Force++ })
	b.pass(time.Second)
	b.stopAll(web)
	b.settle()
	b.runAll(web)
	b.pass(time.Second)
	b.want(web, "1:running@b 1:shutdown@b 1:running?@a")
	b.pass(warden.UpdateMonitor)
	b.want(web, "1:running@b 1:shutdown@b 1:orphaned@a")
}

func TestStandInGoesWhenTheNodeReturnsFirst(t *testing.T) {
	b, web, a := silence(t)
	b.becomes(a, nodeDown)
	b.becomes(a, nodeReady)
	b.want(web, "1:assigned!@b 1:running@a")
}

// If a task cannot move, its node still has that same task when it returns after a month.
func TestTaskThatCannotMoveSurvives(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*api.Service)
		away   string
	}{
		"volume":     {withVolume, "1:pending 1:running?@a"},
		"constraint": {func(s *api.Service) { s.Spec.Task.Constraints = []string{"node.hostname==a"} }, "1:pending 1:running?@a"},
		"global": {func(s *api.Service) {
			s.Spec.Mode, s.Spec.Replicas, s.Spec.Task.Constraints = api.ServiceMode_SERVICE_MODE_GLOBAL, 0, []string{"node.hostname==a"}
		}, "1:running?@a"},
		"container": {func(s *api.Service) { s.Spec.Run, s.Spec.Task.Restart = &api.Run{}, api.RestartCondition_RESTART_NONE }, "1:running?@a"},
	} {
		t.Run(name, func(t *testing.T) {
			b, web, a := silence(t, c.change)
			id := b.on(a).Id
			b.becomes(a, nodeDown)
			b.pass(30 * 24 * time.Hour)
			b.becomes(a, nodeUnknown)
			b.want(web, c.away)
			if !b.on(a).Routed() {
				t.Errorf("the service's only task has lost its routes")
			}
			b.becomes(a, nodeReady)
			b.want(web, "1:running@a")
			if got := b.on(a); got.Id != id || !got.Serves() || b.s.View().Service(web).Wanted() != 1 {
				t.Errorf("after the return: %v, want task %s as the service's one task", got, id)
			}
		})
	}
}

func TestBrakeStartsNoStandIn(t *testing.T) {
	b, web, a := silence(t)
	b.absent[a] = api.Absence_ABSENCE_BRAKED
	b.becomes(a, nodeDown)
	b.pass(time.Hour)
	b.want(web, "1:running?@a")
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 2 })
	b.settle()
	b.want(web, "1:running?@a 2:assigned@b")
	delete(b.absent, a)
	b.settle()
	b.want(web, "1:assigned@b 1:running?@a 2:assigned@b")
}

// A decision of an operator, or of the node itself, ends an absent task at once. The orchestrator
// waits neither for the brake nor for a stand-in.
func TestDecisionsEndAnAbsentTask(t *testing.T) {
	for name, c := range map[string]struct {
		act  func(b *bed, service, node string)
		want string
	}{
		"remove the node": {func(b *bed, _, a string) { b.evict(a) }, "1:assigned@b 1:orphaned@gone"},
		"drain the node": {func(b *bed, _, a string) {
			b.changeNode(a, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
		}, "1:assigned@b 1:orphaned@a"},
		"the node has left":  {func(b *bed, _, a string) { b.absent[a] = api.Absence_ABSENCE_FINAL }, "1:assigned@b 1:orphaned@a"},
		"scale to zero":      {func(b *bed, web, _ string) { b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 0 }) }, ""},
		"remove the service": {func(b *bed, web, _ string) { b.apply(store.Delete(b.s.View().Service(web))) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			b, web, a := silence(t)
			b.absent[a] = api.Absence_ABSENCE_BRAKED
			b.becomes(a, nodeDown)
			c.act(b, web, a)
			b.pass(time.Second)
			b.want(web, c.want)
		})
	}
}

func TestRemovedVolumeEndsItsAbsentTask(t *testing.T) {
	b, db, a := silence(t, withVolume)
	b.becomes(a, nodeDown)
	volume := api.Clone(b.s.View().Volume(a, "data"))
	volume.Removing = true
	b.apply(store.Put(volume, volume.Meta.Version))
	b.want(db, "1:pending 1:orphaned@a")
}

func TestAbsentTaskIsBypassedOnlyWhileAnotherServes(t *testing.T) {
	b, web, a := silence(t)
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 2 })
	b.settle()
	b.runAll(web)
	other := b.wanted(web)[1].NodeId
	routed := func(when string, want bool) {
		t.Helper()
		if got := b.on(a).Routed(); got != want {
			t.Fatalf("%s: Routed() = %v, want %v", when, got, want)
		}
	}
	b.absent[a], b.absent[other] = api.Absence_ABSENCE_AWAITED, api.Absence_ABSENCE_BRAKED
	b.becomes(a, nodeDown)
	routed("while the node is awaited", true)
	b.absent[a] = api.Absence_ABSENCE_BRAKED
	b.settle()
	routed("while another task serves", false)
	b.becomes(other, nodeDown)
	routed("while all tasks are absent", true)
	b.becomes(other, nodeReady)
	routed("after the other node has returned", false)
	b.becomes(a, nodeReady)
	routed("after its node has returned", true)
}

func TestJobThatFinishedAwayDoesNotRunAgain(t *testing.T) {
	b, job, a := silence(t, func(s *api.Service) {
		s.Spec.Mode, s.Spec.Task.Restart = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, api.RestartCondition_RESTART_ON_FAILURE
	})
	b.becomes(a, nodeDown)
	b.report(b.on(a), api.TaskState_TASK_COMPLETE)
	b.becomes(a, nodeReady)
	b.want(job, "1:assigned!@b 1:complete@a")
}

// The absent task of a dead node must not hold an old secret forever. An update removes that task,
// but only after the new version has worked on another node.
func TestProvenUpdateEndsAnAbsentTask(t *testing.T) {
	b, agent, a := silence(t, func(s *api.Service) { s.Spec.Mode, s.Spec.Replicas = api.ServiceMode_SERVICE_MODE_GLOBAL, 0 })
	b.settle()
	b.runAll(agent)
	b.becomes(a, nodeDown)
	b.changeService(agent, func(s *api.Service) { s.Spec.Task.Force++ })
	old := b.wanted(agent)[0]
	b.settle()
	b.report(old, stopped)
	b.settle()
	b.want(agent, "1:running?@a 2:assigned@b 2:shutdown@b")
	b.runAll(agent)
	b.absent[a] = api.Absence_ABSENCE_BRAKED
	b.later()
	b.later()
	b.want(agent, "1:running?@a 2:running@b 2:shutdown@b")
	delete(b.absent, a)
	b.settle()
	b.want(agent, "2:running@b 2:shutdown@b")
}

func TestStandInsFollowAnAffinityAway(t *testing.T) {
	b, web, a := silence(t, func(s *api.Service) { s.Spec.Placement = &api.Placement{Affinities: []string{"service==web"}} })
	b.becomes(a, nodeDown)
	b.want(web, "1:assigned@b 1:running?@a")
}

// The stand-in of a database must not start beside the original when their node returns.
func TestRunKeepsTheDatabaseOfAReturningNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		a := r.node("a")
		db := r.service("db", 1, withVolume)
		r.want(db, "assigned@a:1")
		r.report(db, assigned, running)
		r.alive(a, nodeDown)
		r.want(db, "pending:1 running?@a:1")
		time.Sleep(time.Hour)
		r.alive(a, nodeReady)
		r.want(db, "running@a:1")
	})
}

// An update that ends without having run anywhere proves nothing.
func TestUpdateThatNeverRanKeepsAnAbsentTask(t *testing.T) {
	b, web, a := silence(t, withVolume)
	id := b.on(a).Id
	b.becomes(a, nodeDown)
	b.changeService(web, func(s *api.Service) { s.Spec.Task.Force++ })
	for range 4 {
		b.later()
	}
	if got := b.status(web); got.State != api.UpdateState_UPDATE_COMPLETED || got.Steady {
		t.Fatalf("the update is %v, want it completed and not steady", got)
	}
	b.want(web, "1:pending 1:running?@a")
	if !b.on(a).Routed() {
		t.Errorf("the service's only task has lost its routes")
	}
	b.becomes(a, nodeReady)
	b.later()
	b.later()
	if got := b.s.View().Task(id); got.GetDesiredState() == api.TaskState_TASK_RUNNING {
		t.Errorf("after the return, the outdated task is %v, want it to be replaced", got)
	}
}

// A release waits for the tasks that the brake holds, but a new value of a secret does not.
func TestBrakeDelaysNoRotation(t *testing.T) {
	b := newBed(t)
	secret := storetest.Secret("db")
	b.apply(store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
	follow := storetest.Reference(secret)
	follow.Version = 0
	web := three(b, func(s *api.Service) { s.Spec.Task.Secrets = []*api.SecretReference{follow} })
	silent := b.wanted(web)[0].NodeId
	b.absent[silent] = api.Absence_ABSENCE_BRAKED
	b.becomes(silent, nodeDown)
	b.update(web)
	b.pass(time.Minute)
	b.wantRolled(web, "running running")

	next := api.Clone(b.s.View().Secret(secret.Id))
	next.CurrentVersion = 2
	b.apply(store.Put(storetest.SecretVersion(secret, 2), 0), store.Put(next, next.Meta.Version))
	b.settle()
	b.wantRolled(web, "stopping>pending* running")
	b.stopAll(web)
	b.settle()
	b.report(b.wanted(web)[0], api.TaskState_TASK_RUNNING)
	b.pass(time.Minute)
	b.wantRolled(web, "running* stopping>pending*")
}
