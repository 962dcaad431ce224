package agent_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/executor"
	"warden/guard"
	"warden/guard/ledger"
	"warden/test/guardtest"
)

// guarded is a guarded agent for which the test plays both the signer and the manager.
type guarded struct {
	*host
	*guardtest.Zone
	executor executor.Executor
	network  agent.Network
	dir      string // of the ledger; empty for an agent that is not guarded
	stop     func() error

	client   api.SessionClient
	sets     api.Session_AssignClient
	reports  api.Session_WatchClient
	sequence uint64
	states   map[string]*api.TaskStatus
}

func newGuarded(t testing.TB) *guarded {
	g := &guarded{host: newHost(t), Zone: guardtest.New(t, "pci"), dir: filepath.Join(t.TempDir(), "guard")}
	g.executor = g.exec
	g.restart()
	return g
}

func (g *guarded) must(err error) {
	g.host.t.Helper()
	if err != nil {
		g.host.t.Fatal(err)
	}
}

// restart replaces the agent as a restart of the daemon does, and opens a session.
func (g *guarded) restart() {
	if g.stop != nil {
		g.stop()
	}
	cfg := agent.Config{NodeID: self, Zone: g.Keys.Zone, Executor: g.executor, Network: g.network, Logger: slog.New(slog.DiscardHandler), Dial: g.dial,
		Describe: func() *api.NodeDescription { return &api.NodeDescription{Hostname: "own"} }}
	if g.dir != "" {
		cfg.Guard = ledger.Open(g.dir, g.Charter.PinAt(1), g.Keys)
	}
	g.Agent = agent.New(cfg)
	g.stop, g.sequence, g.states = g.start(), 0, map[string]*api.TaskStatus{}
	g.client = <-g.clients
	var err error
	g.sets, err = g.client.Assign(g.host.t.Context(), grpc.WaitForReady(true))
	g.must(err)
	g.reports, err = g.client.Watch(g.host.t.Context())
	g.must(err)
}

// sendCharter sends what the signer has signed.
func (g *guarded) sendCharter() {
	has, err := g.client.Charter(g.host.t.Context(), &api.CharterPart{})
	g.must(err)
	_, err = g.client.Charter(g.host.t.Context(), g.Part(has.Length))
	g.must(err)
}

func (g *guarded) send(set *api.AssignmentSet) error {
	g.sequence++
	set.Sequence, set.Complete, set.Zone = g.sequence, g.sequence == 1, "pci"
	g.must(g.reports.Send(&api.WatchRequest{TimeNs: 1}))
	return push(g.sets, set)
}

// await returns the first status of the task that holds.
func (g *guarded) await(task *api.Task, holds func(*api.TaskStatus) bool) *api.TaskStatus {
	for !holds(g.states[task.Id]) {
		reply, err := g.reports.Recv() // The agent ends a silent session.
		g.must(err)
		for _, r := range reply.Reports {
			g.states[r.TaskId] = r.Status
		}
	}
	return g.states[task.Id]
}

func began(s *api.TaskStatus) bool { return s.GetState() >= api.TaskState_TASK_RUNNING }
func ended(s *api.TaskStatus) bool { return s.GetState().Ended() }

// want sends a task. The task must run if refusal is empty, and be rejected with that text if not.
func (g *guarded) want(task *api.Task, refusal string, values ...*api.SecretMaterial) {
	g.host.t.Helper()
	g.must(g.send(&api.AssignmentSet{PutTasks: []*api.Task{task}, PutSecrets: values}))
	if s := g.await(task, began); (s.State == api.TaskState_TASK_RUNNING) != (refusal == "") || !strings.Contains(s.Error, refusal) {
		g.host.t.Fatalf("the task has the status %v, want the refusal %q", s, refusal)
	}
}

func (g *guarded) statement() *api.NodeStatement {
	nonce := make([]byte, guard.NonceBytes)
	signed, err := g.client.Attest(g.host.t.Context(), &api.AttestRequest{Nonce: nonce})
	g.must(err)
	s, err := g.Charter.Statement(signed, nonce)
	g.must(err)
	return s
}

// withSecret signs a secret and a service that gets new versions of the secret in place.
func (g *guarded) withSecret(name string, command ...string) (*api.ServiceSpec, *api.SecretMaterial) {
	value := &api.SecretMaterial{SecretId: warden.NewID(), Version: 1, Data: g.Value(&api.ValueLine{Name: name}, "of "+name)}
	spec := g.Spec(name, command...)
	spec.Task.Secrets = []*api.SecretReference{{SecretId: value.SecretId, SecretName: name, Target: "key", Mode: 0o400, OnChange: api.OnChange_ON_CHANGE_NONE}}
	g.Order(spec)
	return spec, value
}

