package orchestrator_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/internal/placing/rootless"
	"warden/orchestrator"
	"warden/scheduler"
	"warden/store"
	"warden/store/storetest"
)

// volumeBed returns a bed with the named nodes. Their IDs follow their names, so the scheduler
// breaks ties in alphabetical order.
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

// endAll reports as stopped all tasks that were told to stop.
func (b *bed) endAll() {
	b.t.Helper()
	for _, t := range b.s.View().Tasks() {
		if t.Holds() && t.DesiredState == api.TaskState_TASK_SHUTDOWN {
			b.report(t, api.TaskState_TASK_SHUTDOWN)
		}
	}
}

// A task returns to the node that has its volume after an update, after its service was scaled down
// and up, and after the service was removed and created again. The task waits for that node until
// an operator removes the volume.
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
	other := b.service("other", 1, mounts) // another service does not get the volumes of db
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
	b.want(db, "1:assigned@a 2:assigned@b 3:assigned@c") // every node's volume is in use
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
	b.want(db, "1:pending 1:running!@a 2:pending 2:running?@b")
	for i, want := range []struct{ class, text string }{
		{scheduler.ClassInactive, "no suitable node (volume \"data\" is on node a; 1 node paused or drained): " +
			"activate that node with `wardenctl node update --availability active a`. " +
			"To start empty instead, delete the data with `wardenctl volume rm --force --node a data`"},
		{scheduler.ClassDown, "no suitable node (volume \"data\" is on node b; 1 node down): start that node. " +
			"If its host is dead or stolen, follow docs/start/incident.md. " +
			"To start empty instead, delete the data with `wardenctl volume rm --force --node b data`"},
	} {
		if st := b.wanted(db)[i].Status; st.Message != want.text || st.ReasonClass != want.class {
			t.Errorf("db.%d waits because of %s: %s\nwant %s: %s", i+1, st.ReasonClass, st.Message, want.class, want.text)
		}
	}
	b.live[nodes["b"].Id] = api.Liveness_LIVENESS_READY
	b.endAll()
	b.later()
	b.want(db, "1:pending 1:shutdown@a 2:running@b")

	gone := api.Clone(b.s.View().Volume(nodes["a"].Id, "data"))
	gone.Removing = true
	b.apply(store.Put(gone, gone.Meta.Version))
	b.later()
	// db.1 waits until the volume is deleted
	b.want(db, "1:pending 1:shutdown@a 2:running@b")
	b.apply(store.Delete(b.s.View().Volume(nodes["a"].Id, "data")))
	b.later()
	if at := b.wanted(db)[0].NodeId; at == "" || at == nodes["a"].Id {
		t.Errorf("db.1 is on %q after its data was given up", at)
	}
}

// A volume that an operator created in advance goes to the first task that asks for it, unless the
// volume is in another zone. A task whose two volumes are on different nodes reports that as its
// reason for waiting.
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
	if st := b.wanted(db)[0].Status; st.ReasonClass != scheduler.ClassVolume || !strings.Contains(st.Message, `volume "data" is on node a, c; volume "wal" is on node b): the task's volumes must be on one node`) {
		t.Errorf("a task with volumes on two nodes waits because of %s: %s", st.ReasonClass, st.Message)
	}
	made(nodes["a"], "wal")
	b.later()
	b.want(db, "1:assigned@a")
}

// A service that is scaled down keeps its volumes. Each task returns to its own volume, even if
// another service has mounted that name in the meantime.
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
	b.want(other, "1:assigned@d") // not on b or c, which have the volumes of db
	b.runAll(other)
	guest := b.service("guest", 1, func(s *api.Service) {
		mounts(s)
		s.Spec.Task.Constraints = []string{"node.hostname==c"}
	})
	b.settle()
	b.want(guest, "1:assigned@c") // no other node fits, so guest shares the volume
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
	b.want(next, "1:assigned@a") // the volume is free, because its owner was removed
}

// A task that shared the volume of another service returns to that volume, even if its predecessor
// stopped long ago.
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

// A manager that was restored without root has the records of its former volumes.
func TestVolumeOnANodeWithoutRoot(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b")
	db := b.service("db", 1, func(s *api.Service) { storetest.Mount(s, "data") })
	b.settle()
	b.runAll(db)
	b.changeNode(nodes["a"].Id, func(n *api.Node) {
		n.Availability, n.Description.Executor = api.Availability_AVAILABILITY_DRAIN, rootless.Executor
	})
	b.later()
	b.wantReason(db, "): run `warden convert --to-root` on that node")
	b.wantReason(db, "volume restore --identity KEYFILE --node b --for SERVICE.SLOT data FILE`, and then remove the volume from node a")
	b.live[nodes["a"].Id] = api.Liveness_LIVENESS_DOWN
	b.later()
	b.wantReason(db, "): start that node")
}

// scheduleAsIf runs the scheduler as if the host had this role, and the cluster this autolock.
func (b *bed) scheduleAsIf(hostname string, role api.Role, autolock bool) {
	in := b.input()
	in.Cluster = api.Clone(in.Cluster)
	in.Cluster.Autolock = autolock
	i := slices.IndexFunc(in.Nodes, func(n *api.Node) bool { return n.Hostname == hostname })
	in.Nodes[i] = api.Clone(in.Nodes[i])
	in.Nodes[i].Role, in.Nodes[i].DesiredRole = role, role
	steps, _ := orchestrator.Schedule(in)
	for _, s := range steps {
		b.apply(s...)
	}
}

// A silent manager may be locked while its tasks still run. A worker cannot be locked.
func TestNoReasonGivesUpTheDataOfALockedManager(t *testing.T) {
	for _, c := range []struct {
		role              api.Role
		autolock, unlocks bool
	}{{api.Role_ROLE_MANAGER, true, true}, {api.Role_ROLE_MANAGER, false, false}, {api.Role_ROLE_WORKER, true, false}} {
		b, nodes := volumeBed(t, "a", "b")
		db := b.service("db", 1, func(s *api.Service) { storetest.Mount(s, "data") })
		b.settle()
		b.runAll(db)
		b.live[nodes["a"].Id] = api.Liveness_LIVENESS_DOWN
		b.now = b.now.Add(time.Minute)
		b.reconcile()
		b.scheduleAsIf("a", c.role, c.autolock)
		reason := b.wanted(db)[0].Status.Message
		for command, want := range map[string]bool{"swarm unlock": c.unlocks, "volume rm": !c.unlocks, "volume restore": !c.unlocks} {
			if strings.Contains(reason, command) != want {
				t.Errorf("with %+v, the task waits because %q; want `%s`: %v", c, reason, command, want)
			}
		}
	}
}
