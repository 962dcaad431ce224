package orchestrator_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func onePerNode(s *api.Service) { s.Spec.Placement = &api.Placement{ReplicasMaxPerNode: 1} }

func drained(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN }

// serving returns how many tasks of the service take connections and were not told to stop.
func (b *bed) serving(service string) int {
	return len(slices.DeleteFunc(b.wanted(service), func(x *api.Task) bool { return !x.Serves() }))
}

// vacate drains the node of the service's last task, and waits until the task has stopped.
func (b *bed) vacate(service string) (nodeID string) {
	b.t.Helper()
	tasks := b.wanted(service)
	nodeID = tasks[len(tasks)-1].NodeId
	b.changeNode(nodeID, drained)
	b.settle()
	b.stopAll(service)
	b.later()
	return nodeID
}

// wantUpdated fails the test unless the update is complete and the given number of tasks run the
// new version.
func (b *bed) wantUpdated(service string, tasks int) {
	b.t.Helper()
	v := b.s.View()
	r := api.RolloutOf(v.Service(service), slices.Values(v.TasksByService(service)), func(id string) uint64 { return v.Secret(id).GetCurrentVersion() }, nil)
	if st := b.status(service); st.State != api.UpdateState_UPDATE_COMPLETED || int(r.Done) != tasks || int(r.Running) != tasks {
		b.t.Fatalf("the update is %v with %v, want it completed with %d tasks: %s", st, r, tasks, b.picture(service))
	}
}

// The rotation of a secret reaches all running tasks even if one slot lacks a node, for any reason.
func TestRotationPassesVacancy(t *testing.T) {
	for name, scarce := range map[string]func(*api.Service){
		"one task on a node": onePerNode,
		"start-first":        func(s *api.Service) { onePerNode(s); startFirst(s) },
		"processors":         func(s *api.Service) { s.Spec.Task.Resources.ReserveNanoCpus = 3e9 },
		"volume":             func(s *api.Service) { storetest.Mount(s, "data") },
		"delay beyond the deadline": func(s *api.Service) {
			onePerNode(s)
			s.Spec.Update = &api.UpdatePolicy{Parallelism: 1, DelayNs: int64(warden.UpdateDeadline + time.Minute)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			secret := storetest.Secret("db")
			b.apply(store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
			follow := storetest.Reference(secret)
			follow.Version = 0
			web := three(b, scarce, func(s *api.Service) { s.Spec.Task.Secrets = []*api.SecretReference{follow} })
			b.vacate(web)
			next := api.Clone(b.s.View().Secret(secret.Id))
			next.CurrentVersion = 2
			b.apply(store.Put(storetest.SecretVersion(secret, 2), 0), store.Put(next, next.Meta.Version))
			b.finish(web, 1)
			b.wantUpdated(web, 2)
		})
	}
}

// If the update's own tasks find no node, a vacancy does not excuse the update. It stops no further
// task, and fails at its deadline.
func TestVacancyExcusesNoUpdate(t *testing.T) {
	for name, change := range map[string]func(b *bed, web string){
		"constraint": func(b *bed, web string) {
			b.changeService(web, func(s *api.Service) { s.Spec.Task.Constraints = []string{"node.labels.disk==none"} })
		},
		"affinity": func(b *bed, web string) {
			b.changeService(web, func(s *api.Service) { s.Spec.Placement.Affinities = []string{"service==none"} })
		},
		"paused nodes": func(b *bed, web string) {
			for _, x := range b.wanted(web)[:2] {
				b.changeNode(x.NodeId, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_PAUSE })
			}
		},
		"another service takes the room": func(b *bed, web string) {
			b.service("other", 2, func(s *api.Service) { s.Spec.Task.Resources.ReserveNanoCpus = 3e9 })
			b.later()
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			web := three(b, onePerNode, func(s *api.Service) { s.Spec.Task.Resources.ReserveNanoCpus = 3e9 })
			b.vacate(web)
			change(b, web)
			b.update(web)
			for range 12 {
				b.settle()
				b.act(web, good)
				b.later()
			}
			if st := b.status(web); st.State != api.UpdateState_UPDATE_PAUSED || b.serving(web) != 2 {
				t.Errorf("the update is %v, want it paused with two tasks left: %s", st, b.picture(web))
			}
		})
	}
}

// A slot that the update itself has left without a node is no vacancy, even if the next task would
// fit.
func TestUpdateMakesNoVacancy(t *testing.T) {
	b := newBed(t)
	web := three(b, onePerNode)
	b.changeNode(b.wanted(web)[0].NodeId, func(n *api.Node) { n.Description.NanoCpus = 1e9 })
	b.changeService(web, func(s *api.Service) { s.Spec.Task.Resources.ReserveNanoCpus = 2e9 })
	for range 3 {
		b.settle()
		b.act(web, good)
		b.later()
	}
	b.wantRolled(web, "pending* running running")
}

// A vacancy that is older than the deadline fails no update when its node comes back, or when a
// new leader has not yet heard of the nodes.
func TestOldVacancyFailsNoUpdate(t *testing.T) {
	b := newBed(t)
	web := three(b, onePerNode, func(s *api.Service) { s.Spec.Update = &api.UpdatePolicy{Parallelism: 1, DelayNs: int64(time.Hour)} })
	node := b.vacate(web)
	b.update(web)
	for range 15 {
		b.settle()
		b.act(web, good)
		b.later()
	}
	for _, n := range workers(b.s.View()) {
		b.live[n.Id] = api.Liveness_LIVENESS_UNKNOWN
	}
	b.settle()
	clear(b.live)
	b.changeNode(node, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_ACTIVE })
	b.settle()
	b.later()
	if st := b.status(web); st.State != api.UpdateState_UPDATE_UPDATING {
		t.Errorf("the update is %v, want it under way: %s", st, b.picture(web))
	}
}

// With any number of vacancies, a good update ends and takes no more tasks away than its
// parallelism.
func TestVacancyLaws(t *testing.T) {
	drawIDs := drawnIDs(t)
	rapid.Check(t, func(t *rapid.T) {
		drawIDs(t)
		nodes, each := rapid.IntRange(1, 3).Draw(t, "nodes"), rapid.IntRange(1, 2).Draw(t, "tasks on a node")
		policy := &api.UpdatePolicy{Parallelism: rapid.Uint32Range(1, 3).Draw(t, "parallelism"), Order: api.UpdateOrder(rapid.IntRange(1, 2).Draw(t, "order"))}
		b := newBed(t)
		for i := range nodes {
			b.node(fmt.Sprint("n", i), b.token)
		}
		web := b.service("web", uint64(nodes*each+rapid.IntRange(1, 3).Draw(t, "vacancies")), func(s *api.Service) {
			s.Spec.Update, s.Spec.Placement = policy, &api.Placement{ReplicasMaxPerNode: uint32(each)}
		})
		b.finish(web, 0)
		b.later()
		b.update(web)
		b.finish(web, nodes*each-int(policy.Parallelism))
		b.wantUpdated(web, nodes*each)
	})
}

// The loop continues an update as soon as the scheduler has found no node for the vacant slot.
func TestRunPassesVacancy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.node("a")
		web := r.service("web", 2, onePerNode)
		r.want(web, "assigned@a:1 pending:1")
		r.report(web, assigned, running)
		time.Sleep(time.Minute)
		r.changeService(web, func(s *api.Service) { s.Spec.Task.Force++ })
		r.want(web, "pending:2 running!@a:1")
	})
}
