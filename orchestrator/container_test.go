package orchestrator_test

import (
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/orchestrator"
	"warden/store"
	"warden/store/storetest"
)

// container creates a stopped container without a restart policy.
func (b *bed) container(name string, change ...func(*api.Service)) string {
	b.t.Helper()
	return b.service(name, 1, append([]func(*api.Service){func(s *api.Service) {
		s.Spec.Run, s.Spec.Task.Restart = &api.Run{Stopped: true}, api.RestartCondition_RESTART_NONE
	}}, change...)...)
}

// start starts a container as Docker's API does, a second later, and returns its task.
func (b *bed) start(id string) *api.Task {
	b.t.Helper()
	b.changeService(id, func(s *api.Service) { s.Spec.Run.Stopped, s.Spec.Task.Force = false, s.Spec.Task.Force+1 })
	b.after(time.Second)
	return b.wanted(id)[0]
}

// after lets time pass, and settles.
func (b *bed) after(d time.Duration) {
	b.t.Helper()
	b.now = b.now.Add(d)
	b.settle()
}

func (b *bed) wantStopped(id string, want bool) {
	b.t.Helper()
	if s := b.s.View().Service(id); s == nil || s.Spec.Run.Stopped != want {
		b.t.Fatalf("the container is %v, want stopped = %t", s, want)
	}
}

// None of these events replaces a container's task. Once the task has ended, the container stays
// stopped until it is started again.
func TestContainerRunsOnce(t *testing.T) {
	for name, c := range map[string]struct {
		event func(b *bed, id string, task *api.Task, key *api.Secret)
		want  string
	}{
		"drain": {func(b *bed, _ string, task *api.Task, _ *api.Secret) {
			b.changeNode(task.NodeId, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
		}, "1:running!@a"},
		"lost node": {func(b *bed, _ string, task *api.Task, _ *api.Secret) {
			b.live[task.NodeId] = api.Liveness_LIVENESS_DOWN
		}, "1:running?@a"},
		"eviction": {func(b *bed, _ string, task *api.Task, _ *api.Secret) { b.evict(task.NodeId) }, "1:orphaned@gone"},
		"failure":  {func(b *bed, _ string, task *api.Task, _ *api.Secret) { b.report(task, api.TaskState_TASK_FAILED) }, "1:failed@a"},
		"offline limit": {func(b *bed, _ string, task *api.Task, _ *api.Secret) {
			report := storetest.Report(task, api.TaskState_TASK_SHUTDOWN)
			report.GetReportTask().Status.Error = "the node was cut off"
			b.apply(report)
		}, "1:shutdown@a"},
		"update": {func(b *bed, id string, _ *api.Task, _ *api.Secret) {
			b.changeService(id, func(s *api.Service) { s.Spec.Task.Env = []string{"A=b"} })
		}, "1:running@a"},
		"update at its end": {func(b *bed, id string, task *api.Task, _ *api.Secret) {
			b.report(task, api.TaskState_TASK_COMPLETE)
			b.changeService(id, func(s *api.Service) { s.Spec.Task.Env = []string{"A=b"} })
		}, "1:complete@a"},
		"rotation": {func(b *bed, _ string, _ *api.Task, key *api.Secret) {
			next := api.Clone(b.s.View().Secret(key.Id))
			next.CurrentVersion++
			b.apply(store.Put(next, next.Meta.Version), store.Put(storetest.SecretVersion(key, 2), 0))
		}, "1:running@a"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.node("a", b.token)
			key := storetest.Secret("key")
			b.apply(store.Put(key, 0), store.Put(storetest.SecretVersion(key, 1), 0))
			id := b.container("once", func(s *api.Service) {
				s.Spec.Task.Secrets = []*api.SecretReference{storetest.Reference(key)}
				s.Spec.Task.Secrets[0].Version = 0
			})
			b.settle()
			b.want(id, "")
			task := b.start(id)
			b.runAll(id)
			b.node("b", b.token)
			c.event(b, id, task, key)
			b.after(time.Hour)
			b.want(id, c.want)
			b.report(task, api.TaskState_TASK_SHUTDOWN)
			b.after(time.Hour)
			b.after(time.Hour)
			b.wantStopped(id, true)
			v := b.s.View()
			if s, n := v.Service(id), len(v.TasksByService(id)); n != 1 || s.Wanted() != 0 || s.UpdateStatus != nil {
				t.Errorf("the ended container has %d tasks, wants %d, and has the update %v; want 1, 0 and none", n, s.Wanted(), s.UpdateStatus)
			}
			if again := b.start(id); again.Id == task.Id || again.NodeId == "" {
				t.Errorf("the task of the next start = %v, want a new task with a node", again)
			}
		})
	}
}