func taskOf(spec *api.ServiceSpec) *api.Task {
	return &api.Task{Id: warden.NewID(), NodeId: self, ServiceName: spec.Name, Slot: 1, DesiredState: api.TaskState_TASK_RUNNING,
		Spec: api.Clone(api.Resolve(spec.Task, func(string) uint64 { return 1 }))}
}

func TestATaskRunsOnlyWhileItsOrderIsListed(t *testing.T) {
	g := newGuarded(t)
	spec := g.Spec("web", "true")
	order, task := g.Order(spec), taskOf(spec)
	g.want(taskOf(spec), "no manager has sent the node a charter")
	g.sendCharter()
	g.want(task, "")
	g.restart() // The new agent is never told of the task.
	if s := g.statement(); s.Hostname != "own" || len(s.Tasks) != 1 || guard.HashOf(s.Tasks[0].Order.Hash) != order.Hash {
		t.Errorf("Attest = %v, want the task with its order", s)
	}
	g.Sign(func(d *guard.Draft) { d.RemoveOrder(order) })
	g.sendCharter()
	g.await(task, ended)
	g.restart()
	g.want(taskOf(spec), "does not list service")
}

func TestARunningTaskKeepsItsService(t *testing.T) {
	g := newGuarded(t)
	web, token := g.withSecret("web", "true")
	db, password := g.withSecret("db", "true")
	g.sendCharter()
	task := taskOf(web)
	g.want(task, "", token)
	g.restart()
	relabelled := taskOf(db)
	relabelled.Id, relabelled.Refreshes = task.Id, 1
	g.want(relabelled, "", password)
	if s := g.statement(); s.Tasks[0].Order.Service != "web" || !strings.Contains(s.Report.Refusal, "service web") {
		t.Errorf("Attest = %v, want a task of web, and a refusal", s)
	}
}

func TestAStatementNamesTheVersionThatATaskHas(t *testing.T) {
	g := newGuarded(t)
	spec, first := g.withSecret("web", "true")
	second := &api.SecretMaterial{SecretId: first.SecretId, Version: 2, Data: g.Value(&api.ValueLine{Name: "web"}, "new")}
	g.sendCharter()
	task := taskOf(spec)
	g.want(task, "", first)
	task.Spec.Secrets[0].Version, task.Refreshes = 2, 1
	g.want(task, "") // The manager holds the value back.
	g.await(task, func(s *api.TaskStatus) bool { return s.Error != "" })
	if got := g.statement().Tasks[0].Values[0].Version; got != 1 {
		t.Errorf("the node states version %d before it has the value, want 1", got)
	}
	g.must(g.send(&api.AssignmentSet{PutSecrets: []*api.SecretMaterial{second}}))
	g.await(task, func(s *api.TaskStatus) bool { return s.Refreshes == 1 })
	if got := g.statement().Tasks[0].Values[0].Version; got != 2 {
		t.Errorf("the node states version %d, want 2", got)
	}
}

func TestTheCharterOverrulesTheManager(t *testing.T) {
	g := newGuarded(t)
	single, named, own := g.Spec("single", "true"), g.Spec("named", "true"), g.Spec("own", "true")
	single.Placement = &api.Placement{ReplicasMaxPerNode: 1}
	named.Task.Templates, named.Task.Container = true, &api.Container{Hostname: "{{.Node.Hostname}}-{{.Task.Slot}}"}
	named.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data-{{.Task.Slot}}", Target: "/data"}}
	own.Task.Network.Mode = api.NetworkMode_NETWORK_MODE_OWN
	for _, spec := range []*api.ServiceSpec{single, named, own} {
		g.Order(spec)
	}
	g.sendCharter()
	g.want(taskOf(single), "")
	g.want(taskOf(single), "to 1 on each node")

	task := taskOf(named)
	task.Node, task.OnlyNode, task.AwaitClient = &api.TaskNode{Hostname: "chosen"}, self, true
	g.want(task, "")
	g.exec.mu.Lock()
	if name, m := g.exec.containers[task.Id].Hostname, g.exec.mounts[task.Id][0]; name != "own-1" || m.Service != "named" || m.Literal {
		t.Errorf("the task has the host name %q and the mount %+v, want own-1 and a volume of its service alone", name, m)
	}
	g.exec.mu.Unlock()

	task = taskOf(own)
	task.Address = "192.0.2.1"
	g.want(task, "outside the address pools")

	g.Rules(func(r *api.CharterRules) { r.HostNetworkForbidden = true })
	g.sendCharter()
	g.want(taskOf(named), "forbids")
}

