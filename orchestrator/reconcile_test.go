package orchestrator_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/orchestrator"
	"warden/scheduler"
	"warden/store"
	"warden/store/storetest"
)

type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

// bed is a cluster state that applies commands with the store's real rules, and has its own clock.
type bed struct {
	t      fataler
	s      *store.State
	index  uint64
	now    time.Time
	live   map[string]api.Liveness // by node ID; a node without an entry is ready
	absent map[string]api.Absence  // by node ID
	// renewed holds, by node ID, the last renewal of leases. A node without an entry has just got
	// one.
	renewed map[string]time.Time
	left    string // the ID of a node that has left the cluster
	token   *api.Token
	pci     *api.Token
	keys    []store.Key // the records that commands have changed
}

func newBed(t fataler) *bed { return newBedOf(t, warden.ApplyVersion) }

// newBedOf returns a bed whose cluster has the given apply version.
func newBedOf(t fataler, version uint32) *bed {
	b := &bed{t: t, s: store.NewState(), now: time.Now(), live: map[string]api.Liveness{}, absent: map[string]api.Absence{},
		renewed: map[string]time.Time{},
		token:   storetest.Token(api.Role_ROLE_WORKER), pci: storetest.Token(api.Role_ROLE_WORKER)}
	b.pci.Zone = "pci"
	b.token.ExpiresNs, b.pci.ExpiresNs = b.now.Add(20*24*time.Hour).UnixNano(), b.now.Add(20*24*time.Hour).UnixNano()
	genesis := storetest.Genesis(warden.NewID(), warden.NewID())
	genesis[0].GetPut().GetObject().GetCluster().ApplyVersion = version
	b.apply(genesis...)
	b.apply(store.Put(storetest.Zone("pci"), 0), store.Put(b.token, 0), store.Put(b.pci, 0))
	return b
}

// apply applies the operations as one command, and fails the test if the command is refused.
func (b *bed) apply(ops ...*api.Operation) {
	b.t.Helper()
	if r := b.try(ops...); r.GetCode() != "" {
		b.t.Fatalf("apply: %s [%s]", r.GetText(), r.GetCode())
	}
}

// try applies the operations as one command, which may be refused.
func (b *bed) try(ops ...*api.Operation) *api.Result {
	b.t.Helper()
	return b.tryCommand(storetest.Command(ops...))
}

func (b *bed) tryCommand(c *api.Command) *api.Result {
	b.t.Helper()
	c.TimeNs = b.now.UnixNano()
	data, err := proto.Marshal(c)
	if err != nil {
		b.t.Fatalf("%v", err)
	}
	b.index++
	r, keys := b.s.Apply(b.index, data)
	b.keys = append(b.keys, keys...)
	return r
}

func (b *bed) node(name string, token *api.Token, change ...func(*api.Node)) *api.Node {
	b.t.Helper()
	n := storetest.Node(name, token)
	for _, f := range change {
		f(n)
	}
	b.apply(storetest.Join(n)...)
	return n
}

func (b *bed) service(name string, replicas uint64, change ...func(*api.Service)) string {
	b.t.Helper()
	s := storetest.Service(name, "default")
	s.Spec.Replicas = replicas
	for _, f := range change {
		f(s)
	}
	b.apply(store.Put(s, 0))
	return s.Id
}

// changeNode applies f to a copy of the node and stores the copy. changeService does the same for a
// service.
func (b *bed) changeNode(id string, f func(*api.Node)) {
	b.t.Helper()
	n := api.Clone(b.s.View().Node(id))
	f(n)
	b.apply(store.Put(n, n.Meta.Version))
}

func (b *bed) changeService(id string, f func(*api.Service)) {
	b.t.Helper()
	s := api.Clone(b.s.View().Service(id))
	f(s)
	b.apply(store.Put(s, s.Meta.Version))
}

// evict removes the node for good.
func (b *bed) evict(id string) {
	b.t.Helper()
	n := b.s.View().Node(id)
	b.apply(store.Put(&api.Tombstone{Id: id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, KeyHashes: [][]byte{n.KeyHash}, RemovedNs: b.now.UnixNano()}, 0), store.Delete(n))
}

