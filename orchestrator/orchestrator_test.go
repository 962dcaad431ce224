package orchestrator_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/orchestrator"
	"warden/scheduler"
	"warden/store"
	"warden/store/storetest"
)

// rig is an orchestrator that runs on a real store, inside a synctest bubble with a fake clock.
type rig struct {
	t     *testing.T
	store *hooked
	token *api.Token

	counts orchestrator.Counts

	mu      sync.Mutex // guards live
	live    map[string]api.Liveness
	changed chan struct{}
}

// hooked is a store that lets a test act before each proposal. It also counts refused proposals.
type hooked struct {
	*store.Store
	one      sync.Mutex // serialises the calls of before
	mu       sync.Mutex // guards the fields below; not held across calls
	before   func(*api.Command)
	lose     func(*api.Command) error // if it returns an error, the proposal fails with it
	proposed []time.Time
	refused  map[warden.Code]int
}

func (h *hooked) Propose(ctx context.Context, cmd *api.Command) (*api.Result, error) {
	h.mu.Lock()
	before, lose := h.before, h.lose
	h.proposed = append(h.proposed, time.Now())
	h.mu.Unlock()
	if before != nil {
		h.one.Lock()
		before(cmd)
		h.one.Unlock()
	}
	if lose != nil {
		if err := lose(cmd); err != nil {
			return nil, err
		}
	}
	r, err := h.Store.Propose(ctx, cmd)
	if err != nil {
		h.mu.Lock()
		h.refused[warden.CodeOf(err)]++
		h.mu.Unlock()
	}
	return r, err
}

func (h *hooked) hook(f func(*api.Command)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.before = f
}

func (h *hooked) proposals() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.proposed)
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, token: storetest.Token(api.Role_ROLE_WORKER), live: map[string]api.Liveness{}, changed: make(chan struct{}, 1)}
	s := storetest.New(t)
	r.store = &hooked{Store: s, refused: map[warden.Code]int{}}
	storetest.Propose(t, s, storetest.Genesis(warden.NewID(), warden.NewID())...)
	storetest.Propose(t, s, store.Put(storetest.Zone("pci"), 0), store.Put(r.token, 0))
	o := orchestrator.New(orchestrator.Config{
		Counts: &r.counts, Store: r.store, NodeID: warden.NewID(), LivenessChanged: func() <-chan struct{} { return r.changed },
		Liveness: func(id string) api.Liveness {
			r.mu.Lock()
			defer r.mu.Unlock()
			if l, ok := r.live[id]; ok {
				return l
			}
			return api.Liveness_LIVENESS_READY
		},
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- o.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run = %v", err)
		}
	})
	return r
}

