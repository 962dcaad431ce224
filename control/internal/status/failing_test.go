package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/clients/finding"
	"warden/orchestrator"
	"warden/store"
	"warden/store/storetest"
)

// world is a cluster with the real rules, the real orchestrator, two workers and its own clock.
type world struct {
	testing.TB
	state *store.State
	index uint64
	now   time.Time
	nodes []*api.Node
	down  bool // all nodes are down
}

func newWorld(t testing.TB) *world {
	w := &world{TB: t, state: store.NewState(), now: time.Now()}
	genesis := storetest.Genesis(warden.NewID(), warden.NewID())
	genesis[0].GetPut().GetObject().GetCluster().ApplyVersion = warden.ApplyVersion
	w.apply(genesis...)
	token := storetest.Token(api.Role_ROLE_WORKER)
	w.apply(store.Put(storetest.Zone("pci"), 0), store.Put(token, 0))
	for _, name := range []string{"w1", "w2"} {
		n := storetest.Node(name, token)
		w.apply(storetest.Join(n)...)
		w.nodes = append(w.nodes, n)
	}
	return w
}

func (w *world) apply(ops ...*api.Operation) {
	w.Helper()
	c := storetest.Command(ops...)
	c.TimeNs = w.now.UnixNano()
	data, _ := proto.Marshal(c)
	w.index++
	if r, _ := w.state.Apply(w.index, data); r.GetCode() != "" {
		w.Fatalf("apply: %s", r.GetText())
	}
}

func (w *world) liveness(string) api.Liveness {
	if w.down {
		return api.Liveness_LIVENESS_DOWN
	}
	return api.Liveness_LIVENESS_READY
}

// pass lets the time pass, and the orchestrator work.
func (w *world) pass(d time.Duration) {
	w.now = w.now.Add(d)
	for _, decide := range []func(orchestrator.Input) ([]orchestrator.Step, int64){orchestrator.Reconcile, orchestrator.Schedule} {
		steps, _ := decide(orchestrator.Read(w.state.View(), w.liveness, w.now))
		for _, step := range steps {
			w.apply(step...)
		}
	}
}

func (w *world) create(name string, change func(*api.ServiceSpec)) {
	s := storetest.Service(name, "default")
	change(s.Spec)
	w.apply(store.Put(s, 0))
	w.pass(0)
}

// task returns the first task of the service that should run.
func (w *world) task(service string) *api.Task {
	v := w.state.View()
	for _, t := range v.TasksByService(v.ServiceByName(service).Id) {
		if t.DesiredState == api.TaskState_TASK_RUNNING {
			return t
		}
	}
	return nil
}

func (w *world) report(t *api.Task, status *api.TaskStatus) {
	op := storetest.Report(t, status.State)
	op.GetReportTask().Status = status
	w.apply(op)
	w.pass(0)
}

// start waits out the restart delay of the service's task, and starts the task.
func (w *world) start(service string) {
	w.pass(max(0, time.Unix(0, w.task(service).StartAfterNs).Sub(w.now)))
	w.report(w.task(service), &api.TaskStatus{State: api.TaskState_TASK_RUNNING})
}

// crash starts a task of the service for each duration, and lets it fail after that time.
func (w *world) crash(service string, after ...time.Duration) {
	for _, d := range after {
		w.start(service)
		w.pass(d)
		w.report(w.task(service), &api.TaskStatus{State: api.TaskState_TASK_FAILED, ExitCode: 3, Error: "exit code 3: printed"})
	}
}

func (w *world) changeZone(change func(*api.Zone)) {
	z := api.Clone(w.state.View().Zone("default"))
	change(z)
	w.apply(store.Put(z, z.Meta.Version))
	w.pass(0)
}

func (w *world) findingsIn(v *store.View) (found finding.List) {
	gapsOf := func(services []*api.Service) map[string]string { return orchestrator.Gaps(v, w.liveness, services) }
	found.Join(failureLoops(v, w.now), blockedServices(v, gapsOf))
	return found
}

// want checks that each finding contains its text. The finding's severity precedes its line.
func (w *world) want(when string, texts ...string) {
	w.Helper()
	w.wantIn(w.state.View(), when, texts...)
}

func (w *world) wantIn(v *store.View, when string, texts ...string) {
	w.Helper()
	found := w.findingsIn(v)
	ok := len(found) == len(texts)
	for i := 0; ok && i < len(texts); i++ {
		ok = strings.Contains(found[i].Severity+": "+finding.Line(found[i]), texts[i])
	}
	if !ok {
		w.Errorf("findings %s = %q, want %q", when, found.Lines(), texts)
	}
}

