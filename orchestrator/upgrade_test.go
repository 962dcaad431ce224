package orchestrator_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

const tooOld = "its warden is older"

func outdated(n *api.Node) { n.Description.ApplyVersion = warden.OldestVersion - 1 }
func upgraded(n *api.Node) { n.Description.ApplyVersion = warden.OldestVersion }

func onNodeA(s *api.Service) { s.Spec.Task.Constraints = []string{"node.hostname==a"} }

// leftBehind runs a service on the nodes a and b, and then lets a need an upgrade. The bed has two
// loops, which must agree although only one of them has a memory.
func leftBehind(t *testing.T, replicas uint64, change ...func(*api.Service)) (b *twins, service, a string) {
	b = newTwins(t, newBed(t), 1)
	a = b.node("a", b.token).Id
	other := b.node("b", b.token).Id
	for _, n := range workers(b.s.View()) {
		if n.Id != a && n.Id != other {
			b.changeNode(n.Id, drained)
		}
	}
	service = b.service("web", replicas, append(change, func(s *api.Service) {
		if s.Spec.Update == nil {
			s.Spec.Update = &api.UpdatePolicy{Parallelism: 1}
		}
	})...)
	obeyFor(b, service, time.Minute)
	b.changeNode(a, outdated)
	return b, service, a
}

// obeyFor plays nodes that start and stop the tasks of the service as they are told.
func obeyFor(b *twins, service string, d time.Duration) {
	const step = 5 * time.Second
	for range d / step {
		b.pass()
		b.stopAll(service)
		b.runAll(service)
		b.now = b.now.Add(step)
	}
}

// runningOn returns the IDs of the tasks that run on the node, and are meant to.
func (b *bed) runningOn(node string) (ids []string) {
	for _, t := range b.s.View().TasksByNode(node) {
		if t.Serves() && t.DesiredState == api.TaskState_TASK_RUNNING {
			ids = append(ids, t.Id)
		}
	}
	return ids
}

func TestNewTasksWaitForTheUpgradeOfTheirNode(t *testing.T) {
	for _, m := range []api.ServiceMode{api.ServiceMode_SERVICE_MODE_REPLICATED, api.ServiceMode_SERVICE_MODE_GLOBAL,
		api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, api.ServiceMode_SERVICE_MODE_GLOBAL_JOB} {
		t.Run(m.String(), func(t *testing.T) {
			b := newBed(t)
			a := b.node("a", b.token, outdated).Id
			web := b.service("web", 1, mode(m))
			b.settle()
			b.pass(time.Hour)
			b.want(web, "1:pending")
			b.wantWaiting(web, tooOld)
			b.changeNode(a, upgraded)
			b.settle()
			b.want(web, "1:assigned@a")
		})
	}
}

func TestRunPlacesTasksOnANodeAfterItsUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		a := r.node("a", outdated)
		web := r.service("web", 1)
		synctest.Wait()
		if tasks := r.store.View().TasksByNode(a); len(tasks) > 0 {
			t.Fatalf("a node that needs an upgrade has got %v", tasks)
		}
		r.changeNode(a, upgraded)
		r.want(web, "assigned@a:1")
	})
}

func TestATaskThatHasNotArrivedLeavesANodeThatNeedsAnUpgrade(t *testing.T) {
	b := newBed(t)
	a := b.node("a", b.token).Id
	web := b.service("web", 1)
	b.settle()
	b.node("b", b.token)
	b.changeNode(a, outdated)
	b.settle()
	b.wantHosts(web, "b")
}