func (b *bed) input() orchestrator.Input {
	in := orchestrator.Read(b.s.View(), func(id string) api.Liveness {
		if l, ok := b.live[id]; ok {
			return l
		}
		return api.Liveness_LIVENESS_READY
	}, b.now)
	in.Absence = func(id string) api.Absence { return b.absent[id] }
	in.Leases = func(id string) (time.Duration, bool) { return b.now.Sub(cmp.Or(b.renewed[id], b.now)), id == b.left }
	return in
}

// reconcile calls Reconcile and applies each step as a separate command, until no steps are left.
// It returns the number of rounds.
func (b *bed) reconcile() int {
	b.t.Helper()
	for round := 0; ; round++ {
		steps, _ := orchestrator.Reconcile(b.input())
		if len(steps) == 0 {
			return round
		}
		if round == 3 {
			b.t.Fatalf("after %d rounds there is still to do: %v", round, steps)
		}
		for _, s := range steps {
			b.apply(s...)
		}
	}
}

// schedule applies the steps of Schedule, and returns when the next backoff ends.
func (b *bed) schedule() int64 {
	b.t.Helper()
	steps, next := orchestrator.Schedule(b.input())
	for _, s := range steps {
		b.apply(s...)
	}
	return next
}

func (b *bed) settle() {
	b.t.Helper()
	b.reconcile()
	b.schedule()
}

// report applies a node's report that the task has reached the state.
func (b *bed) report(t *api.Task, state api.TaskState) {
	b.t.Helper()
	b.apply(storetest.Report(t, state))
}

// wanted returns the service's tasks that should run and are neither ended nor absent, ordered by
// slot.
func (b *bed) wanted(service string) []*api.Task {
	var out []*api.Task
	for _, t := range b.s.View().TasksByService(service) {
		if t.DesiredState == api.TaskState_TASK_RUNNING && !t.Status.State.Ended() && !t.Absent() {
			out = append(out, t)
		}
	}
	slices.SortFunc(out, func(a, b *api.Task) int { return int(a.Slot) - int(b.Slot) })
	return out
}

// runAll reports all placed tasks of the service as running.
func (b *bed) runAll(service string) {
	b.t.Helper()
	for _, t := range b.wanted(service) {
		if t.NodeId != "" && t.Status.State < api.TaskState_TASK_RUNNING {
			b.report(t, api.TaskState_TASK_RUNNING)
		}
	}
}

// picture formats the tasks of a service by slot, newest first, as in "1:running@a 1:failed@b". A
// "!" marks a task that was told to stop, and a "?" marks an absent task.
func (b *bed) picture(service string) string {
	tasks := b.s.View().TasksByService(service)
	slices.SortFunc(tasks, func(a, b *api.Task) int {
		if a.Slot != b.Slot {
			return int(a.Slot) - int(b.Slot)
		}
		return int(b.Meta.CreatedNs - a.Meta.CreatedNs)
	})
	var out []string
	for _, t := range tasks {
		s := fmt.Sprintf("%d:%s", t.Slot, t.Status.State.Word())
		if t.DesiredState == api.TaskState_TASK_SHUTDOWN && !t.Status.State.Ended() {
			s += "!"
		} else if t.Absent() {
			s += "?"
		}
		if n := b.s.View().Node(t.NodeId); n != nil {
			s += "@" + n.Hostname
		} else if t.NodeId != "" {
			s += "@gone"
		}
		out = append(out, s)
	}
	return strings.Join(out, " ")
}

func (b *bed) want(service, picture string) {
	b.t.Helper()
	if got := b.picture(service); got != picture {
		b.t.Fatalf("tasks: %s\nwant:  %s", got, picture)
	}
}