func plain(*api.ServiceSpec) {}

func global(constraints ...string) func(*api.ServiceSpec) {
	return func(s *api.ServiceSpec) {
		s.Mode, s.Replicas, s.Task.Constraints = api.ServiceMode_SERVICE_MODE_GLOBAL, 0, constraints
	}
}

func viewerOf(zone string) *api.Operator {
	return &api.Operator{Grants: []*api.Grant{{Role: "viewer", Zones: []string{zone}}}}
}

func TestACrashLoopIsNamedWhileItLasts(t *testing.T) {
	const life = 8 * time.Second
	const loop = "problem: service web keeps failing: web.1 has failed 2 times in a row: exit code 3: printed. " +
		"Read what the tasks have printed: `wardenctl service logs --tail 50 web`"
	w := newWorld(t)
	w.create("web", plain)
	w.crash("web", life)
	w.want("after one crash")
	w.crash("web", life)
	w.want("during the delay", loop)
	w.start("web")
	w.pass(life + time.Second)
	w.want("while the task is up", loop)
	w.wantIn(w.state.View().Narrow(viewerOf("default")), "of a viewer", "in a row: exit code 3; the details need the role deployer")
	w.wantIn(w.state.View().Narrow(viewerOf("pci")), "of another zone")
	w.pass(life)
	w.want("once the task has run twice as long as its predecessor")
}

func TestHowLongARecoveryTakes(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		lives []time.Duration
		want  time.Duration
	}{
		"quick failures":          {[]time.Duration{0, 0, 0, 0, 0}, warden.UpdateMonitor},
		"a long run came first":   {[]time.Duration{100 * s, 0}, warden.UpdateMonitor},
		"an earlier loop is over": {[]time.Duration{50 * s, 50 * s, time.Hour, 0}, warden.UpdateMonitor},
		"uneven failures":         {[]time.Duration{0, 20 * s, s}, 40 * s},
		"slow failures":           {[]time.Duration{90 * s, 90 * s}, warden.RestartDelayMax},
	} {
		w := newWorld(t)
		w.create("web", plain)
		w.crash("web", c.lives...)
		w.start("web")
		w.pass(c.want - 1)
		w.want("just before the recovery from "+name, "keeps failing")
		w.pass(1)
		w.want("after the recovery from " + name)
	}
}

// The successor of a task that a reboot has ended inherits its count of failures.
func TestOldFailuresMakeNoLoop(t *testing.T) {
	w := newWorld(t)
	w.create("web", plain)
	w.crash("web", 0, 0, 0)
	w.start("web")
	w.pass(24 * time.Hour)
	w.report(w.task("web"), &api.TaskStatus{State: api.TaskState_TASK_SHUTDOWN, Error: "the host restarted while the task ran"})
	w.want("after a reboot")
	w.crash("web", 0)
	w.want("after a reboot and one crash")
}

func TestExitsWithZero(t *testing.T) {
	finish := func(w *world, service string, after time.Duration) {
		w.start(service)
		w.pass(after)
		w.report(w.task(service), &api.TaskStatus{State: api.TaskState_TASK_COMPLETE})
	}
	w := newWorld(t)
	w.create("periodic", func(s *api.ServiceSpec) { s.Task.RestartDelayNs = int64(time.Minute) })
	w.create("batch", plain)
	w.create("job", func(s *api.ServiceSpec) {
		s.Mode, s.Task.Restart = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, api.RestartCondition_RESTART_ON_FAILURE
	})
	w.crash("job", 0, 0)
	w.want("while a job fails", "service job keeps failing")
	finish(w, "job", 0)
	for range 3 {
		finish(w, "periodic", 0)
		finish(w, "batch", warden.UpdateMonitor)
	}
	w.want("of programs that have done their work")
	finish(w, "batch", 0)
	finish(w, "batch", 0)
	w.want("of a program that ends at once", "batch.1 has failed 2 times in a row: its program ends too soon, with exit code 0")
}

func TestATaskThatNeverStartsHasNoLogs(t *testing.T) {
	w := newWorld(t)
	w.create("web", plain)
	for range 2 {
		w.pass(time.Minute)
		w.report(w.task("web"), &api.TaskStatus{State: api.TaskState_TASK_REJECTED, Error: "no such image"})
	}
	w.want("of rejected tasks",
		"problem: service web does not start: web.1 has failed 2 times in a row: no such image. See the service's tasks")
}