func TestAnUpdateWaitsForTheUpgradeOfANode(t *testing.T) {
	for name, c := range map[string]struct {
		replicas uint64
		change   func(*api.Service)
	}{
		"global":      {1, mode(api.ServiceMode_SERVICE_MODE_GLOBAL)},
		"constraint":  {2, onNodeA},
		"start-first": {2, func(s *api.Service) { onNodeA(s); startFirst(s) }},
		"volume":      {2, func(s *api.Service) { storetest.Mount(s, "data") }},
		"no room":     {2, func(s *api.Service) { s.Spec.Task.Resources = &api.Resources{ReserveNanoCpus: 3e9} }},
	} {
		t.Run(name, func(t *testing.T) {
			b, web, a := leftBehind(t, c.replicas, c.change)
			before := b.runningOn(a)
			for range 2 { // The second update replaces the notices.
				b.update(web)
				obeyFor(b, web, warden.UpdateDeadline+time.Minute)
				if got := b.runningOn(a); len(got) == 0 || !slices.Equal(got, before) {
					t.Fatalf("node a runs %q, want %q: %s", got, before, b.picture(web))
				}
				b.wantWaiting(web, "node a: "+tooOld)
				b.wantUpdate(web, api.UpdateState_UPDATE_UPDATING, "")
				if got := strings.Count(b.rolled(web), "running*"); got != 2-len(before) {
					t.Fatalf("the tasks are %s, want those of node b updated", b.rolled(web))
				}
			}
			b.changeNode(a, upgraded)
			b.pass()
			if got := len(b.runningOn(a)); got < len(before)-1 {
				t.Fatalf("the update has stopped more than one task at once: %s", b.picture(web))
			}
			obeyFor(b, web, 2*time.Minute)
			b.wantRolled(web, "running* running*")
			b.wantUpdate(web, api.UpdateState_UPDATE_COMPLETED, "")
		})
	}
}

func TestAnUpdateMovesTasksOffANodeThatNeedsAnUpgrade(t *testing.T) {
	b, web, _ := leftBehind(t, 2)
	b.update(web)
	obeyFor(b, web, 2*time.Minute)
	b.wantHosts(web, "b b")
	b.wantUpdate(web, api.UpdateState_UPDATE_COMPLETED, "")
}

func TestAStrandedTaskMovesToANodeThatJoins(t *testing.T) {
	b, web, a := leftBehind(t, 2, func(s *api.Service) { s.Spec.Placement = &api.Placement{ReplicasMaxPerNode: 1} })
	b.update(web)
	obeyFor(b, web, time.Minute)
	b.wantWaiting(web, tooOld)
	b.node("c", b.token)
	obeyFor(b, web, 2*time.Minute)
	if b.wantRolled(web, "running* running*"); len(b.runningOn(a)) > 0 {
		t.Errorf("the tasks = %s, want none on node a", b.picture(web))
	}
}