// Scaling up fills free slots on the emptiest active node, and scaling down stops the surplus
// tasks. Removing the service stops all tasks, and deletes them once they have ended.
func TestScale(t *testing.T) {
	b := newBed(t)
	a := b.node("a", b.token)
	web := b.service("web", 2)
	b.settle()
	b.want(web, "1:assigned@a 2:assigned@a")
	b.node("b", b.token)
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 3 })
	b.settle()
	b.want(web, "1:assigned@a 2:assigned@a 3:assigned@b")
	b.runAll(web)

	// Scaling down takes a task from the node with the most tasks.
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 2 })
	b.settle()
	b.want(web, "1:running@a 2:running!@a 3:running@b")
	// Scaling up reuses the free slot.
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 3 })
	b.now = b.now.Add(time.Second)
	b.settle()
	b.want(web, "1:running@a 2:assigned@b 2:running!@a 3:running@b")
	// A task that is not running yet is stopped first.
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 2 })
	b.settle()
	b.want(web, "1:running@a 2:assigned!@b 2:running!@a 3:running@b")
	for _, x := range b.s.View().TasksByService(web) {
		if x.DesiredState == api.TaskState_TASK_SHUTDOWN {
			b.report(x, api.TaskState_TASK_SHUTDOWN)
		}
	}
	b.settle()
	b.want(web, "1:running@a 3:running@b") // a removed slot keeps no history

	b.changeNode(a.Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_PAUSE })
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 5 })
	b.settle()
	b.want(web, "1:running@a 2:assigned@b 3:running@b 4:assigned@b 5:assigned@b")
	b.apply(store.Delete(b.s.View().Service(web)))
	b.settle()
	b.want(web, "1:running!@a 2:assigned!@b 3:running!@b 4:assigned!@b 5:assigned!@b")
	for _, x := range b.s.View().TasksByService(web) {
		b.report(x, api.TaskState_TASK_SHUTDOWN)
	}
	b.settle()
	b.want(web, "")
}

func TestScaleDownPrefersWaitingAndEnded(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token, func(n *api.Node) { n.Description.NanoCpus = 2e9 })
	web := b.service("web", 4, func(s *api.Service) {
		s.Spec.Task.Resources.ReserveNanoCpus = 1e9
		s.Spec.Task.Restart = api.RestartCondition_RESTART_NONE
	})
	b.settle()
	b.runAll(web)
	b.report(b.wanted(web)[0], api.TaskState_TASK_COMPLETE)
	b.settle()
	b.want(web, "1:complete@a 2:running@a 3:assigned@a 4:pending")
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 3 })
	b.settle()
	b.want(web, "2:running@a 3:assigned@a 4:pending")
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 1 })
	b.settle()
	b.want(web, "2:running@a 3:assigned!@a") // a task that was never placed is simply deleted
}

// A task is replaced without delay if its node is down, removed or drained, or ceases to fit. It
// stays if the node is only paused, of unknown liveness or harmlessly relabelled.
func TestTasksLeaveNodes(t *testing.T) {
	secret := storetest.Secret("card")
	for _, test := range []struct {
		name    string
		do      func(b *bed, node *api.Node)
		want    string
		message string
	}{
		{"down", func(b *bed, n *api.Node) { b.live[n.Id] = api.Liveness_LIVENESS_DOWN }, "1:assigned@b 1:running?@a", ""},
		{"unknown", func(b *bed, n *api.Node) { b.live[n.Id] = api.Liveness_LIVENESS_UNKNOWN }, "1:running@a", ""},
		{"evicted", func(b *bed, n *api.Node) { b.evict(n.Id) }, "1:assigned@b 1:orphaned@gone", "its node was removed"},
		{"drained", func(b *bed, n *api.Node) {
			b.changeNode(n.Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
		}, "1:assigned@b 1:running!@a", "its node is drained"},
		{"paused", func(b *bed, n *api.Node) {
			b.changeNode(n.Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_PAUSE })
		}, "1:running@a", ""},
		{"other zone", func(b *bed, n *api.Node) { b.changeNode(n.Id, func(n *api.Node) { n.NextZone = "pci" }) },
			"1:assigned@b 1:running!@a", "its node moves to another zone"},
		{"label gone", func(b *bed, n *api.Node) {
			b.changeNode(n.Id, func(n *api.Node) { n.Labels = map[string]string{"disk": "slow"} })
		},
			"1:assigned@b 1:running!@a", "its node is without node.labels.disk!=slow"},
		{"secret shut out", func(b *bed, n *api.Node) {
			s := api.Clone(b.s.View().Secret(secret.Id))
			s.Zones = []string{"pci"}
			b.apply(store.Put(s, s.Meta.Version))
		}, "1:pending 1:running!@a", `its node is in zone "default", which a secret of the service may not enter`},
		// the first command of an eviction that takes two
		{"tombstone first", func(b *bed, n *api.Node) {
			b.apply(store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, KeyHashes: [][]byte{n.KeyHash}, RemovedNs: b.now.UnixNano()}, 0))
		}, "1:assigned@b 1:orphaned@a", "its node was removed"},
		{"other label", func(b *bed, n *api.Node) {
			b.changeNode(n.Id, func(n *api.Node) { n.Labels = map[string]string{"disk": "fast"} })
		},
			"1:running@a", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := newBed(t)
			n := b.node("a", b.token)
			b.apply(store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
			web := b.service("web", 1, func(s *api.Service) {
				s.Spec.Task.Constraints = []string{"node.labels.disk!=slow"}
				// a move does not count as a restart
				s.Spec.Task.Restart = api.RestartCondition_RESTART_NONE
				s.Spec.Task.Secrets = []*api.SecretReference{storetest.Reference(secret)}
			})
			b.settle()
			b.runAll(web)
			old := b.wanted(web)[0]
			b.node("b", b.token)
			b.now = b.now.Add(time.Second)
			test.do(b, n)
			b.settle()
			b.want(web, test.want)
			if got := b.s.View().Task(old.Id).Status.Message; got != test.message {
				t.Errorf("message = %q, want %q", got, test.message)
			}
			if l := b.wanted(web)[0]; l.StartAfterNs != 0 {
				t.Error("a move waits for nothing")
			}
		})
	}
}

