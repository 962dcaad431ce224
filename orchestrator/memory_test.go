package orchestrator_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/orchestrator"
	"warden/store"
	"warden/store/storetest"
)

// For any sequence of events, a loop with a memory takes the same steps in the same order as a loop
// that derives everything from the view in each pass.
func TestMemoryChangesNoDecision(test *testing.T) {
	rapid.Check(test, func(t *rapid.T) { compareTwins(test, t, rapid.Uint64().Draw(t, "seed")) })
}

// With this seed, the brake holds a task during an update, and only the last slot has an older
// version of the secret. The update must go on, although that slot is not in the next batch.
func TestMemorySeesAnOlderSecretInALateSlot(t *testing.T) { compareTwins(t, t, 0x7cad5f2) }

// compareTwins takes both loops through the events of a seed.
func compareTwins(test *testing.T, t fataler, seed uint64) {
	cryptotest.SetGlobalRandom(test, seed)
	w := newTwins(test, newBed(t), seed)
	for range 60 {
		for range 1 + w.IntN(2) {
			w.event()
		}
		w.pass()
		// Mostly let the cluster calm down, so that the next event meets settled slots.
		for range w.IntN(4) {
			w.obey()
			w.now = w.now.Add(6 * time.Second)
			w.pass()
		}
	}
}

// twins is a cluster with two loops, of which the second has no memory. Its events are drawn
// evenly, because rapid favours small values and would seldom reach a busy cluster.
type twins struct {
	*bed
	*rand.Rand
	test    *testing.T
	loops   [2]*orchestrator.Orchestrator
	resync  bool
	secret  *api.Secret
	network *api.Network
	faulty  string // the ID of a node on which no task starts
}

// bedStore lets a loop read the state of a bed.
type bedStore struct {
	*store.Store
	state *store.State
}

func (s bedStore) View() *store.View { return s.state.View() }

func newTwins(test *testing.T, b *bed, seed uint64) *twins {
	w := &twins{bed: b, Rand: rand.New(rand.NewPCG(seed, 0)), test: test, resync: true,
		secret: storetest.Secret("key"), network: storetest.Network("net", "default")}
	b.apply(store.Put(w.secret, 0), store.Put(storetest.SecretVersion(w.secret, 1), 0), store.Put(w.network, 0))
	in := b.input()
	for i := range w.loops {
		w.loops[i] = orchestrator.New(orchestrator.Config{Store: bedStore{state: b.s}, Liveness: in.Liveness, Absence: in.Absence,
			Leases: in.Leases, Now: func() time.Time { return b.now }})
	}
	for range 4 {
		w.join()
	}
	return w
}

// pass compares one pass of both loops, and applies its steps.
func (w *twins) pass() {
	slices.SortFunc(w.keys, store.Key.Compare)
	v, changes, ids := w.s.View(), store.Changes{Resync: w.resync, Keys: slices.Compact(w.keys)}, w.Uint64()
	w.keys, w.resync = nil, false
	cryptotest.SetGlobalRandom(w.test, ids)
	got, gotPlans := w.loops[0].Turn(v, changes, false)
	cryptotest.SetGlobalRandom(w.test, ids)
	want, wantPlans := w.loops[1].Turn(v, changes, true)
	if !slices.EqualFunc(got, want, func(a, b orchestrator.Step) bool {
		return proto.Equal(&api.Command{Operations: a}, &api.Command{Operations: b})
	}) {
		w.t.Fatalf("steps with the memory = %v\nwant %v", got, want)
	}
	if !reflect.DeepEqual(gotPlans, wantPlans) {
		w.t.Fatalf("plans with the memory = %v\nwant %v", gotPlans, wantPlans)
	}
	for _, step := range got {
		w.resync = w.try(step...).GetCode() != "" || w.resync
	}
}

// obey lets the nodes that are not down start and stop most of their tasks.
func (w *twins) obey() {
	for _, t := range w.s.View().Tasks() {
		switch {
		case !t.Holds() || w.live[t.NodeId] == api.Liveness_LIVENESS_DOWN || w.IntN(8) == 0:
		case t.DesiredState == api.TaskState_TASK_SHUTDOWN:
			w.report(t, api.TaskState_TASK_SHUTDOWN)
		case t.Serves() && w.s.View().Service(t.ServiceId).GetSpec().GetMode().Job():
			w.report(t, api.TaskState_TASK_COMPLETE)
		case t.Serves():
		case t.NodeId == w.faulty:
			w.report(t, api.TaskState_TASK_FAILED)
		default:
			op := storetest.Report(t, api.TaskState_TASK_RUNNING)
			op.GetReportTask().Status.Ready = true
			w.apply(op)
		}
	}
}

