package orchestrator_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/keys/firstfiles"
	"warden/store"
	"warden/store/storetest"
)

// lifetime is that of the SVIDs in these tests. A restart is due after 8 minutes, and late after
// 10 minutes.
const lifetime = 12 * time.Minute

// members is a service whose program reads its identity only once. Two loops decide each pass, and
// one of them knows only the records, like a new leader.
type members struct {
	*twins
	id       string
	broken   bool // new tasks fail
	started  int  // tasks that have run since the first ones
	mostDown int  // the most slots that had no working task at once
	twice    bool // a slot has had two tasks on nodes at once
}

func newMembers(t *testing.T, replicas uint64, change func(*api.ServiceSpec)) *members {
	m := &members{twins: newTwins(t, newBed(t), 1)}
	m.changeCluster(func(c *api.Cluster) { storetest.WithWorkloadCA(t, c).IdentityTtlNs = int64(lifetime) })
	m.id = m.service("db", replicas, func(s *api.Service) {
		s.Spec.Task.Identity = &api.TaskIdentity{OnChange: api.OnChange_ON_CHANGE_RESTART}
		s.Spec.Update = &api.UpdatePolicy{Parallelism: 1}
		if change != nil {
			change(s.Spec)
		}
	})
	m.run(20 * time.Second)
	m.started, m.mostDown = 0, 0
	return m
}

func (m *members) changeCluster(f func(*api.Cluster)) {
	c := api.Clone(m.s.View().Cluster())
	f(c)
	m.apply(store.Put(c, c.Meta.Version))
}

func (m *members) rotate(compromised bool) {
	m.changeCluster(func(c *api.Cluster) {
		if err := identity.Rotate(c, &api.IdentityRotation{Compromised: compromised}, m.index, m.now); err != nil {
			m.t.Fatalf("%v", err)
		}
	})
}

func (m *members) step() {
	m.changeCluster(func(c *api.Cluster) { identity.Step(c.WorkloadCa, m.now) })
}

func (m *members) compromise() {
	m.rotate(true)
	m.step()
	m.step()
}

// run plays the nodes, each of which takes a second to start or stop a task.
func (m *members) run(d time.Duration) {
	for range d / time.Second {
		m.pass()
		serving, holding := map[uint64]bool{}, map[uint64]bool{}
		for _, t := range m.s.View().PresentByService(m.id) {
			if t.Serves() && t.DesiredState == api.TaskState_TASK_RUNNING {
				serving[t.Slot] = true
			}
			m.twice = m.twice || (t.Holds() && holding[t.Slot])
			holding[t.Slot] = holding[t.Slot] || t.Holds()
			m.obeyFor(t)
		}
		m.mostDown = max(m.mostDown, int(m.s.View().Service(m.id).Wanted())-len(serving))
		m.now = m.now.Add(time.Second)
	}
}

func (m *members) obeyFor(t *api.Task) {
	switch {
	case !t.Holds() || m.live[t.NodeId] == api.Liveness_LIVENESS_DOWN:
	case t.DesiredState == api.TaskState_TASK_SHUTDOWN:
		m.report(t, api.TaskState_TASK_SHUTDOWN)
	case t.Status.State == api.TaskState_TASK_RUNNING:
	case m.broken:
		m.report(t, api.TaskState_TASK_FAILED)
	default:
		m.report(t, api.TaskState_TASK_RUNNING)
		m.started++
	}
}

func (m *members) expect(when string, started, mostDown int) {
	m.t.Helper()
	if m.started != started || m.mostDown != mostDown {
		m.t.Fatalf("%s: %d tasks have started, with %d slots down at once, want %d and %d: %s",
			when, m.started, m.mostDown, started, mostDown, m.picture(m.id))
	}
	m.started, m.mostDown = 0, 0
}

func (m *members) nodes() (ids []string) {
	for _, t := range m.wanted(m.id) {
		ids = append(ids, t.NodeId)
	}
	return ids
}

func newBeforeOld(s *api.ServiceSpec) { s.Update.Order = api.UpdateOrder_UPDATE_ORDER_START_FIRST }