// A new value reaches the running task only in the way that the task already has.
func TestARotationOnANodeThatNeedsAnUpgrade(t *testing.T) {
	const restart, none = api.OnChange_ON_CHANGE_RESTART, api.OnChange_ON_CHANGE_NONE
	for _, c := range []struct {
		before, after api.OnChange
		waits         bool
	}{{restart, restart, true}, {restart, none, true}, {none, none, false}} {
		b, web, a := leftBehind(t, 1, onNodeA)
		secret := storetest.Secret("tls")
		b.apply(store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
		follow := func(way api.OnChange) {
			b.changeService(web, func(s *api.Service) {
				ref := storetest.Reference(secret)
				ref.Version, ref.OnChange = 0, way
				s.Spec.Task.Secrets = []*api.SecretReference{ref}
			})
			obeyFor(b, web, time.Minute)
		}
		hasNewValue := func() bool {
			got := b.wanted(web)
			return len(got) == 1 && got[0].Serves() && got[0].Spec.Secrets[0].Version == 2
		}
		b.changeNode(a, upgraded)
		follow(c.before)
		b.changeNode(a, outdated)
		before, next := b.runningOn(a), api.Clone(b.s.View().Secret(secret.Id))
		if c.after != c.before {
			follow(c.after)
		}
		next.CurrentVersion++
		b.apply(store.Put(next, next.Meta.Version), store.Put(storetest.SecretVersion(secret, 2), 0))
		obeyFor(b, web, time.Minute)
		if !slices.Equal(b.runningOn(a), before) || hasNewValue() == c.waits {
			t.Fatalf("%+v: the tasks = %s, want the first one running", c, b.picture(web))
		}
		if c.waits {
			b.wantWaiting(web, tooOld)
		}
		b.changeNode(a, upgraded)
		obeyFor(b, web, time.Minute)
		if !hasNewValue() {
			t.Errorf("%+v: the tasks after the upgrade = %s, want one with the new value", c, b.picture(web))
		}
	}
}

func TestARestartForAnIdentityWaitsForTheUpgradeOfANode(t *testing.T) {
	m := newMembers(t, 1, nil)
	nodes := workers(m.s.View())
	for _, n := range nodes {
		m.changeNode(n.Id, outdated)
	}
	m.run(lifetime)
	m.expect("before the upgrade", 0, 0)
	m.wantWaiting(m.id, tooOld)
	for _, n := range nodes {
		m.changeNode(n.Id, upgraded)
	}
	m.run(time.Minute)
	m.expect("after the upgrade", 1, 1)
}

func TestARebalanceLeavesTheTasksOfANodeThatNeedsAnUpgrade(t *testing.T) {
	b, web, a := leftBehind(t, 4)
	before := b.runningOn(a)
	b.rebalance(web)
	obeyFor(b, web, time.Minute)
	if got := b.runningOn(a); len(got) != 2 || !slices.Equal(got, before) {
		t.Errorf("the tasks = %s, want the same two on node a", b.picture(web))
	}
}

func TestAContainerOutlastsAnUpdateOnANodeThatNeedsAnUpgrade(t *testing.T) {
	b := newBed(t)
	a := b.node("a", b.token).Id
	box := b.container("box", func(s *api.Service) { s.Spec.Task.Restart = api.RestartCondition_RESTART_ANY })
	b.report(b.start(box), api.TaskState_TASK_RUNNING)
	b.changeNode(a, outdated)
	b.update(box)
	b.settle()
	b.want(box, "1:running@a")
}

func TestWhatStopsAStrandedTask(t *testing.T) {
	for name, stop := range map[string]func(b *twins, service, node string){
		"removal": func(b *twins, service, _ string) { b.apply(store.Delete(b.s.View().Service(service))) },
		"scaling down": func(b *twins, service, _ string) {
			b.changeService(service, func(s *api.Service) { s.Spec.Replicas = 0 })
		},
		"drain": func(b *twins, _, node string) { b.changeNode(node, drained) },
	} {
		b, web, a := leftBehind(t, 1, onNodeA)
		b.update(web)
		obeyFor(b, web, time.Minute)
		b.wantWaiting(web, tooOld)
		stop(b, web, a)
		b.pass()
		if len(b.runningOn(a)) > 0 || strings.Contains(fmt.Sprint(b.s.View().TasksByService(web)), "waiting for the upgrade") {
			t.Errorf("after the %s, the tasks = %s, want no running task and no notice", name, b.picture(web))
		}
	}
}

func TestAGlobalServiceCanGiveUpANodeThatNeedsAnUpgrade(t *testing.T) {
	b, web, a := leftBehind(t, 1, mode(api.ServiceMode_SERVICE_MODE_GLOBAL))
	b.changeService(web, func(s *api.Service) { s.Spec.Task.Constraints = []string{"node.hostname!=a"} })
	obeyFor(b, web, time.Minute)
	if len(b.runningOn(a)) > 0 {
		t.Errorf("the tasks = %s, want none on node a", b.picture(web))
	}
}

// Node b has room for one of the four tasks of node a. The updates begin together, replace all
// their tasks at once, and take several passes to stop a task.
func TestStrandedTasksDoNotCountOnTheSameRoom(t *testing.T) {
	b := newBed(t)
	a := b.node("a", b.token).Id
	reserve := func(s *api.Service) {
		s.Spec.Task.Resources, s.Spec.Update = &api.Resources{ReserveNanoCpus: 1e9}, &api.UpdatePolicy{Parallelism: 2}
	}
	services := []string{b.service("web", 2, reserve), b.service("api", 2, reserve)}
	b.settle()
	for _, id := range services {
		b.runAll(id)
	}
	b.pass(time.Minute)
	b.node("b", b.token, func(n *api.Node) { n.Description.NanoCpus = 1e9 })
	b.changeNode(a, outdated)
	for _, id := range services {
		b.update(id)
	}
	for pass := range 3 {
		if b.pass(time.Second); len(b.runningOn(a)) != 3 {
			t.Fatalf("after pass %d, node a keeps %d tasks, want 3", pass, len(b.runningOn(a)))
		}
	}
}