// A stopping task whose node goes down is orphaned, so that it releases its resources.
func TestStoppingTaskOfLostNode(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token)
	web := b.service("web", 2)
	b.settle()
	b.runAll(web)
	b.changeService(web, func(s *api.Service) { s.Spec.Replicas = 1 })
	b.settle()
	b.want(web, "1:running@a 2:running!@a")
	b.live[n.Id] = api.Liveness_LIVENESS_DOWN
	b.now = b.now.Add(time.Second)
	b.settle()
	b.want(web, "1:pending 1:running?@a")
	// When the node returns, it keeps the task that was not stopping.
	b.live[n.Id] = api.Liveness_LIVENESS_READY
	b.settle()
	b.want(web, "1:running@a")

	b.apply(store.Delete(b.s.View().Service(web)))
	b.evict(n.Id)
	b.settle()
	b.want(web, "")
}

// A task that its node stopped at the offline limit is replaced regardless of the restart policy,
// just as if a manager had seen the node go down.
func TestReplacedAfterOfflineLimit(t *testing.T) {
	for name, policy := range map[string]func(*api.Service){
		"no restarts": func(s *api.Service) { s.Spec.Task.Restart = api.RestartCondition_RESTART_NONE },
		"one attempt": func(s *api.Service) { s.Spec.Task.RestartAttemptsMax = 1 },
	} {
		b := newBed(t)
		b.node("a", b.token)
		web := b.service("web", 1, policy)
		b.settle()
		for cut := range 3 {
			b.runAll(web)
			report := storetest.Report(b.wanted(web)[0], api.TaskState_TASK_SHUTDOWN)
			report.GetReportTask().Status.Error = "the node had no contact with a manager"
			b.apply(report)
			b.settle()
			b.now = b.now.Add(warden.UpdateMonitor)
			b.settle()
			if got := b.wanted(web); len(got) != 1 || got[0].NodeId == "" || got[0].Restarts != 0 {
				t.Fatalf("%s: tasks after cut %d = %s, want a new one that counts no restart", name, cut+1, b.picture(web))
			}
		}
	}
}

// An ended task is always replaced under RESTART_ANY, never under RESTART_NONE, and under
// RESTART_ON_FAILURE unless it has completed.
func TestRestartConditions(t *testing.T) {
	const (
		complete, failed, rejected, shutdown = api.TaskState_TASK_COMPLETE, api.TaskState_TASK_FAILED, api.TaskState_TASK_REJECTED, api.TaskState_TASK_SHUTDOWN
		always, onFailure, none              = api.RestartCondition_RESTART_ANY, api.RestartCondition_RESTART_ON_FAILURE, api.RestartCondition_RESTART_NONE
	)
	for _, test := range []struct {
		condition api.RestartCondition
		end       api.TaskState
		replaced  bool
	}{
		{always, complete, true}, {always, failed, true}, {always, rejected, true}, {always, shutdown, true},
		{onFailure, complete, false}, {onFailure, failed, true}, {onFailure, rejected, true}, {onFailure, shutdown, true},
		{none, complete, false}, {none, failed, false}, {none, rejected, false}, {none, shutdown, false},
	} {
		b := newBed(t)
		b.node("a", b.token)
		web := b.service("web", 1, func(s *api.Service) { s.Spec.Task.Restart = test.condition })
		b.settle()
		b.report(b.wanted(web)[0], test.end)
		b.settle()
		if got := len(b.wanted(web)) == 1; got != test.replaced {
			t.Errorf("%v, %v: replaced = %v, want %v", test.condition, test.end, got, test.replaced)
		}
		// A new spec gets a new task at once, regardless of the restart condition.
		b.changeService(web, func(s *api.Service) { s.Spec.Task.Env = []string{"A=B"} })
		b.settle()
		if w := b.wanted(web); len(w) != 1 || w[0].SpecVersion != 2 || w[0].StartAfterNs != 0 || w[0].NodeId == "" {
			t.Errorf("%v, %v: after an update %v", test.condition, test.end, w)
		}
	}
}