func TestRestartBeforeExpiry(t *testing.T) {
	parallel := func(n uint32) func(*api.ServiceSpec) { return func(s *api.ServiceSpec) { s.Update.Parallelism = n } }
	volume := func(s *api.ServiceSpec) {
		newBeforeOld(s)
		s.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/data"}}
	}
	for name, c := range map[string]struct {
		replicas          uint64
		change            func(*api.ServiceSpec)
		started, mostDown int
		twice             bool
	}{
		"one replica":              {1, nil, 1, 1, false},
		"one at a time":            {5, nil, 5, 1, false},
		"two at a time":            {7, parallel(2), 7, 2, false},
		"two of three is too many": {3, parallel(2), 3, 1, false},
		"all means a minority":     {5, parallel(0), 5, 2, false},
		"start-first":              {3, newBeforeOld, 3, 0, true},
		"a volume":                 {1, volume, 1, 1, false},
		"global":                   {0, func(s *api.ServiceSpec) { s.Mode = api.ServiceMode_SERVICE_MODE_GLOBAL }, 4, 1, false},
		"no restart condition":     {2, func(s *api.ServiceSpec) { s.Task.Restart = api.RestartCondition_RESTART_NONE }, 2, 1, false},
		"another setting":          {2, func(s *api.ServiceSpec) { s.Task.Identity.OnChange = api.OnChange_ON_CHANGE_NONE }, 0, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMembers(t, c.replicas, c.change)
			if c.replicas > 0 {
				m.join() // An empty node would win without the preference.
			}
			before, nodes := m.s.View().Service(m.id), m.nodes()
			m.run(7 * time.Minute)
			m.expect("after the first renewal", 0, 0)
			m.run(2 * time.Minute)
			m.expect("after two thirds of the lifetime", c.started, c.mostDown)
			if m.twice != c.twice || !slices.Equal(m.nodes(), nodes) {
				t.Errorf("two tasks in a slot: %v, nodes: %v, want %v and %v", m.twice, m.nodes(), c.twice, nodes)
			}
			after := m.s.View().Service(m.id)
			if !proto.Equal(after.UpdateStatus, before.UpdateStatus) || !proto.Equal(after.Previous, before.Previous) || after.Counts.GetRestarts() > 0 {
				t.Errorf("the restart has changed the service to %v, from %v", after, before)
			}
			m.run(8 * time.Minute)
			m.expect("after the successors' time", c.started, c.mostDown)
		})
	}
}

func TestRestartWaitsForTheDelay(t *testing.T) {
	m := newMembers(t, 3, func(s *api.ServiceSpec) { s.Update.DelayNs = int64(time.Minute) })
	m.rotate(false)
	m.run(90 * time.Second)
	m.expect("between two delays", 1, 1)
}

func TestFailingSuccessorPausesTheRestart(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*api.ServiceSpec)
		down   int
	}{"stop-first": {nil, 1}, "start-first": {newBeforeOld, 0}} {
		t.Run(name, func(t *testing.T) {
			m := newMembers(t, 5, c.change)
			m.broken = true
			m.run(lifetime + time.Minute)
			m.expect("even past the expiry", 0, c.down)
			m.broken = false
			m.run(warden.RestartDelayMax * 3)
			if m.started < 5 {
				t.Errorf("%d tasks have started since the successors work, want all 5: %s", m.started, m.picture(m.id))
			}
		})
	}
}

func TestRestartKeepsTheQuorumWithoutANode(t *testing.T) {
	m := newMembers(t, 3, func(s *api.ServiceSpec) { s.Placement = &api.Placement{ReplicasMaxPerNode: 1} })
	for _, n := range workers(m.s.View()) {
		if !slices.Contains(m.nodes()[1:], n.Id) {
			m.live[n.Id] = api.Liveness_LIVENESS_DOWN
		}
	}
	m.run(9 * time.Minute)
	m.expect("while there is time", 0, 1)
	m.run(90 * time.Second)
	m.expect("shortly before the expiry", 2, 2)
}