func TestContainerWithRestartPolicy(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	id := b.container("retry", func(s *api.Service) {
		s.Spec.Task.Restart, s.Spec.Task.RestartAttemptsMax, s.Spec.Run.AwaitClient = api.RestartCondition_RESTART_ON_FAILURE, 1, true
	})
	first := b.start(id)
	b.report(first, api.TaskState_TASK_FAILED)
	b.after(time.Minute)
	b.want(id, "1:assigned@a 1:failed@a")
	second := b.wanted(id)[0]
	if !first.AwaitClient || second.AwaitClient {
		t.Errorf("AwaitClient of the first and the second task = %t and %t, want true and false", first.AwaitClient, second.AwaitClient)
	}
	b.report(second, api.TaskState_TASK_FAILED)
	b.after(time.Minute)
	b.want(id, "1:failed@a 1:failed@a")
	b.wantStopped(id, true)

	// A stop during the backoff takes the waiting task away, and keeps the history.
	b.report(b.start(id), api.TaskState_TASK_FAILED)
	b.after(time.Millisecond)
	b.want(id, "1:pending 1:failed@a 1:failed@a 1:failed@a")
	b.changeService(id, func(s *api.Service) { s.Spec.Run.Stopped = true })
	b.after(time.Hour)
	b.want(id, "1:failed@a 1:failed@a 1:failed@a")
}

func TestMovingContainerNeverRunsTwice(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	id := b.container("db", func(s *api.Service) { s.Spec.Task.Restart = api.RestartCondition_RESTART_ANY })
	first := b.start(id)
	b.runAll(id)
	b.node("b", b.token)
	b.changeNode(first.NodeId, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
	b.after(time.Second)
	b.want(id, "1:pending 1:running!@a")
	b.report(first, api.TaskState_TASK_SHUTDOWN)
	b.after(time.Second)
	b.want(id, "1:assigned@b 1:shutdown@a")
}

func TestForcedUpdateAwaitsNoClient(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	id := b.container("shell", func(s *api.Service) { s.Spec.Run.AwaitClient = true })
	b.report(b.start(id), api.TaskState_TASK_FAILED)
	if !b.start(id).AwaitClient { // The leader has not seen the end yet.
		t.Error("the start of an ended container does not wait for its client")
	}
	b.runAll(id)
	if b.start(id).AwaitClient {
		t.Error("the successor of a running task waits for the client of an earlier start")
	}
}

func TestContainerIsRemovedAfterItsEnd(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	id := b.container("brief", func(s *api.Service) { s.Spec.Run.AutoRemove = true })
	b.after(time.Hour)
	b.wantStopped(id, true) // It was never started.

	first := b.start(id)
	b.runAll(id)
	b.start(id) // a restart
	b.want(id, "1:pending 1:running!@a")
	b.report(first, api.TaskState_TASK_SHUTDOWN)
	b.after(time.Hour)
	b.want(id, "1:assigned@a 1:shutdown@a")

	b.report(b.wanted(id)[0], api.TaskState_TASK_FAILED)
	b.after(orchestrator.RemovalDelay - 1)
	if r := api.RolloutOf(b.s.View().Service(id), b.s.View().BySlot(id, 0), nil, nil); !r.Complete() {
		t.Errorf("the rollout of an ended container = %v, want a complete one", r)
	}
	b.wantStopped(id, false)
	b.after(1)
	if s := b.s.View().Service(id); s != nil {
		t.Errorf("the container = %v, want none", s)
	}
}

func TestAbandonedStartIsGivenUp(t *testing.T) {
	b := newBed(t)
	id := b.container("picky")
	b.start(id)
	b.after(orchestrator.StartDeadline - 1)
	b.want(id, "1:pending")
	b.after(1)
	b.node("a", b.token)
	b.after(time.Hour)
	b.want(id, "")
	b.wantStopped(id, true)
}

func TestExitOutlivesContainer(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	id := b.container("brief")
	b.report(b.start(id), api.TaskState_TASK_FAILED)
	b.apply(store.Delete(b.s.View().Service(id)))
	if _, next := orchestrator.Reconcile(b.input()); next != b.now.Add(orchestrator.ExitKept).UnixNano() {
		t.Errorf("Reconcile has more to do at %d, want %v later than %d", next, orchestrator.ExitKept, b.now.UnixNano())
	}
	b.after(orchestrator.ExitKept - 1)
	b.want(id, "1:failed@a")
	b.after(1)
	b.want(id, "")
}

// Unlike the tasks of services, containers that name one volume get the same data.
func TestContainersShareVolume(t *testing.T) {
	b := newBed(t)
	for _, name := range []string{"a", "b"} {
		b.node(name, b.token, func(n *api.Node) { n.Description.ApplyVersion = warden.ApplyVersion })
	}
	mount := func(s *api.Service) { storetest.Mount(s, "data") }
	writer, reader := b.start(b.container("writer", mount)), b.start(b.container("reader", mount))
	if writer.NodeId == "" || writer.NodeId != reader.NodeId {
		t.Errorf("the nodes of the two containers = %q and %q, want one node", writer.NodeId, reader.NodeId)
	}
}