func TestOnlyTheCharterAllowsAServer(t *testing.T) {
	g := newGuarded(t)
	g.Rules(func(r *api.CharterRules) { r.TaskPolicy = &api.TaskPolicy{ShareServers: []string{"nas", "other"}} })
	spec := g.Spec("web", "true")
	spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Target: "/data",
		DriverOptions: map[string]string{"type": "nfs", "device": "nas:/data"}}}
	g.Order(spec)
	g.sendCharter()
	g.want(taskOf(spec), "")

	task := taskOf(spec)
	task.Spec.Mounts[0].DriverOptions["device"] = "other:/data"
	g.want(task, "have not signed this spec")

	g.Rules(func(r *api.CharterRules) { r.TaskPolicy = nil })
	g.sendCharter()
	task = taskOf(spec)
	g.must(g.send(&api.AssignmentSet{PutTasks: []*api.Task{task}, TaskPolicy: &api.TaskPolicy{ShareServers: []string{"nas"}}}))
	if s := g.await(task, began); !strings.Contains(s.Error, "does not allow shares of the server nas") {
		t.Errorf("the task has the status %v, want a refusal of the server", s)
	}
}

func TestOnlyTheCharterAllowsHostMounts(t *testing.T) {
	const bind = api.MountType_MOUNT_TYPE_BIND
	g := newGuarded(t)
	sys, slave := g.Spec("sys", "true"), g.Spec("slave", "true")
	sys.Task.Mounts = []*api.Mount{{Type: bind, Source: "/sys", Target: "/sys", ReadOnly: true}}
	slave.Task.Mounts = []*api.Mount{{Type: bind, Source: "/srv", Target: "/srv", Propagation: "rslave"}}
	g.Order(sys)
	g.Order(slave)
	claimed := &api.TaskPolicy{BindMounts: []string{"/"}, HostSysAllowed: true, PropagationAllowed: true}
	for _, signed := range []*api.TaskPolicy{{}, {HostSysAllowed: true}, {PropagationAllowed: true}} {
		signed.BindMounts = []string{"/srv"}
		g.Rules(func(r *api.CharterRules) { r.TaskPolicy = signed })
		g.sendCharter()
		for _, c := range []struct {
			task    *api.Task
			allowed bool
			refusal string
		}{
			{taskOf(sys), signed.HostSysAllowed, "does not allow the node's /sys"},
			{taskOf(slave), signed.PropagationAllowed, "does not allow the propagation rslave"},
		} {
			g.must(g.send(&api.AssignmentSet{PutTasks: []*api.Task{c.task}, TaskPolicy: claimed}))
			s := g.await(c.task, began)
			if !c.allowed {
				if !strings.Contains(s.Error, c.refusal) {
					t.Errorf("under the policy %v, the task has the status %v, want the refusal %q", signed, s, c.refusal)
				}
				continue
			}
			g.exec.mu.Lock()
			mounts := g.exec.mounts[c.task.Id]
			g.exec.mu.Unlock()
			if len(mounts) != 1 || mounts[0].MayPropagate != signed.PropagationAllowed ||
				slices.Contains(mounts[0].Allowed, "/sys") != signed.HostSysAllowed {
				t.Errorf("under the policy %v, the task has the status %v and the mounts %+v", signed, s, mounts)
			}
		}
	}
}

// The node gets both entries at once, so no charter of the node lacks version 1.
func TestATaskStopsWhenItsSecretIsCreatedAgain(t *testing.T) {
	g := newGuarded(t)
	spec, leaked := g.withSecret("web", "true")
	g.sendCharter()
	task := taskOf(spec)
	g.want(task, "", leaked)
	g.Sign(func(d *guard.Draft) { d.RemoveValue(g.Charter.Value(false, "web", 1)) })
	g.Value(&api.ValueLine{Name: "web"}, "new")
	g.sendCharter()
	g.await(task, ended)
}