func TestRestartStopsNoTaskWithoutASuccessor(t *testing.T) {
	m := newMembers(t, 1, nil)
	available := func(a api.Availability) {
		for _, n := range workers(m.s.View()) {
			m.changeNode(n.Id, func(n *api.Node) { n.Availability = a })
		}
	}
	available(api.Availability_AVAILABILITY_PAUSE)
	m.run(9 * time.Minute)
	m.expect("while no node takes tasks", 0, 0)
	available(api.Availability_AVAILABILITY_ACTIVE)
	m.run(5 * time.Second)
	m.expect("afterwards", 1, 1)
}

func TestExpiredTasksRestartAtOnce(t *testing.T) {
	m := newMembers(t, 3, nil)
	m.now = m.now.Add(lifetime) // The cluster has no leader.
	m.run(5 * time.Second)
	m.expect("after an outage", 3, 3)
}

func TestShorterLifetimeBringsTheRestartForward(t *testing.T) {
	m := newMembers(t, 3, nil)
	m.run(4 * time.Minute)
	m.changeCluster(func(c *api.Cluster) { c.IdentityTtlNs = int64(3 * time.Minute) })
	m.run(time.Minute)
	m.expect("with certificates that are still valid", 3, 1)
}

func TestNewCARestartsAfterTwoSteps(t *testing.T) {
	m := newMembers(t, 3, nil)
	awaited := func() bool {
		w := m.s.View().Cluster().WorkloadCa
		return slices.ContainsFunc(m.s.View().Tasks(), func(t *api.Task) bool { return firstfiles.Awaited(w, t) })
	}
	for _, step := range []func(){func() { m.rotate(false) }, m.step} {
		if step(); !awaited() {
			t.Fatal("the step does not wait for the restart")
		}
		m.run(time.Minute)
		if m.expect("after a step", 3, 1); awaited() {
			t.Fatal("the step waits after the restart")
		}
	}
	m.step()
	m.run(time.Minute)
	m.expect("after the old CA has left", 0, 0)
}

func TestCompromiseRestartsAllAtOnce(t *testing.T) {
	for name, before := range map[string]func(*members){
		"healthy": func(*members) {},
		"a paused restart": func(m *members) {
			m.broken = true
			m.run(9 * time.Minute)
		},
		"a paused update": func(m *members) {
			m.broken = true
			m.update(m.id)
			m.run(10 * time.Second)
		},
		"an ongoing update": func(m *members) {
			m.update(m.id)
			m.run(3 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMembers(t, 3, newBeforeOld)
			before(m)
			m.broken = false
			m.compromise()
			m.run(3 * time.Second)
			v := m.s.View()
			for _, task := range v.Tasks() {
				if firstfiles.Exposed(v.Cluster().WorkloadCa, v.Service(m.id), task) {
					t.Fatalf("a task still trusts the stolen CA: %s", m.picture(m.id))
				}
			}
			m.run(2 * warden.RestartDelayMax)
			if got := m.serving(m.id); got != 3 {
				t.Errorf("%d tasks serve, want 3: %s", got, m.picture(m.id))
			}
		})
	}
}

func TestRestartDuringAPausedUpdate(t *testing.T) {
	m := newMembers(t, 3, nil)
	m.broken = true
	m.update(m.id)
	m.run(4 * time.Second)
	m.broken = false
	m.run(time.Minute)
	m.started, m.mostDown = 0, 0
	m.run(8*time.Minute + 30*time.Second)
	if m.expect("during the pause", 3, 1); !m.status(m.id).State.Paused() {
		t.Errorf("the update is %v, want it still paused", m.status(m.id))
	}
}