func oneOf[T any](w *twins, from ...T) (one T) {
	if len(from) > 0 {
		one = from[w.IntN(len(from))]
	}
	return one
}

func (w *twins) join() {
	w.apply(storetest.Connect(w.node(fmt.Sprint("n", w.index), w.token), storetest.Hash()))
}

// event makes one change, unless the store refuses it.
func (w *twins) event() {
	v := w.s.View()
	s, n, t := api.Clone(oneOf(w, v.Services()...)), api.Clone(oneOf(w, workers(v)...)), oneOf(w, v.PresentTasks()...)
	switch what := w.IntN(30); {
	case len(v.Services()) < 3:
		w.create()
	case len(workers(v)) < 4:
		w.join()
	case what < 6:
		s.Spec.Replicas = (s.Spec.Replicas + oneOf[uint64](w, 1, 2, 11)) % 12
		w.try(store.Put(s, s.Meta.Version))
	case what < 10:
		w.vary(s)
		w.try(store.Put(s, s.Meta.Version))
	case what < 12:
		w.try(store.Delete(s))
	case what < 15:
		w.live[n.Id] = oneOf(w, api.Liveness_LIVENESS_READY, api.Liveness(w.IntN(3)))
		w.absent[n.Id] = api.Absence(w.IntN(4))
	case what < 18:
		n.Availability, n.Labels = oneOf[api.Availability](w, 1, 1, 1, 1, 2, 3), map[string]string{"a": oneOf(w, "b", "c", "d")}
		w.try(store.Put(n, n.Meta.Version))
	case what == 18:
		w.evict(n.Id)
	case what == 19:
		w.faulty = oneOf(w, n.Id, "")
	case what == 20:
		secret := api.Clone(v.Secret(w.secret.Id))
		secret.CurrentVersion++
		w.try(store.Put(storetest.SecretVersion(secret, secret.CurrentVersion), 0), store.Put(secret, secret.Meta.Version))
	case what < 23 && v.Volume(n.Id, "data").GetHold() != nil:
		w.try(w.holdStep(api.HoldVolume_RELEASE, n))
	case what == 21:
		w.try(w.holdStep(api.HoldVolume_TAKE, n))
	case what == 23:
		n.Description.ApplyVersion, n.Description.NanoCpus = oneOf[uint32](w, warden.ApplyVersion, 2), oneOf[int64](w, 2e9, 8e9)
		w.try(storetest.Connect(n, storetest.Hash()))
	case what == 25 && t.GetOnlyNode() != "": // as after a proposal with an unknown outcome
		twin := &api.Task{Id: warden.NewID(), ServiceId: t.ServiceId, ServiceName: t.ServiceName, Slot: t.Slot + 20, OnlyNode: t.OnlyNode,
			Spec: t.Spec, SpecVersion: t.SpecVersion, DesiredState: api.TaskState_TASK_RUNNING,
			Status: &api.TaskStatus{State: api.TaskState_TASK_PENDING}}
		w.try(store.Put(twin, 0))
	case what == 24 && t != nil:
		w.try(store.Delete(t))
	case t != nil:
		w.try(storetest.Report(t, oneOf(w, api.TaskState_TASK_FAILED, api.TaskState_TASK_COMPLETE, api.TaskState_TASK_RUNNING)))
	}
}

func (w *twins) create() {
	s := storetest.Service(fmt.Sprint("s", w.index), "default")
	s.Spec.Replicas, s.Spec.Placement = 1+w.Uint64N(10), &api.Placement{}
	s.Spec.Update = w.policy()
	if w.IntN(2) == 0 {
		s.Spec.Mode = api.ServiceMode(w.IntN(len(api.ServiceMode_name)))
	}
	if s.Spec.Mode.Global() {
		s.Spec.Replicas = 0
	} else if s.Spec.Mode.Job() {
		s.Spec.MaxConcurrent = w.Uint64N(3)
	}
	if s.Spec.Mode.Job() {
		s.Spec.Task.Restart = api.RestartCondition_RESTART_ON_FAILURE
	}
	for range w.IntN(4) {
		w.vary(s)
	}
	w.try(store.Put(s, 0))
}

func (w *twins) policy() *api.UpdatePolicy {
	return &api.UpdatePolicy{Parallelism: oneOf[uint32](w, 0, 1, 1, 3), Order: api.UpdateOrder(w.IntN(3)),
		DelayNs: int64(oneOf(w, 0, 0, 20*time.Second)), MaxFailureRatio: oneOf(w, 0, 0, 0.3),
		FailureAction: api.FailureAction(w.IntN(len(api.FailureAction_name)))}
}

