package orchestrator_test

import (
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/internal/placing/volumehint"
	"warden/orchestrator"
	"warden/store"
	"warden/store/storetest"
)

const testLease = time.Minute

// exclusiveBed returns a bed whose zone allows bind mounts, with the named nodes.
func exclusiveBed(t fataler, names ...string) (b *bed, nodes []string) {
	b = newBed(t)
	zone := api.Clone(b.s.View().Zone("default"))
	zone.TaskPolicy = &api.TaskPolicy{BindMounts: []string{"/srv"}}
	b.apply(store.Put(zone, zone.Meta.Version))
	for _, name := range names {
		nodes = append(nodes, b.current(name, warden.ApplyVersion, "process"))
	}
	return b, nodes
}

// current adds a node of the apply version, whose images the executor runs.
func (b *bed) current(name string, version uint32, executor string) string {
	return b.node(name, b.token, func(n *api.Node) {
		n.Description.ApplyVersion = version
		n.Description.Abilities = []*api.Ability{{Kind: warden.KindHost, Executor: "process"}, {Kind: warden.KindImage, Executor: executor}}
	}).Id
}

func onSharedFolder(s *api.Service) {
	s.Spec.Task.Mounts = append(s.Spec.Task.Mounts, &api.Mount{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv/db", Target: "/db"})
}

func exclusive(s *api.Service) { s.Spec.Task.Exclusive = true }
func leased(s *api.Service)    { s.Spec.Task.Exclusive, s.Spec.Task.LeaseNs = true, int64(testLease) }

// oneWriter returns a bed with a service whose only task runs on node a, and with an empty node b.
func oneWriter(t *testing.T, change ...func(*api.Service)) (b *bed, service, a string) {
	b, nodes := exclusiveBed(t, "a")
	service = b.service("db", 1, change...)
	b.settle()
	b.runAll(service)
	b.pass(time.Minute)
	b.current("b", warden.ApplyVersion, "process")
	return b, service, nodes[0]
}

// cut lets the node fall silent, and waits until it is down.
func (b *bed) cut(node string) {
	b.t.Helper()
	b.renewed[node] = b.now
	b.live[node] = nodeDown
	b.pass(warden.NodeDownAfter)
}

func (b *bed) confirmOff(node string) {
	b.t.Helper()
	b.apply(&api.Operation{Of: &api.Operation_ClearNode{ClearNode: &api.ClearNode{NodeId: node, Off: true}}})
}

// wantWaiting checks why the last of the service's waiting tasks waits.
func (b *bed) wantWaiting(service, want string) {
	b.t.Helper()
	got := ""
	for _, t := range b.wanted(service) {
		if t.NodeId == "" {
			got = t.Status.Message
		}
	}
	if !strings.Contains(got, want) {
		b.t.Fatalf("a task waits because %q, want %q", got, want)
	}
}

func TestFurtherReplicaWaitsForASharedFolder(t *testing.T) {
	b, _ := exclusiveBed(t, "a", "b")
	db := b.service("db", 2, exclusive, onSharedFolder)
	b.settle()
	b.settle()
	b.wantWaiting(db, "the service is exclusive, and task db.1 on node ")
	b.wantWaiting(db, "writes to /srv/db")
	for _, v := range orchestrator.Explain(b.s.View(), b.input().Liveness, b.s.View().Service(db)) {
		if isWorker := len(v.Hostname) == 1; isWorker && (v.Fits || !strings.Contains(v.Reason, "task db.1")) {
			t.Errorf("Explain() = %v, want a refusal that names the writer", v)
		}
	}
}

func TestReplicasOfAnExclusiveServiceGetVolumesOfTheirOwn(t *testing.T) {
	b, _ := exclusiveBed(t, "a")
	db := b.service("db", 2, exclusive, withVolume)
	b.settle()
	b.settle()
	b.want(db, "1:assigned@a 2:pending")
	b.wantWaiting(db, "1 node with another task of the exclusive service that writes to the same volume")

	b.pass(time.Second)
	b.report(b.wanted(db)[0], api.TaskState_TASK_FAILED)
	b.settle()
	// The first slot keeps its volume during its backoff.
	b.want(db, "1:pending 1:failed@a 2:pending")
	b.current("b", warden.ApplyVersion, "process")
	b.pass(time.Minute)
	b.want(db, "1:assigned@a 1:failed@a 2:assigned@b")
}

func TestReadersAndSlotVolumesDoNotWait(t *testing.T) {
	b, _ := exclusiveBed(t, "a")
	db := b.service("db", 2, exclusive, func(s *api.Service) {
		s.Spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data-{{.Task.Slot}}", Target: "/data"},
			{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv/db", Target: "/db", ReadOnly: true}}
	})
	b.settle()
	b.want(db, "1:assigned@a 2:assigned@a")
}

// None of these acts reaches a node that is cut off.
func TestOnlyProofEndsAFencedTask(t *testing.T) {
	for name, act := range map[string]func(b *bed, service, node string) (successor string){
		"nothing":   func(_ *bed, db, _ string) string { return db },
		"a removal": func(b *bed, db, a string) string { b.evict(a); return db },
		"a drain": func(b *bed, db, a string) string {
			b.changeNode(a, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
			return db
		},
		"the offline limit": func(b *bed, db, a string) string { b.absent[a] = api.Absence_ABSENCE_FINAL; return db },
		"another path": func(b *bed, db, _ string) string {
			b.changeService(db, func(s *api.Service) { s.Spec.Task.Mounts[0].Source = "/srv/link" })
			return db
		},
		"scaling to 0 and back": func(b *bed, db, _ string) string {
			b.changeService(db, func(s *api.Service) { s.Spec.Replicas = 0 })
			b.settle()
			b.changeService(db, func(s *api.Service) { s.Spec.Replicas = 1 })
			return db
		},
		"a new service of the same name": func(b *bed, db, _ string) string {
			b.apply(store.Delete(b.s.View().Service(db)))
			b.settle()
			return b.service("db", 1, exclusive, onSharedFolder)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, db, a := oneWriter(t, exclusive, onSharedFolder)
			b.cut(a)
			db = act(b, db, a)
			b.pass(time.Second)
			b.pass(5 * time.Minute)
			b.wantWaiting(db, "task db.1 on node a may still write to /srv/db")
			b.wantWaiting(db, "`wardenctl node confirm-off a`")
			b.confirmOff(a)
			b.pass(time.Second)
			b.wantHosts(db, "b")
		})
	}
}

func TestLockedManagerIsNotOfferedAConfirmation(t *testing.T) {
	b, db, a := oneWriter(t, exclusive, onSharedFolder)
	b.cut(a)
	b.pass(5 * time.Minute)
	b.scheduleAsIf("a", api.Role_ROLE_MANAGER, true)
	b.wantWaiting(db, "although its node is down. With autolock, "+volumehint.Unlock)
}

func TestFencedTaskEndsWithItsNodesWord(t *testing.T) {
	b, db, a := oneWriter(t, exclusive, onSharedFolder)
	b.changeNode(a, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
	b.pass(time.Second)
	b.wantWaiting(db, "waiting for the previous task to stop")
	b.stopAll(db)
	b.pass(time.Second)
	b.want(db, "1:assigned@b 1:shutdown@a")

	b, db, a = oneWriter(t, exclusive, onSharedFolder)
	b.left, b.absent[a] = a, api.Absence_ABSENCE_FINAL
	b.becomes(a, nodeDown)
	b.want(db, "1:assigned@b 1:orphaned@a")
}

func TestRebalanceAwaitsTheWriter(t *testing.T) {
	b, _ := exclusiveBed(t, "a")
	db, web := b.service("db", 1, exclusive, onSharedFolder), b.service("web", 3)
	b.settle()
	b.runAll(db)
	b.runAll(web)
	b.pass(time.Minute)
	b.current("b", warden.ApplyVersion, "process")
	b.rebalance(db)
	b.pass(time.Second)
	b.want(db, "1:pending 1:running!@a")
	b.stopAll(db)
	b.pass(time.Second)
	b.wantHosts(db, "b")
}

func TestServiceThatBecomesExclusiveAwaitsItsOldTasks(t *testing.T) {
	b, db, a := oneWriter(t, onSharedFolder)
	b.changeService(db, exclusive)
	b.pass(time.Second)
	b.cut(a)
	b.want(db, "1:pending 1:running!@a")
	b.wantWaiting(db, "confirm-off a")
}

func TestServiceThatIsNoLongerExclusiveWaitsForNobody(t *testing.T) {
	b, db, a := oneWriter(t, exclusive, onSharedFolder)
	b.evict(a)
	b.pass(time.Second)
	b.changeService(db, func(s *api.Service) { s.Spec.Task.Exclusive = false })
	b.pass(time.Second)
	b.wantHosts(db, "b")
}

func TestLocalVolumeNeedsNoProof(t *testing.T) {
	b, db, a := oneWriter(t, exclusive, withVolume)
	b.cut(a)
	b.evict(a)
	b.pass(time.Second)
	b.want(db, "1:assigned@b 1:orphaned@gone")
}

func TestLeaseFailsOver(t *testing.T) {
	b, db, a := oneWriter(t, leased, onSharedFolder)
	b.cut(a)
	b.wantWaiting(db, "when that task's lease of 1m0s has ended")
	left := testLease + warden.TaskLeaseMargin - warden.NodeDownAfter
	if got := b.next(); got != left {
		t.Errorf("the next pass is due in %v, want %v", got, left)
	}
	b.pass(left - time.Millisecond)
	b.want(db, "1:pending 1:running?@a")
	b.pass(time.Millisecond)
	b.want(db, "1:assigned@b 1:orphaned@a")
}

// The node may ask for a renewal while the leader gives its task up. That renewal must count.
func TestLeaseIsJudgedAgainAfterTheOrderToStop(t *testing.T) {
	b, db, a := oneWriter(t, leased, onSharedFolder)
	b.cut(a)
	b.now = b.now.Add(testLease)
	steps, _ := orchestrator.Reconcile(b.input())
	for _, s := range steps {
		b.apply(s...)
	}
	b.renewed[a] = b.now
	b.pass(time.Second)
	b.want(db, "1:pending 1:running!@a")
}

func TestBrakeHoldsALeasedTask(t *testing.T) {
	b, db, a := oneWriter(t, leased, onSharedFolder)
	b.absent[a] = api.Absence_ABSENCE_BRAKED
	b.cut(a)
	b.pass(time.Hour)
	b.want(db, "1:running?@a")
	delete(b.absent, a)
	b.pass(time.Second)
	b.want(db, "1:assigned@b 1:orphaned@a")
}

func TestNodesThatCannotKeepALease(t *testing.T) {
	b, _ := exclusiveBed(t)
	b.current("old", warden.OldestVersion-1, "process")
	b.current("engine", warden.ApplyVersion, "docker")
	db := b.service("db", 1, leased, onSharedFolder, func(s *api.Service) { s.Spec.Task.Image = "postgres:17" })
	b.settle()
	want := map[string]string{"old": "its warden is older", "engine": "its Docker Engine would keep the task running"}
	for _, v := range orchestrator.Explain(b.s.View(), b.input().Liveness, b.s.View().Service(db)) {
		if v.Fits || !strings.Contains(v.Reason, want[v.Hostname]) {
			t.Errorf("Explain() = %v, want %q", v, want[v.Hostname])
		}
	}
	b.current("able", warden.ApplyVersion, "process")
	b.settle()
	b.wantHosts(db, "able")
}

func TestStraysOfARestoreHoldExclusiveTasksBack(t *testing.T) {
	b, nodes := exclusiveBed(t, "a", "b")
	n := api.Clone(b.s.View().Node(nodes[0]))
	n.Strays = api.Strays_STRAYS_ON_NODE
	restore := storetest.Command(store.Put(n, n.Meta.Version))
	restore.Actor = store.System("restore", "")
	b.tryCommand(restore)
	b.renewed[n.Id] = b.now
	b.evict(n.Id)

	plain, withLease := b.service("plain", 1, exclusive, onSharedFolder), b.service("leased", 1, leased, onSharedFolder)
	local := b.service("local", 1, exclusive, withVolume)
	b.settle()
	b.want(local, "1:assigned@b")
	b.wantWaiting(withLease, "a task that it does not know may still write to /srv/db from a")
	if got, want := b.schedule(), b.now.Add(testLease+warden.TaskLeaseMargin).UnixNano(); got != want {
		t.Errorf("Schedule() is due again at %d, want %d", got, want)
	}
	b.pass(testLease + warden.TaskLeaseMargin)
	b.wantHosts(withLease, "b")
	b.wantWaiting(plain, "confirm-off a")
	b.confirmOff(n.Id)
	b.settle()
	b.wantHosts(plain, "b")
}