// An operator asks to replace the tasks that may trust a stolen CA.
func TestRequestedRestart(t *testing.T) {
	for name, c := range map[string]struct {
		unread, mustJoin bool
		mostDown         int
	}{
		"the bundle was read":                   {false, false, 1},
		"the bundle is unread":                  {true, false, 3},
		"a read hides that members cannot join": {false, true, 3},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMembers(t, 3, func(s *api.ServiceSpec) { s.Task.Identity = &api.TaskIdentity{Signal: "SIGHUP"} })
			m.compromise()
			for _, task := range m.wanted(m.id) {
				op := storetest.Report(task, api.TaskState_TASK_RUNNING)
				op.GetReportTask().Status.Reloading = &api.Reloading{BundleUnread: c.unread}
				m.apply(op)
			}
			m.run(time.Minute)
			m.expect("without a request", 0, 0)
			w := m.s.View().Cluster().WorkloadCa
			answer := &api.AnswerExposure{ServiceId: m.id, RestartBefore: w.ExposedBefore}
			m.apply(&api.Operation{Of: &api.Operation_AnswerExposure{AnswerExposure: answer}})
			m.runBrokenWhile(time.Minute, func(t *api.Task) bool { return c.mustJoin && firstfiles.Exposed(w, nil, t) })
			m.expect("after the request", 3, c.mostDown)
		})
	}
}

func TestVouchingEndsARequestedRestart(t *testing.T) {
	m := newMembers(t, 3, func(s *api.ServiceSpec) { s.Task.Identity = &api.TaskIdentity{} })
	m.compromise()
	exposed := m.s.View().Cluster().WorkloadCa.ExposedBefore
	for _, a := range []*api.AnswerExposure{{ServiceId: m.id, RestartBefore: exposed}, {ServiceId: m.id, VouchedBefore: exposed}} {
		m.apply(&api.Operation{Of: &api.Operation_AnswerExposure{AnswerExposure: a}})
		m.run(3 * time.Second)
	}
	m.run(time.Minute)
	m.expect("after the first successor", 1, 1)
}

// runBrokenWhile is like run, but new tasks fail while isObstacle holds for a task of the service.
func (m *members) runBrokenWhile(d time.Duration, isObstacle func(*api.Task) bool) {
	for range d / time.Second {
		m.broken = slices.ContainsFunc(m.s.View().PresentByService(m.id), isObstacle)
		m.run(time.Second)
	}
}

// A member has crashed while the cluster had no leader, and cannot join its expired peers.
func TestOtherFailuresDoNotPauseTheRestart(t *testing.T) {
	m := newMembers(t, 3, nil)
	m.report(m.wanted(m.id)[0], api.TaskState_TASK_FAILED)
	m.now = m.now.Add(lifetime)
	m.runBrokenWhile(time.Minute, func(t *api.Task) bool { return t.Serves() && firstfiles.Expiry(t) < m.now.UnixNano() })
	m.expect("after the outage", 3, 3)
}

// The successor of the task on the paused node must not count on the room of another task.
func TestRestartLeavesTheTaskOfAPausedNode(t *testing.T) {
	m := newMembers(t, 4, func(s *api.ServiceSpec) { s.Placement = &api.Placement{ReplicasMaxPerNode: 1} })
	m.changeNode(m.nodes()[0], func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_PAUSE })
	m.run(lifetime + time.Minute)
	m.expect("past the expiry", 3, 1)
}

func TestRestartStopsFirstWithoutSpareRoom(t *testing.T) {
	m := newMembers(t, 4, func(s *api.ServiceSpec) {
		newBeforeOld(s)
		s.Task.Resources = &api.Resources{ReserveMemoryBytes: 5 << 30} // of 8 GiB
	})
	m.run(9 * time.Minute)
	m.expect("after two thirds of the lifetime", 4, 1)
}

func TestRestartKeepsTheQuorumOfAGlobalService(t *testing.T) {
	m := newMembers(t, 0, func(s *api.ServiceSpec) { s.Mode = api.ServiceMode_SERVICE_MODE_GLOBAL })
	m.live[m.nodes()[0]] = api.Liveness_LIVENESS_DOWN
	m.run(9 * time.Minute)
	m.expect("while one of four nodes is down", 0, 0)
}

func TestSlowRestartHurriesBeforeTheExpiry(t *testing.T) {
	m := newMembers(t, 9, func(s *api.ServiceSpec) { s.Update.DelayNs = int64(time.Minute) })
	m.run(11 * time.Minute)
	m.expect("before the expiry", 9, 4)
}