// vary changes one setting of the service.
func (w *twins) vary(s *api.Service) {
	task, placement := s.Spec.Task, s.Spec.Placement
	switch w.IntN(16) {
	case 0:
		task.Resources.ReserveNanoCpus = w.Int64N(3) * 5e8
	case 1:
		task.Constraints = oneOf(w, nil, []string{"node.labels.a!=b"})
	case 2:
		task.Restart = oneOf[api.RestartCondition](w, 1, 2, 3)
	case 3:
		task.Secrets = []*api.SecretReference{storetest.Reference(w.secret)}
		if task.Secrets[0].Version = 0; w.IntN(2) == 0 {
			task.Secrets[0].OnChange, task.Secrets[0].Signal = api.OnChange_ON_CHANGE_SIGNAL, "SIGHUP"
		}
	case 4:
		task.Mounts = nil
		mountsData(s)
	case 5:
		storetest.Attach(s, w.network)
	case 6:
		port := storetest.Port(80, 8080+w.Uint32N(2))
		port.Mode = api.PublishMode_PUBLISH_HOST
		storetest.Attach(s, w.network).Spec.Ports = oneOf(w, nil, []*api.PortConfig{port})
	case 7:
		placement.Affinities = oneOf(w, nil, []string{"service.labels.tier==a"})
	case 8:
		placement.AntiAffinities = oneOf(w, nil, []string{"service.labels.tier==b"})
	case 9:
		placement.Strategy, placement.Spreads = api.PlacementStrategy(w.IntN(4)), oneOf(w, nil, []string{"node.labels.a"})
	case 10:
		placement.ReplicasMaxPerNode = 2
	case 11:
		s.Spec.Update = w.policy()
	case 12, 13:
		task.Command = []string{oneOf(w, "a", "b", "c")}
	default:
		s.Spec.Labels = map[string]string{"tier": oneOf(w, "a", "b")}
	}
}

// The allocations of a pass show whether it has visited all nodes or all tasks.
func TestSmallChangeAllocatesLittle(t *testing.T) {
	grow := func(w *twins, id string) { w.changeService(id, func(s *api.Service) { s.Spec.Replicas++ }) }
	crash := func(w *twins, id string) {
		tasks := w.s.View().PresentByService(id)
		w.report(tasks[len(tasks)-1], api.TaskState_TASK_FAILED)
	}
	for name, c := range map[string]struct {
		shape  func(*twins, *api.Service)
		change func(w *twins, serviceID string)
	}{
		"one more replica": {func(*twins, *api.Service) {}, grow},
		"one more run of a job": {func(_ *twins, s *api.Service) {
			s.Spec.Mode, s.Spec.Task.Restart = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, api.RestartCondition_RESTART_ON_FAILURE
		}, grow},
		"a crash in a global service": {func(_ *twins, s *api.Service) { s.Spec.Mode, s.Spec.Replicas = api.ServiceMode_SERVICE_MODE_GLOBAL, 0 }, crash},
		"a crash with a host port": {func(w *twins, s *api.Service) {
			storetest.Attach(s, w.network).Spec.Ports = []*api.PortConfig{storetest.Port(80, 8080)}
			s.Spec.Ports[0].Mode = api.PublishMode_PUBLISH_HOST
		}, crash},
		"a step of an update": {func(_ *twins, s *api.Service) {
			s.Spec.Update = &api.UpdatePolicy{Parallelism: 1, DelayNs: int64(time.Hour)}
		},
			func(w *twins, id string) {
				if w.now = w.now.Add(time.Hour); !w.s.View().Service(id).GetUpdateStatus().GetState().Ongoing() {
					w.changeService(id, func(s *api.Service) { s.Spec.Task.Command = []string{"new"} })
				}
			}},
	} {
		allocated := func(nodes int) uint64 {
			w, s := newTwins(t, newBed(t), 1), storetest.Service("web", "default")
			for range nodes {
				w.join()
			}
			s.Spec.Replicas = uint64(nodes)
			c.shape(w, s)
			w.apply(store.Put(s, 0))
			for range 3 {
				for range 12 {
					w.pass()
					w.obey()
					w.now = w.now.Add(time.Minute)
				}
				c.change(w, s.Id)
			}
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			steps, _ := w.loops[0].Turn(w.s.View(), store.Changes{Keys: w.keys}, false)
			if runtime.ReadMemStats(&after); len(steps) != 1 {
				t.Fatalf("%s takes the steps %v, want one", name, steps)
			}
			return after.TotalAlloc - before.TotalAlloc
		}
		if small, large := allocated(20), allocated(600); large > 2*small {
			t.Errorf("%s takes %d bytes with 600 nodes, want about %d as with 20", name, large, small)
		}
	}
}