func (r *rig) alive(id string, l api.Liveness) {
	r.mu.Lock()
	r.live[id] = l
	r.mu.Unlock()
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

func (r *rig) propose(ops ...*api.Operation) {
	r.t.Helper()
	storetest.Propose(r.t, r.store.Store, ops...)
}

func (r *rig) node(name string, change ...func(*api.Node)) string {
	r.t.Helper()
	n := storetest.Node(name, r.token)
	for _, f := range change {
		f(n)
	}
	r.propose(storetest.Join(n)...)
	return n.Id
}

func (r *rig) service(name string, replicas uint64, change ...func(*api.Service)) string {
	r.t.Helper()
	s := storetest.Service(name, "default")
	s.Spec.Replicas = replicas
	for _, f := range change {
		f(s)
	}
	r.propose(store.Put(s, 0))
	return s.Id
}

func (r *rig) changeNode(id string, f func(*api.Node)) {
	r.t.Helper()
	n := api.Clone(r.store.View().Node(id))
	f(n)
	r.propose(store.Put(n, n.Meta.Version))
}

func (r *rig) scale(id string, replicas uint64) {
	r.t.Helper()
	s := api.Clone(r.store.View().Service(id))
	s.Spec.Replicas = replicas
	r.propose(store.Put(s, s.Meta.Version))
}

// quiet waits until the orchestrator has done all work that needs no longer timer.
func (r *rig) quiet() {
	time.Sleep(200 * time.Millisecond)
	synctest.Wait()
}

// count calls quiet, and then counts the service's tasks by "state@host". A "!" marks tasks that
// were told to stop, and a "?" marks absent tasks.
func (r *rig) count(service string) map[string]int {
	r.quiet()
	out := map[string]int{}
	v := r.store.View()
	for _, t := range v.TasksByService(service) {
		s := t.Status.State.Word()
		if t.DesiredState == api.TaskState_TASK_SHUTDOWN && !t.Status.State.Ended() {
			s += "!"
		} else if t.Absent() {
			s += "?"
		}
		if n := v.Node(t.NodeId); n != nil {
			s += "@" + n.Hostname
		}
		out[s]++
	}
	return out
}

func (r *rig) want(service, counts string) {
	r.t.Helper()
	if got := fmt.Sprint(r.count(service)); got != "map["+counts+"]" {
		r.t.Fatalf("tasks: %s\nwant:  map[%s]", got, counts)
	}
}

func (r *rig) report(service string, from, to api.TaskState) {
	r.t.Helper()
	for _, t := range r.store.View().TasksByService(service) {
		if t.Status.State == from && t.NodeId != "" {
			r.propose(storetest.Report(t, to))
		}
	}
}

const (
	assigned, running, failed, stopped = api.TaskState_TASK_ASSIGNED, api.TaskState_TASK_RUNNING, api.TaskState_TASK_FAILED, api.TaskState_TASK_SHUTDOWN
)

func TestRunFollowsServicesAndNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		web := r.service("web", 4)
		r.want(web, "pending:4")
		na, nb := storetest.Node("a", r.token), storetest.Node("b", r.token)
		r.propose(append(storetest.Join(na), storetest.Join(nb)...)...)
		a, b := na.Id, nb.Id
		r.want(web, "assigned@a:2 assigned@b:2")
		if u := r.store.View().TasksByService(web)[0]; u.ServiceName != "web" || u.SpecVersion != 1 || u.Spec.Image != "host" {
			t.Errorf("task = %v", u)
		}
		r.report(web, assigned, running)
		r.scale(web, 6)
		r.want(web, "assigned@a:1 assigned@b:1 running@a:2 running@b:2")
		r.scale(web, 2)
		r.want(web, "assigned!@a:1 assigned!@b:1 running!@a:1 running!@b:1 running@a:1 running@b:1")
		for _, x := range r.store.View().TasksByService(web) {
			if x.DesiredState == stopped {
				r.propose(storetest.Report(x, stopped))
			}
		}
		r.want(web, "running@a:1 running@b:1")

		r.alive(a, api.Liveness_LIVENESS_UNKNOWN) // as after a change of leader
		r.want(web, "running@a:1 running@b:1")
		r.alive(a, api.Liveness_LIVENESS_DOWN)
		r.want(web, "assigned@b:1 running?@a:1 running@b:1")
		r.report(web, assigned, running)
		r.want(web, "orphaned@a:1 running@b:2")
		r.alive(a, api.Liveness_LIVENESS_READY)
		r.changeNode(b, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
		r.want(web, "assigned@a:2 orphaned@a:1 running!@b:2")
		r.report(web, running, stopped)
		r.report(web, assigned, running)
		r.changeNode(b, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_ACTIVE })
		r.want(web, "orphaned@a:1 running@a:2 shutdown@b:2") // tasks do not move back automatically
		r.changeNode(a, func(n *api.Node) { n.NextZone = "pci" })
		r.want(web, "assigned@b:2 orphaned@a:1 running!@a:2 shutdown@b:2")

		quiet := r.store.proposals()
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if got := r.store.proposals(); got != quiet {
			t.Errorf("%d proposals while nothing happened", got-quiet)
		}
		r.propose(store.Delete(r.store.View().Service(web)))
		r.want(web, "assigned!@b:2 running!@a:2")
	})
}

func TestRunMovesTasksOfEvictedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		a := r.node("a")
		web := r.service("web", 2)
		r.want(web, "assigned@a:2")
		r.report(web, assigned, running)
		r.node("b")
		n := r.store.View().Node(a)
		r.propose(store.Put(&api.Tombstone{Id: a, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, KeyHashes: [][]byte{n.KeyHash}, RemovedNs: time.Now().UnixNano()}, 0),
			store.Delete(n))
		r.want(web, "assigned@b:2 orphaned:2")
	})
}

// A crash-looping service is restarted after exactly 1, 2, 4 … seconds, triggered only by timers.
func TestRunBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.node("a")
		web := r.service("web", 1)
		r.want(web, "assigned@a:1")
		for i, delay := range []time.Duration{1, 2, 4, 8, 16, 32, 64, 120, 120} {
			delay *= time.Second
			r.report(web, assigned, running)
			r.report(web, running, failed)
			start := time.Now()
			time.Sleep(delay - time.Millisecond)
			synctest.Wait()
			for _, x := range r.store.View().TasksByService(web) {
				if x.Status.State == assigned {
					t.Fatalf("restart %d: placed before %v", i+1, delay)
				}
			}
			quiet := r.store.proposals()
			// Allow for the store's clock advancing between the failure and its command.
			time.Sleep(2 * time.Millisecond)
			synctest.Wait()
			placed := 0
			for _, x := range r.store.View().TasksByService(web) {
				if x.Status.State == assigned {
					placed++
				}
			}
			if placed != 1 || r.store.proposals() != quiet+1 {
				t.Fatalf("restart %d: after %v %d tasks placed, %d proposals", i+1, time.Since(start), placed, r.store.proposals()-quiet)
			}
		}
	})
}

// A node on which a service keeps failing, while the same spec runs elsewhere, gets no more tasks
// of that service. After an update, the node gets tasks again.
func TestRunAvoidsNodesWhereAServiceFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		a := r.node("a")
		r.node("b")
		web := r.service("web", 4)
		r.want(web, "assigned@a:2 assigned@b:2")
		on := func(id string, to api.TaskState) {
			for _, x := range r.store.View().TasksByService(web) {
				if x.Status.State == assigned && (x.NodeId == id) == (to == failed) {
					r.propose(storetest.Report(x, to))
				}
			}
		}
		on(a, running)
		time.Sleep(warden.UpdateMonitor)
		for range 3 {
			on(a, failed)
			time.Sleep(time.Minute)
		}
		r.want(web, "assigned@b:2 failed@a:6 running@b:2")
		r.report(web, assigned, running)
		r.changeService(web, func(s *api.Service) { s.Spec.Task.Force, s.Spec.Update = 1, &api.UpdatePolicy{} })
		r.quiet()
		for _, x := range r.store.View().TasksByService(web) {
			if x.DesiredState == stopped && !x.Status.State.Ended() {
				r.propose(storetest.Report(x, stopped))
			}
		}
		if got := r.count(web); got["assigned@a"] != 2 || got["assigned@b"] != 2 {
			t.Errorf("another version: %v", got)
		}
	})
}

// If a service has failed on all nodes, a new node without failures does not get all of its tasks.
func TestRunSpreadsWhatFailedEverywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.node("a")
		r.node("b")
		web := r.service("web", 6)
		r.want(web, "assigned@a:3 assigned@b:3")
		for range 3 {
			r.report(web, assigned, running)
			r.report(web, running, failed)
			time.Sleep(10 * time.Second)
		}
		r.report(web, assigned, failed)
		r.quiet()
		r.node("c")
		time.Sleep(time.Minute)
		if got := r.count(web); got["assigned@a"] != 2 || got["assigned@b"] != 2 || got["assigned@c"] != 2 {
			t.Errorf("tasks: %v", got)
		}
	})
}

