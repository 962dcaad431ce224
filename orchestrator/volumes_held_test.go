package orchestrator_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// holdStep returns a step of a hold on the node's volume "data". All steps use the same hold ID.
func (b *bed) holdStep(step api.HoldVolume_Step, n *api.Node) *api.Operation {
	hold := &api.VolumeHold{Id: strings.Repeat("h", warden.IDLength), Purpose: "move", Incoming: b.s.View().Volume(n.Id, "data") == nil}
	return &api.Operation{Of: &api.Operation_HoldVolume{HoldVolume: &api.HoldVolume{Step: step, NodeId: n.Id, Name: "data", Hold: hold}}}
}

func (b *bed) finishMove(from, to *api.Node) *api.Operation {
	op := b.holdStep(api.HoldVolume_FINISH, to)
	op.GetHoldVolume().FromNodeId = from.Id
	return op
}

func (b *bed) wantRefused(code warden.Code, op *api.Operation) {
	b.t.Helper()
	c := storetest.Command(op)
	c.TimeNs = b.now.UnixNano()
	data, _ := proto.Marshal(c)
	b.index++
	if r, _ := b.s.Apply(b.index, data); r.GetCode() != string(code) {
		b.t.Fatalf("apply(%v) = %v, want the code %q", op, r, code)
	}
}

// A hold is no failure, even if it lasts long, the service never restarts tasks, and an update
// begins.
func TestHoldStopsTasksWithoutBlame(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b")
	db := b.service("db", 1, mountsData, func(s *api.Service) { s.Spec.Task.Restart = api.RestartCondition_RESTART_NONE })
	b.settle()
	b.runAll(db)
	b.later()
	b.apply(b.holdStep(api.HoldVolume_TAKE, nodes["a"]))
	b.wantHosts(db, "-")
	b.wantRefused(warden.CodeInUse, b.holdStep(api.HoldVolume_TAKE, nodes["a"]))
	b.endAll()
	held := api.Clone(b.s.View().Volume(nodes["a"].Id, "data"))
	held.Removing = true
	b.wantRefused(warden.CodeInUse, store.Put(held, held.Meta.Version))

	b.changeService(db, func(s *api.Service) { s.Spec.Task.Force++ })
	b.later()
	b.now = b.now.Add(warden.UpdateDeadline + time.Hour)
	b.wantHosts(db, "-")
	b.apply(b.holdStep(api.HoldVolume_RELEASE, nodes["a"]))
	b.wantHosts(db, "a")
	if task, update := b.wanted(db)[0], b.status(db); task.Restarts+task.Attempts != 0 || update.State.Paused() {
		t.Errorf("after the hold, the task is %v and the update is %v, want no failure", task, update)
	}
}

// A task that has waited longer does not get the room of a task that a hold has stopped, neither on
// its node nor on the node to which it moves.
func TestHoldKeepsTheRoomOfItsTasks(t *testing.T) {
	b, nodes := volumeBed(t, "a")
	large := func(s *api.Service) { s.Spec.Task.Resources.ReserveMemoryBytes = 5 << 30 }
	db := b.service("db", 1, mountsData, large)
	b.settle()
	b.runAll(db)
	b.later()
	rival := b.service("rival", 1, large)
	b.later()
	namesake := b.service("namesake", 1, mountsData, large)
	b.wantHosts(namesake, "-")
	b.later()

	from := nodes["a"]
	b.apply(b.holdStep(api.HoldVolume_TAKE, from))
	b.wantHosts(db, "-")
	b.endAll()
	b.wantHosts(rival, "-")
	b.apply(b.holdStep(api.HoldVolume_RELEASE, from))
	b.wantHosts(db, "a")
	b.runAll(db)

	to := b.node("b", b.token)
	b.apply(b.holdStep(api.HoldVolume_TAKE, from), b.holdStep(api.HoldVolume_TAKE, to))
	b.wantHosts(db, "-")
	b.endAll()
	b.wantHosts(rival, "-")
	b.apply(b.finishMove(from, to))
	b.wantHosts(db, "b")
	b.wantHosts(rival, "a")
}