func TestARefreshDoesNotMixTwoOrders(t *testing.T) {
	g := newGuarded(t)
	following, _ := g.withSecret("web", "true")
	g.Value(&api.ValueLine{Name: "web"}, "second")
	pinning := api.Clone(following)
	ref := pinning.Task.Secrets[0]
	ref.SecretName, ref.Version, ref.OnChange = "pinned", 1, 0
	first := &api.SecretMaterial{SecretId: ref.SecretId, Version: 1, Data: g.Value(&api.ValueLine{Name: "pinned"}, "first")}
	second := &api.SecretMaterial{SecretId: ref.SecretId, Version: 2, Data: g.Value(&api.ValueLine{Name: "pinned"}, "second")}
	g.Order(pinning)
	g.sendCharter()
	task := taskOf(pinning)
	g.want(task, "", first)
	g.restart()
	task.Spec, task.Refreshes = api.Resolve(following.Task, func(string) uint64 { return 2 }), 1
	g.want(task, "", second)
	if s := g.statement(); !strings.Contains(s.Report.Refusal, "another spec") {
		t.Errorf("Attest = %v, want a refusal", s)
	}
}

func TestAStoppingTaskCountsTowardsTheLimit(t *testing.T) {
	g := newGuarded(t)
	spec := g.Spec("db", "true")
	spec.Placement, spec.Task.StopGraceNs = &api.Placement{ReplicasMaxPerNode: 1}, int64(warden.StopGraceMax)
	g.Order(spec)
	g.sendCharter()
	old, next := taskOf(spec), taskOf(spec)
	g.want(old, "")
	g.exec.task(old.Id).stubborn = true
	g.must(g.send(&api.AssignmentSet{RemoveTasks: []string{old.Id}, PutTasks: []*api.Task{next}}))
	g.await(next, func(s *api.TaskStatus) bool { return strings.Contains(s.GetMessage(), "waiting for another task") })
	g.exec.end(old.Id)
	g.want(next, "")
}

type laggingNetwork struct{ *fakeNetwork }

func (laggingNetwork) CharterLag(context.Context) string { return "outdated" }

func TestAStatementNamesTheLagOfTheNetwork(t *testing.T) {
	g := newGuarded(t)
	g.sendCharter()
	for want, n := range map[string]agent.Network{"outdated": laggingNetwork{newFakeNetwork()}, "could not start": nil} {
		g.network = n
		g.restart()
		if got := g.statement().NetworkLag; !strings.Contains(got, want) {
			t.Errorf("Attest states the lag %q, want %q", got, want)
		}
	}
}

// Restored managers send the tasks of their backup, whose orders may be gone.
func TestATaskThatHasRunAndIsGoneIsNoRefusal(t *testing.T) {
	g := newGuarded(t)
	g.sendCharter()
	task := taskOf(g.Spec("unlisted", "true"))
	task.Status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING}
	g.want(task, "not on this node any more")
	if got := g.statement().Report.GetRefusal(); got != "" {
		t.Errorf("the node's refusal = %q, want none", got)
	}
}

func TestAManagerCannotTurnASecretIntoAVariable(t *testing.T) {
	g := newGuarded(t)
	spec, value := g.withSecret("web", "true")
	g.sendCharter()
	task := taskOf(spec)
	task.Spec.Secrets[0].Env = "KEY"
	g.want(task, "have not signed this spec", value)
}

func TestAGuardedNodeRunsNoMaker(t *testing.T) {
	g := newGuarded(t)
	spec := g.Spec("maker", "true")
	spec.Task.Makes = &api.Making{Secrets: []string{"db"}}
	g.Order(spec)
	g.sendCharter()
	task := taskOf(spec)
	g.want(task, "makes secrets")
	if _, err := g.client.Collect(t.Context(), &api.CollectRequest{TaskId: task.Id}); err == nil || !strings.Contains(err.Error(), "does not let a manager") {
		t.Errorf("Collect() = %v, want a refusal", err)
	}
}

// After a restart of the daemon, the manager either says nothing or claims a later start.
func TestAManagerCannotProlongAJob(t *testing.T) {
	for _, claims := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			g := newGuarded(t)
			spec := g.Spec("job", "true")
			spec.Mode, spec.Task.TimeoutNs = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, int64(8*time.Second)
			g.Order(spec)
			g.sendCharter()
			task := taskOf(spec)
			task.RunningNs = time.Now().Add(time.Hour).UnixNano()
			g.want(task, "")
			start := time.Now()
			time.Sleep(2 * time.Second)
			if g.restart(); claims {
				g.want(task, "")
			}
			if s := g.await(task, ended); time.Since(start).Round(time.Second) != 8*time.Second || !strings.Contains(s.Error, "--job-timeout") {
				t.Errorf("claims = %t: the task ends after %s with %v, want its limit of 8s", claims, time.Since(start), s)
			}
		})
	}
}