// A task is placed only on nodes that can run its image and enforce its limits. The orchestrator
// notices when a node regains an ability.
func TestRunLooksAtWhatNodesCanRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		executor := func(name string, abilities ...*api.Ability) func(*api.Node) {
			return func(n *api.Node) {
				n.Description = &api.NodeDescription{Executor: name, Abilities: abilities, ApplyVersion: warden.ApplyVersion}
			}
		}
		image := func(s *api.Service) { s.Spec.Task.Image = "nginx" }
		limited := func(s *api.Service) { s.Spec.Task.Resources = &api.Resources{LimitMemoryBytes: 64 << 20} }
		r.node("host", executor("process", &api.Ability{Kind: warden.KindHost, Executor: "process", LimitsMemory: true}))
		r.node("docker", executor("docker", &api.Ability{Kind: warden.KindImage, Executor: "docker", LimitsMemory: true}))
		engine := &api.Ability{Kind: warden.KindImage, Executor: "docker", Trouble: "the Docker Engine is not reachable"}
		auto := r.node("auto", executor("process", &api.Ability{Kind: warden.KindHost, Executor: "process"}, engine))
		r.want(r.service("programs", 4), "assigned@auto:2 assigned@host:2")
		r.want(r.service("limited", 2, limited), "assigned@host:2")
		r.want(r.service("images", 2, image), "assigned@docker:2")
		r.changeNode(auto, executor("docker", &api.Ability{Kind: warden.KindHost, Executor: "process"}, &api.Ability{Kind: warden.KindImage, Executor: "docker", LimitsMemory: true}))
		r.want(r.service("later", 4, image, limited), "assigned@auto:2 assigned@docker:2")

		zone := api.Clone(r.store.View().Zone("default"))
		zone.TaskPolicy = &api.TaskPolicy{CapabilityAdd: []string{"NET_ADMIN"}}
		r.propose(store.Put(zone, zone.Meta.Version))
		newest := func(can *api.Ability) func(*api.Node) {
			return func(n *api.Node) {
				n.Description = &api.NodeDescription{Executor: can.Executor, Abilities: []*api.Ability{can}, ApplyVersion: warden.ApplyVersion}
			}
		}
		r.node("engineless", newest(&api.Ability{Kind: warden.KindImage, Executor: "process"}))
		r.node("engine", newest(&api.Ability{Kind: warden.KindImage, Executor: "docker", GrantsAny: true}))
		capability := func(name string) func(*api.Service) {
			return func(s *api.Service) { s.Spec.Task.Container = &api.Container{CapabilityAdd: []string{name}} }
		}
		r.want(r.service("router", 2, image, capability("NET_ADMIN")), "assigned@engine:2")
		r.want(r.service("owner", 2, image, capability("CHOWN")), "assigned@engine:1 assigned@engineless:1")
	})
}

// A node is paused between the decision and its commit. The store refuses the placements on that
// node, the other placements proceed, and the refused tasks find other nodes at once.
func TestRunRetriesStalePlacements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		a := r.node("a")
		for i := range 7 {
			r.node(fmt.Sprint("b", i))
		}
		var once sync.Once
		r.store.hook(func(cmd *api.Command) {
			for _, op := range cmd.Operations {
				if op.GetPut().GetObject().GetTask().GetNodeId() == a {
					once.Do(func() { r.changeNode(a, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_PAUSE }) })
				}
			}
		})
		web := r.service("web", 16)
		got := r.count(web)
		if got["assigned@a"] != 0 || len(got) != 7 || r.store.View().Node(a).Availability != api.Availability_AVAILABILITY_PAUSE {
			t.Fatalf("tasks: %v", got)
		}
		if r.store.refused[warden.CodeNoFit] == 0 {
			t.Fatalf("nothing was refused: %v", r.store.refused)
		}
	})
}

// If a task changes between the decision and its commit, the orchestrator decides again.
func TestRunRetriesConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		a := r.node("a")
		web := r.service("web", 8)
		r.want(web, "assigned@a:8")
		var once sync.Once
		r.store.hook(func(cmd *api.Command) {
			if id := cmd.Operations[0].GetPut().GetObject().GetTask().GetId(); r.store.View().Task(id) != nil {
				once.Do(func() { r.propose(storetest.Report(r.store.View().Task(id), running)) })
			}
		})
		r.alive(a, api.Liveness_LIVENESS_DOWN)
		r.want(web, "assigned?@a:7 pending:8 running?@a:1")
		if r.store.refused[warden.CodeConflict] == 0 {
			t.Fatalf("nothing was refused: %v", r.store.refused)
		}
	})
}