func TestBackOffDoublesAndResets(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	web := b.service("web", 1)
	b.settle()
	fail := func() time.Duration {
		b.t.Helper()
		b.report(b.wanted(web)[0], api.TaskState_TASK_FAILED)
		b.reconcile()
		x := b.wanted(web)[0]
		delay := time.Duration(x.StartAfterNs - b.now.UnixNano())
		if next := b.schedule(); next != x.StartAfterNs || b.wanted(web)[0].NodeId != "" {
			t.Fatalf("placed before its time, or no time to look again: %d, want %d", next, x.StartAfterNs)
		}
		if want := fmt.Sprintf("waiting %v before restart %d", delay, x.Restarts); x.Status.Message != want {
			t.Errorf("message = %q, want %q", x.Status.Message, want)
		}
		b.now = time.Unix(0, x.StartAfterNs)
		if next := b.schedule(); next != 0 || b.wanted(web)[0].NodeId == "" {
			t.Fatal("not placed at its time")
		}
		return delay
	}
	for i, want := range []time.Duration{1, 2, 4, 8, 16, 32, 64, 120, 120} {
		if got := fail(); got != want*time.Second {
			t.Fatalf("delay %d = %v, want %v", i+1, got, want*time.Second)
		}
	}
	b.now = b.now.Add(time.Hour)
	if got := fail(); got != warden.RestartDelayMax {
		t.Fatalf("delay after an hour of starting = %v, want the longest", got)
	}
	b.runAll(web)
	b.now = b.now.Add(warden.RestartDelayMax) // not quite long enough to reset the backoff
	if got := fail(); got != warden.RestartDelayMax {
		t.Fatalf("delay = %v, want the longest", got)
	}
	b.runAll(web)
	b.now = b.now.Add(warden.RestartDelayMax + 1)
	if got := fail(); got != warden.RestartDelayMin {
		t.Fatalf("delay after a long run = %v, want the first", got)
	}
	if got := strings.Count(b.picture(web), "failed"); got != warden.TaskHistoryPerSlot {
		t.Errorf("%d ended tasks are kept, want %d", got, warden.TaskHistoryPerSlot)
	}
}

// The restart delay doubles with each failure, and after RestartAttemptsMax restarts the slot gets
// no new task.
func TestRestartAttempts(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	web := b.service("web", 1, func(s *api.Service) {
		s.Spec.Task.RestartAttemptsMax, s.Spec.Task.RestartDelayNs = 3, int64(5*time.Second)
	})
	b.settle()
	for i := range 3 {
		b.report(b.wanted(web)[0], api.TaskState_TASK_FAILED)
		b.reconcile()
		if x := b.wanted(web)[0]; x.Restarts != uint32(i+1) || x.StartAfterNs != b.now.Add(5*time.Second<<i).UnixNano() {
			t.Fatalf("replacement %d: %v", i+1, x)
		}
		b.now = b.now.Add(time.Minute)
		b.schedule()
	}
	b.report(b.wanted(web)[0], api.TaskState_TASK_FAILED)
	b.settle()
	// the slot's last task counts toward the history limit
	b.want(web, "1:failed@a 1:failed@a 1:failed@a")
}

// A task that moves to another node starts without delay, and keeps the slot's count of consecutive
// restarts.
func TestMoveKeepsTheRow(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	web := b.service("web", 1)
	b.settle()
	b.report(b.wanted(web)[0], api.TaskState_TASK_FAILED)
	b.reconcile()
	b.now = b.now.Add(time.Minute)
	b.schedule()
	x := b.wanted(web)[0]
	b.live[x.NodeId] = api.Liveness_LIVENESS_DOWN
	b.settle()
	if w := b.wanted(web); len(w) != 1 || w[0].Id == x.Id || w[0].Restarts != 1 || w[0].StartAfterNs != 0 {
		t.Fatalf("%v", w)
	}
}