func TestAGlobalServiceWithoutANodeIsNamed(t *testing.T) {
	w := newWorld(t)
	w.create("everywhere", global())
	w.create("stopped", global("node.id == none"))
	fresh := storetest.Service("fresh", "default")
	global()(fresh.Spec)
	w.apply(store.Put(fresh, 0))
	w.want("of services that run, are stopped, or are not counted yet")

	w.create("gpu", global("node.labels.gpu==yes"))
	w.want("of a constraint", "problem: global service gpu fits no node: no suitable node (")
	w.wantIn(w.state.View().Narrow(viewerOf("default")), "of a viewer", "node.labels.gpu==yes")
	w.wantIn(w.state.View().Narrow(viewerOf("pci")), "of another zone")
	n := api.Clone(w.state.View().Node(w.nodes[0].Id))
	n.Labels = map[string]string{"gpu": "yes"}
	w.apply(store.Put(n, n.Meta.Version))
	w.pass(0)
	w.want("once a node has the label")

	w.down = true
	w.pass(0)
	w.want("while the nodes are down", "down", "down", "down")
}

func TestAStricterZoneIsNamed(t *testing.T) {
	mounts := func(s *api.ServiceSpec) {
		s.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv", Target: "/srv"}}
	}
	allow := func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{BindMounts: []string{"/srv"}} }
	w := newWorld(t)
	for _, n := range w.nodes {
		n = api.Clone(w.state.View().Node(n.Id))
		n.Description.ApplyVersion = warden.ApplyVersion
		w.apply(store.Put(n, n.Meta.Version))
	}
	w.changeZone(allow)
	w.create("web", mounts)
	w.create("idle", func(s *api.ServiceSpec) { mounts(s); s.Replicas = 0 })
	w.create("done", func(s *api.ServiceSpec) {
		mounts(s)
		s.Mode, s.Task.Restart = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, api.RestartCondition_RESTART_ON_FAILURE
	})
	w.start("web")
	w.report(w.task("done"), &api.TaskStatus{State: api.TaskState_TASK_COMPLETE})
	w.want("while the zone allows the mount")
	w.changeZone(func(z *api.Zone) { z.TaskPolicy = nil })
	w.want("in the stricter zone", "warning: service web cannot start another task: zone default does not allow tasks to mount /srv")
	w.wantIn(w.state.View().Narrow(viewerOf("pci")), "of another zone")
	w.changeZone(allow)
	w.want("once the zone allows the mount again")
}

// A global service gets no waiting task for a node on which its zone forbids it.
func TestAStricterZoneEmptiesAGlobalService(t *testing.T) {
	const warning = "warning: service agent cannot start another task: zone default forbids the host network"
	w := newWorld(t)
	w.create("agent", global())
	w.changeZone(func(z *api.Zone) { z.HostNetworkForbidden = true })
	w.want("while all tasks run", warning)
	fail := func() {
		w.report(w.task("agent"), &api.TaskStatus{State: api.TaskState_TASK_FAILED, ExitCode: 1})
		w.pass(0)
	}
	fail()
	w.want("after one task has failed", "problem: global service agent lacks a task on some of its nodes: zone default forbids", warning)
	fail()
	w.want("after both have failed", "problem: global service agent fits no node: zone default forbids the host network")
}

func TestManyFailingServicesFitOnAScreen(t *testing.T) {
	w := newWorld(t)
	for i := range servicesShown + 3 {
		w.create(fmt.Sprint("gpu", i), global("node.labels.gpu==yes"))
	}
	got := w.findingsIn(w.state.View()).Problems().Lines()
	if len(got) != servicesShown+1 || !strings.HasPrefix(got[servicesShown], "and 3 more such services") {
		t.Errorf("problems = %q, want %d and a count of the others", got, servicesShown)
	}
}

// BenchmarkFailingServices measures what these findings add to a status of 10,000 services.
func BenchmarkFailingServices(b *testing.B) {
	w := newWorld(b)
	for i := range warden.ServicesMax - 1 {
		s := storetest.Service(fmt.Sprint("s", i), "default")
		w.apply(store.Put(s, 0), store.Put(storetest.Task(s, 1), 0))
	}
	measure := func(b *testing.B) {
		for v := w.state.View(); b.Loop(); {
			w.findingsIn(v)
		}
	}
	b.Run("well", measure)
	s := storetest.Service("gpu", "default")
	global("node.labels.gpu==yes")(s.Spec)
	w.apply(store.Put(s, 0))
	b.Run("global", measure)
}