// If the store keeps refusing a placement that the scheduler keeps proposing, the task's status
// says so and the retries back off.
func TestRunSaysThatPlacementsAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.node("a")
		r.store.hook(func(cmd *api.Command) {
			for _, op := range cmd.Operations {
				if x := op.GetPut().GetObject().GetTask(); x.GetNodeId() != "" {
					x.NodeId = strings.Repeat("z", warden.IDLength)
				}
			}
		})
		web := r.service("web", 1)
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := r.store.View().TasksByService(web)[0].Status; !strings.HasPrefix(got.Message, "placement refused: ") || got.ReasonClass != scheduler.ClassRefused {
			t.Errorf("status = %v", got)
		}
		if n := r.store.proposals(); n > 30 {
			t.Errorf("%d proposals in a minute", n)
		}
		r.store.hook(nil)
		time.Sleep(10 * time.Second)
		r.want(web, "assigned@a:1")
		calm := r.store.proposals() // the backoff must start afresh for the next refusals
		var tries int
		r.store.hook(func(cmd *api.Command) {
			if x := cmd.Operations[0].GetPut().GetObject().GetTask(); x.GetNodeId() != "" && tries < 3 {
				tries++
				x.NodeId = strings.Repeat("z", warden.IDLength)
			}
		})
		r.scale(web, 2)
		r.want(web, "assigned@a:2")
		if got := r.store.proposals() - calm; tries != 3 || got < 4 {
			t.Errorf("%d tries, %d proposals", tries, got)
		}
	})
}

// Reports can make steps stale while an earlier command is in flight. The orchestrator leaves such
// steps out of the next command, at the latest after one refusal, and decides them again.
func TestRunLeavesOutOvertakenSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		a := r.node("a")
		web := r.service("web", 600)
		r.want(web, "assigned@a:600")
		var once sync.Once
		var reports []*api.Operation
		r.store.hook(func(cmd *api.Command) {
			once.Do(func() {
				in := map[string]bool{}
				for _, op := range cmd.Operations {
					in[op.GetPut().GetObject().GetTask().GetId()] = true
				}
				for _, x := range r.store.View().TasksByService(web) {
					if !in[x.Id] {
						reports = append(reports, storetest.Report(x, running))
					}
				}
				r.propose(reports...)
			})
		})
		r.changeNode(a, drained)
		r.quiet()
		r.want(web, fmt.Sprintf("assigned!@a:%d pending:600 running!@a:%d", 600-len(reports), len(reports)))
		if n := len(r.store.refused); n > 1 || r.store.refused[warden.CodeConflict] > 3 {
			t.Errorf("refused: %v", r.store.refused)
		}
	})
}

// 1,500 tasks need several commands.
func TestRunSplitsLargeChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for i := range 2 {
			r.node(fmt.Sprint("n", i))
		}
		most := 0
		r.store.hook(func(cmd *api.Command) { most = max(most, len(cmd.Operations)) })
		web := r.service("web", 1500, func(s *api.Service) { s.Spec.Task.Env = []string{"A=" + strings.Repeat("x", 2000)} })
		r.want(web, "assigned@n0:750 assigned@n1:750")
		if most > warden.CommandOpsMax/2 || most < 400 || len(r.store.refused) != 0 {
			t.Errorf("commands of up to %d operations, refused: %v", most, r.store.refused)
		}
	})
}

func TestRunEndsWithTheStore(t *testing.T) {
	s := storetest.New(t)
	o := orchestrator.New(orchestrator.Config{Store: s, Liveness: func(string) api.Liveness { return 0 }, LivenessChanged: func() <-chan struct{} { return nil }})
	done := make(chan error, 1)
	go func() { done <- o.Run(t.Context()) }()
	s.Close(t.Context())
	if err := <-done; warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("Run = %v, want CodeUnavailable", err)
	}
}
