package orchestrator_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/store"
	"warden/store/storetest"
)

// volumeBed returns a bed with the nodes, which come in this order where all else is equal.
func volumeBed(t fataler, names ...string) (*bed, map[string]*api.Node) {
	b, nodes := newBed(t), map[string]*api.Node{}
	for _, name := range names {
		nodes[name] = b.node(name, b.token, func(n *api.Node) { n.Id = strings.Repeat(name, warden.IDLength) })
	}
	return b, nodes
}

func (b *bed) later() {
	b.t.Helper()
	b.now = b.now.Add(time.Minute)
	b.settle()
}

// endAll reports what was told to stop as stopped.
func (b *bed) endAll() {
	b.t.Helper()
	for _, t := range b.s.View().Tasks() {
		if t.Holds() && t.DesiredState == api.TaskState_TASK_SHUTDOWN {
			b.report(t, api.TaskState_TASK_SHUTDOWN)
		}
	}
}

// A task comes back to the node that has its volume: after an update, after its service was scaled down and up, after it was removed and created
// again. It waits for that node until an operator gives the data up.
func TestTasksComeBackToTheirVolumes(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b", "c")
	mounts := func(s *api.Service) { storetest.Mount(s, "data") }
	db := b.service("db", 2, mounts)
	b.settle()
	b.want(db, "1:assigned@a 2:assigned@b")
	b.runAll(db)

	b.now = b.now.Add(time.Minute)
	b.changeService(db, func(s *api.Service) { s.Spec.Task.Force++; s.Spec.Update = &api.UpdatePolicy{} })
	b.settle()
	b.want(db, "1:pending 1:running!@a 2:pending 2:running!@b")
	other := b.service("other", 1, mounts) // its data is none of these
	b.settle()
	b.want(other, "1:assigned@c")
	b.endAll()
	b.later()
	b.want(db, "1:assigned@a 1:shutdown@a 2:assigned@b 2:shutdown@b")
	b.runAll(db)

	b.changeService(db, func(s *api.Service) { s.Spec.Replicas = 0 })
	b.later()
	b.endAll()
	b.later()
	b.changeService(db, func(s *api.Service) { s.Spec.Replicas = 3 })
	b.later()
	b.want(db, "1:assigned@a 2:assigned@b 3:assigned@c") // all are in use
	b.runAll(db)

	b.apply(store.Delete(b.s.View().Service(db)))
	db = b.service("db", 2, mounts)
	b.later() // the old tasks have not stopped yet
	b.want(db, "1:assigned@a 2:assigned@b")
	b.endAll()
	b.runAll(db)

	b.live[nodes["b"].Id] = api.Liveness_LIVENESS_DOWN
	b.changeNode(nodes["a"].Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
	b.later()
	b.want(db, "1:pending 1:running!@a 2:pending 2:orphaned@b")
	for i, want := range []struct{ class, text string }{
		{scheduler.ClassInactive, "no suitable node (volume \"data\" is on node a; 1 node paused or drained): activate that node, or give the data up with `wardenctl volume rm --force --node a data`"},
		{scheduler.ClassDown, "no suitable node (volume \"data\" is on node b; 1 node down): start that node, or give the data up with `wardenctl volume rm --force --node b data`"},
	} {
		if st := b.wanted(db)[i].Status; st.Message != want.text || st.ReasonClass != want.class {
			t.Errorf("db.%d waits because of %s: %s\nwant %s: %s", i+1, st.ReasonClass, st.Message, want.class, want.text)
		}
	}
	b.live[nodes["b"].Id] = api.Liveness_LIVENESS_READY
	b.endAll()
	b.later()
	b.want(db, "1:pending 1:shutdown@a 2:assigned@b 2:orphaned@b")

	gone := api.Clone(b.s.View().Volume(nodes["a"].Id, "data"))
	gone.Removing = true
	b.apply(store.Put(gone, gone.Meta.Version))
	b.later()
	b.want(db, "1:pending 1:shutdown@a 2:assigned@b 2:orphaned@b") // until the data has gone
	b.apply(store.Delete(b.s.View().Volume(nodes["a"].Id, "data")))
	b.later()
	if at := b.wanted(db)[0].NodeId; at == "" || at == nodes["a"].Id {
		t.Errorf("db.1 is on %q after its data was given up", at)
	}
}

// A volume that an operator made before is for the first task that asks for it, one of another zone is not, and a task with two volumes on two
// nodes says so.
func TestVolumesMadeBefore(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b", "c")
	far := b.node("far", b.pci)
	made := func(node *api.Node, name string) {
		b.apply(store.Put(&api.Volume{Id: store.VolumeID(node.Id, name), NodeId: node.Id, Name: name}, 0))
	}
	made(nodes["c"], "data")
	made(far, "data")
	made(nodes["b"], "wal")
	web := b.service("web", 2, func(s *api.Service) { storetest.Mount(s, "data") })
	b.settle()
	b.want(web, "1:assigned@c 2:assigned@a")
	b.runAll(web)
	b.apply(store.Delete(b.s.View().Service(web)))
	b.settle()
	b.endAll()
	db := b.service("db", 1, func(s *api.Service) { storetest.Mount(s, "data", "wal") })
	b.later()
	if st := b.wanted(db)[0].Status; st.ReasonClass != scheduler.ClassVolume || !strings.Contains(st.Message, `volume "data" is on node a, c; volume "wal" is on node b): its volumes have to be on one node`) {
		t.Errorf("a task with volumes on two nodes waits because of %s: %s", st.ReasonClass, st.Message)
	}
	made(nodes["a"], "wal")
	b.later()
	b.want(db, "1:assigned@a")
}

// A service that is scaled down keeps its volumes: each task comes back to its own, whoever has named the volume meanwhile.
func TestScaledDownServiceKeepsItsVolumes(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b", "c", "d")
	mounts := func(s *api.Service) { storetest.Mount(s, "data") }
	scale := func(id string, replicas uint64) {
		t.Helper()
		b.changeService(id, func(s *api.Service) { s.Spec.Replicas = replicas })
		b.later()
		b.endAll()
		b.later()
	}
	db := b.service("db", 3, mounts)
	b.settle()
	b.want(db, "1:assigned@a 2:assigned@b 3:assigned@c")
	b.runAll(db)
	scale(db, 1)
	other := b.service("other", 1, mounts)
	b.settle()
	b.want(other, "1:assigned@d") // b and c have fewer tasks
	b.runAll(other)
	guest := b.service("guest", 1, func(s *api.Service) {
		mounts(s)
		s.Spec.Task.Constraints = []string{"node.hostname==c"}
	})
	b.settle()
	b.want(guest, "1:assigned@c") // no other node fits: it shares
	b.runAll(guest)
	scale(db, 3)
	b.want(db, "1:running@a 2:assigned@b 3:assigned@c")
	if v := b.s.View().Volume(nodes["c"].Id, "data"); v.ServiceName != "db" || v.Slot != 3 {
		t.Errorf("the volume of db.3 belongs to %s.%d", v.ServiceName, v.Slot)
	}

	b.apply(store.Delete(b.s.View().Service(db)))
	b.later()
	b.endAll()
	next := b.service("next", 1, mounts)
	b.later()
	b.want(next, "1:assigned@a") // its owner is gone
}

// A task that shared the volume of another service comes back to it, though the task before it has stopped long ago.
func TestRunFindsTheVolumeOfThePastTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.node("a")
		r.node("b")
		onB := func(s *api.Service) {
			storetest.Mount(s, "data")
			s.Spec.Task.Constraints = []string{"node.hostname==b"}
		}
		r.service("db", 1, onB)
		guest := r.service("guest", 1, onB)
		r.quiet()
		r.report(guest, assigned, running)
		r.changeNode(r.store.View().TasksByService(guest)[0].NodeId, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_PAUSE })
		r.changeService(guest, func(s *api.Service) { s.Spec.Task.Constraints = nil; s.Spec.Task.Force++ })
		r.quiet()
		r.report(guest, running, stopped)
		r.want(guest, "pending:1 shutdown@b:1")
	})
}