// No command admits a task with a constraint that does not parse. If such a task exists anyway, it
// is stopped (invariant I11).
func TestUnreadableConstraintFitsNowhere(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	web := b.service("web", 1)
	b.settle()
	in := b.input()
	in.Tasks[0].Spec.Constraints = []string{"node.labels.a=b"}
	steps, _ := orchestrator.Reconcile(in)
	if len(steps) != 1 || len(steps[0]) != 2 || steps[0][0].GetPut().GetObject().GetTask().GetDesiredState() != api.TaskState_TASK_SHUTDOWN {
		t.Fatalf("%s: %v", b.picture(web), steps)
	}
}

// A waiting task gets a new spec at once. A running task keeps its old spec while another slot is
// down.
func TestUpdateReachesWaitingTasks(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token, func(n *api.Node) { n.Description.NanoCpus = 1e9 })
	web := b.service("web", 2, func(s *api.Service) { s.Spec.Task.Resources.ReserveNanoCpus = 1e9 })
	b.settle()
	b.runAll(web)
	b.want(web, "1:running@a 2:pending")
	b.changeService(web, func(s *api.Service) { s.Spec.Task.Resources.ReserveNanoCpus = 0 })
	b.settle()
	b.want(web, "1:running@a 2:assigned@a")
	if w := b.wanted(web); w[0].SpecVersion != 1 || w[1].SpecVersion != 2 {
		t.Errorf("spec versions %d, %d", w[0].SpecVersion, w[1].SpecVersion)
	}
}

func TestTwoTasksInOneSlot(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	web := b.service("web", 1)
	b.settle()
	second := storetest.Task(b.s.View().Service(web), 1)
	b.apply(store.Put(second, 0))
	b.settle()
	if w := b.wanted(web); len(w) != 1 {
		t.Fatalf("%v", w)
	}
}

// A task that fits no node gets the reason and its class, which are not written again while they
// hold. The message is cleared when the task is placed.
func TestScheduleSaysWhy(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	web := b.service("web", 1, func(s *api.Service) { s.Spec.Task.Resources.ReserveMemoryBytes = 9 << 30 })
	// Package control would have refused this constraint.
	odd := b.service("odd", 1, func(s *api.Service) { s.Spec.Task.Constraints = []string{"node.labels.a=b"} })
	b.settle()
	if got, want := b.wanted(web)[0].Status, "no suitable node (1 node paused or drained; 1 node with 8 GiB of memory free, 9 GiB needed)"; got.Message != want || got.ReasonClass != scheduler.ClassMemory {
		t.Errorf("status = %v, want %q of class %q", got, want, scheduler.ClassMemory)
	}
	if got := b.wanted(odd)[0].Status; !strings.Contains(got.Message, "parsing constraint") || got.ReasonClass != scheduler.ClassOther {
		t.Errorf("status = %v, want class %q", got, scheduler.ClassOther)
	}
	// A leader of the first release sets no reason class.
	first := api.Clone(b.wanted(web)[0])
	first.Status.ReasonClass = ""
	b.apply(store.Put(first, first.Meta.Version))
	b.settle()
	if got := b.wanted(web)[0].Status.ReasonClass; got != scheduler.ClassMemory {
		t.Errorf("class of a task that the first release left waiting = %q, want %q", got, scheduler.ClassMemory)
	}
	if steps, _ := orchestrator.Schedule(b.input()); len(steps) != 0 {
		t.Errorf("the same reason again: %v", steps)
	}
	b.node("b", b.token, func(n *api.Node) { n.Description.MemoryBytes = 10 << 30 })
	b.settle()
	b.want(web, "1:assigned@b")
	if got := b.wanted(web)[0].Status.Message; got != "" {
		t.Errorf("message = %q", got)
	}
}

func TestUnknownNodesGetNothingNew(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token)
	b.live[n.Id] = api.Liveness_LIVENESS_UNKNOWN
	web := b.service("web", 1)
	b.settle()
	b.want(web, "1:pending")
}
