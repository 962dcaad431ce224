package orchestrator_test

import (
	"testing"
	"time"

	"warden/api"
)

func mode(m api.ServiceMode, change ...func(*api.ServiceSpec)) func(*api.Service) {
	return func(s *api.Service) {
		s.Spec.Mode = m
		if m.Global() {
			s.Spec.Replicas = 0
		}
		if m.Job() {
			s.Spec.Task.Restart = api.RestartCondition_RESTART_ON_FAILURE
		}
		for _, f := range change {
			f(s.Spec)
		}
	}
}

// A global service has one task on each suitable node, including nodes that join or change later,
// and no task elsewhere.
func TestGlobal(t *testing.T) {
	b := newBed(t)
	na := b.node("a", b.token)
	b.node("p", b.pci)
	web := b.service("web", 0, mode(api.ServiceMode_SERVICE_MODE_GLOBAL, func(s *api.ServiceSpec) { s.Task.Constraints = []string{"node.labels.gpu!=no"} }))
	b.settle()
	b.runAll(web)
	b.want(web, "1:running@a")
	nb := b.node("b", b.token)
	b.node("c", b.token, func(n *api.Node) { n.Labels = map[string]string{"gpu": "no"} })
	b.settle()
	b.runAll(web)
	b.want(web, "1:running@a 2:running@b")
	if n := b.s.View().Service(web).Wanted(); n != 2 {
		t.Errorf("it wants %d tasks", n)
	}
	b.update(web) // replaces the tasks one by one, each on its own node
	b.settle()
	b.wantRolled(web, "stopping>pending* running")
	b.stopAll(web)
	b.settle()
	b.runAll(web)
	b.steady()
	b.stopAll(web)
	b.settle()
	b.runAll(web)
	b.wantRolled(web, "running* running*")
	b.live[nb.Id] = api.Liveness_LIVENESS_DOWN
	// A paused node keeps its task.
	b.changeNode(na.Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_PAUSE })
	b.settle()
	if got := b.wanted(web); len(got) != 1 || got[0].NodeId != na.Id {
		t.Errorf("while a is paused and b down: %s", b.picture(web))
	}
	delete(b.live, nb.Id)
	b.changeNode(na.Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
	b.settle()
	if got := b.wanted(web); len(got) != 1 || got[0].NodeId != nb.Id || b.s.View().Service(web).Wanted() != 1 {
		t.Errorf("while a is drained: %s", b.picture(web))
	}
	b.evict(nb.Id)
	b.reconcile()
	if got := b.wanted(web); len(got) != 0 {
		t.Errorf("without nodes: %s", b.picture(web))
	}
}

// A task of a global service waits for its own node if that node has no room.
func TestGlobalWaitsForItsNode(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	b.node("b", b.token, func(n *api.Node) { n.Description.NanoCpus = 1e9 })
	web := b.service("web", 0, mode(api.ServiceMode_SERVICE_MODE_GLOBAL, func(s *api.ServiceSpec) { s.Task.Resources.ReserveNanoCpus = 2e9 }))
	b.settle()
	if got := b.picture(web); got != "1:assigned@a 2:pending" && got != "1:pending 2:assigned@a" {
		t.Errorf("tasks: %s", got)
	}
}

// Each slot of a job completes once, with at most MaxConcurrent tasks running at a time. An update
// of the job runs all slots again.
func TestJobs(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	job := b.service("job", 3, mode(api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, func(s *api.ServiceSpec) { s.MaxConcurrent = 2 }))
	b.settle()
	b.want(job, "1:assigned@a 2:assigned@a")
	b.runAll(job)
	b.report(b.wanted(job)[0], api.TaskState_TASK_COMPLETE)
	b.settle()
	b.want(job, "1:complete@a 2:running@a 3:assigned@a")
	b.runAll(job)
	b.report(b.wanted(job)[0], api.TaskState_TASK_FAILED)
	b.settle()
	b.now = b.now.Add(time.Minute)
	b.settle()
	b.runAll(job)
	for _, x := range b.wanted(job) {
		b.report(x, api.TaskState_TASK_COMPLETE)
	}
	b.settle()
	if got := b.wanted(job); len(got) != 0 {
		t.Errorf("tasks: %s", b.picture(job))
	}
	v := b.s.View()
	if r := api.RolloutOf(v.Service(job), each(v.TasksByService(job)), nil, nil); r.Done != 3 || !r.Complete() {
		t.Errorf("rollout = %v", r)
	}
	if b.now = b.now.Add(time.Hour); b.reconcile() > 1 || len(b.wanted(job)) != 0 {
		t.Errorf("it goes on: %s", b.picture(job))
	}
	b.update(job)
	b.settle()
	if n := len(b.wanted(job)); n != 2 {
		t.Errorf("%d tasks of the new version run at once: %s", n, b.picture(job))
	}
}

// A global job does its work once on each node.
func TestGlobalJob(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	job := b.service("job", 0, mode(api.ServiceMode_SERVICE_MODE_GLOBAL_JOB))
	b.settle()
	b.runAll(job)
	b.report(b.wanted(job)[0], api.TaskState_TASK_COMPLETE)
	b.settle()
	b.node("b", b.token)
	b.settle()
	b.want(job, "1:complete@a 2:assigned@b")
}

// A node that was paused, drained or down does not run a global job again.
func TestGlobalJobStaysDone(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token)
	job := b.service("job", 0, mode(api.ServiceMode_SERVICE_MODE_GLOBAL_JOB))
	b.settle()
	b.report(b.wanted(job)[0], api.TaskState_TASK_COMPLETE)
	for _, a := range []api.Availability{api.Availability_AVAILABILITY_PAUSE, api.Availability_AVAILABILITY_DRAIN, api.Availability_AVAILABILITY_ACTIVE} {
		b.changeNode(n.Id, func(n *api.Node) { n.Availability = a })
		b.settle()
		b.want(job, "1:complete@a")
	}
	b.live[n.Id] = api.Liveness_LIVENESS_DOWN
	b.settle()
	b.want(job, "1:complete@a")
	b.update(job) // the next run does not wait for the node that is down
	b.settle()
	b.want(job, "")
}

// A task that has failed for good does not count against --max-concurrent.
func TestJobGoesOnAfterFailure(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	job := b.service("job", 3, mode(api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, func(s *api.ServiceSpec) {
		s.MaxConcurrent, s.Task.Restart = 1, api.RestartCondition_RESTART_NONE
	}))
	b.settle()
	b.report(b.wanted(job)[0], api.TaskState_TASK_FAILED)
	b.settle()
	b.want(job, "1:failed@a 2:assigned@a")
}

// A global service gets no task for a node whose platform the image does not support. Such a task
// would wait forever and block every update.
func TestGlobalSkipsOtherPlatforms(t *testing.T) {
	b := newBed(t)
	for _, arch := range []string{"amd64", "arm64"} {
		b.node(arch, b.token, func(n *api.Node) { n.Description.Os, n.Description.Arch = "linux", arch })
	}
	web := b.service("web", 0, mode(api.ServiceMode_SERVICE_MODE_GLOBAL, func(s *api.ServiceSpec) {
		s.Task.Platforms = &api.ImagePlatforms{Image: s.Task.Image, Names: []string{"linux/arm64"}}
	}))
	b.settle()
	b.want(web, "1:assigned@arm64")
}

func each(tasks []*api.Task) func(func(*api.Task) bool) {
	return func(yield func(*api.Task) bool) {
		for _, t := range tasks {
			if !yield(t) {
				return
			}
		}
	}
}