// Tasks go to the new node only after the commit, and all slots that shared the volume follow it.
func TestMoveTakesEffectInOneStep(t *testing.T) {
	b, nodes := volumeBed(t, "a")
	db, web := b.service("db", 1, mountsData), b.service("web", 1, mountsData)
	b.settle()
	run := func(host string) {
		t.Helper()
		for _, s := range []string{db, web} {
			b.wantHosts(s, host)
			b.runAll(s)
		}
	}
	run("a")
	from, to := nodes["a"], b.node("b", b.token)
	b.node("c", b.token)
	take := func() {
		b.apply(b.holdStep(api.HoldVolume_TAKE, from), b.holdStep(api.HoldVolume_TAKE, to))
		b.wantHosts(web, "-")
		b.wantRefused(warden.CodeInUse, b.finishMove(from, to))
		b.endAll()
	}

	take()
	b.apply(b.holdStep(api.HoldVolume_RELEASE, from))
	run("a")
	b.wantRefused(warden.CodeConflict, b.finishMove(from, to))
	b.wantRefused(warden.CodeConflict, b.holdStep(api.HoldVolume_RENEW, from))
	b.apply(b.holdStep(api.HoldVolume_RELEASE, to))
	if v := b.s.View().Volume(to.Id, "data"); v != nil {
		t.Fatalf("an unfinished move has left the record %v", v)
	}

	take()
	b.apply(b.finishMove(from, to), b.holdStep(api.HoldVolume_RELEASE, from), b.holdStep(api.HoldVolume_RELEASE, to))
	b.evict(from.Id)
	b.wantLosses(db, "")
	b.wantLosses(web, "")
	run("b")
	if expected := b.wanted(db)[0].ExpectedVolumes; len(expected) != 1 {
		t.Errorf("the new node must have the volumes %v, want data", expected)
	}
}

// A task that would take a free volume waits for that volume's hold, instead of starting empty.
func TestNewTaskWaitsForAFreeVolume(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b")
	b.apply(b.holdStep(api.HoldVolume_TAKE, nodes["b"]))
	db := b.service("db", 1, mountsData)
	b.wantHosts(db, "-")
	b.apply(b.holdStep(api.HoldVolume_FINISH, nodes["b"]))
	b.wantHosts(db, "b")
}

func TestRestoreEndsALoss(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b", "c")
	b.waitForLostVolumes("default")
	db := b.service("db", 1, mountsData)
	b.settle()
	b.runAll(db)
	b.evict(nodes["a"].Id)
	for _, step := range []api.HoldVolume_Step{api.HoldVolume_TAKE, api.HoldVolume_RELEASE, api.HoldVolume_TAKE} {
		b.apply(b.holdStep(step, nodes["b"]))
		b.wantHosts(db, "-")
	}
	b.apply(b.holdStep(api.HoldVolume_FINISH, nodes["b"]))
	// The data moves on before a task has run with it.
	b.apply(b.holdStep(api.HoldVolume_TAKE, nodes["b"]), b.holdStep(api.HoldVolume_TAKE, nodes["c"]))
	b.apply(b.finishMove(nodes["b"], nodes["c"]))
	b.wantHosts(db, "c")
	b.runAll(db)
	b.wantLosses(db, "")
}

func TestMoveGivesNoVolumeToANamesake(t *testing.T) {
	b, nodes := volumeBed(t, "a")
	db := b.service("db", 1, mountsData)
	b.settle()
	b.runAll(db)
	b.apply(store.Delete(b.s.View().Service(db)))
	b.settle()
	b.endAll()
	b.later()
	b.service("db", 0, func(s *api.Service) { s.Spec.Task.Zone = "pci" })
	from, to := nodes["a"], b.node("b", b.token)
	b.later()
	b.apply(b.holdStep(api.HoldVolume_TAKE, from), b.holdStep(api.HoldVolume_TAKE, to))
	b.apply(b.finishMove(from, to))
	v := b.s.View()
	if moved := v.Volume(to.Id, "data"); store.KeepsVolume(v.ServiceByName(moved.ServiceName), moved, v.ApplyVersion()) {
		t.Errorf("a service of another zone keeps the moved volume %v", moved)
	}
}
