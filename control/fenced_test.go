package control_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/orchestrator"
	"warden/store"
	"warden/store/storetest"
)

const confirmW1 = "`wardenctl node confirm-off w1`"

// fencedWorld has the exclusive service db, whose task runs on w1 with a bind mount and the volume
// data. The node w2 is empty.
type fencedWorld struct {
	*copyWorld
	w1   *api.Node
	db   *api.Service
	task *api.Task
}

// newFencedWorld calls each change before it stores the records.
func newFencedWorld(t *testing.T, changes ...func(*fencedWorld)) *fencedWorld {
	w := &fencedWorld{w1: worker("w1"), db: storetest.Mount(storetest.Service("db", "default"), "data")}
	spec := w.db.Spec.Task
	spec.Exclusive = true
	spec.Mounts = append(spec.Mounts, &api.Mount{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv/db", Target: "/db"})
	w.task = storetest.Placed(storetest.Task(w.db, 1), w.w1.Id)
	w.task.Spec, w.task.Status.State = spec, api.TaskState_TASK_RUNNING
	for _, change := range changes {
		change(w)
	}
	w2 := worker("w2")
	w2.Description.ApplyVersion = warden.ApplyVersion
	w2.Description.Abilities = []*api.Ability{{Kind: warden.KindHost, Executor: "process"}}
	w.copyWorld = copying(t, w.w1, w2, w.db, w.task, volumeOn(w.w1, "data", "db", 1))
	zone := api.Clone(w.store.View().Zone("default"))
	zone.TaskPolicy = &api.TaskPolicy{BindMounts: []string{"/srv"}}
	storetest.Propose(t, w.store, store.Put(zone, zone.Meta.GetVersion()))
	return w
}

func marked(mark api.Strays) func(*fencedWorld) { return func(w *fencedWorld) { w.w1.Strays = mark } }

func (w *fencedWorld) cut() {
	w.cluster.mu.Lock()
	defer w.cluster.mu.Unlock()
	w.cluster.liveness[w.w1.Id] = api.Liveness_LIVENESS_DOWN
}

func (w *fencedWorld) confirmOff(ref string) (notes string, err error) {
	reply, err := w.As(root).UpdateNode(w.t.Context(), &api.UpdateNodeRequest{Reference: ref, ConfirmOff: true})
	return strings.Join(reply.GetNotes(), "\n"), api.FromError(err)
}

// wantConfirmed wants the confirmation to succeed with the note.
func (w *fencedWorld) wantConfirmed(ref, note string) {
	w.t.Helper()
	if notes, err := w.confirmOff(ref); err != nil || !strings.Contains(notes, note) {
		w.t.Errorf("confirming %s = %q, %v; want %q", ref, notes, err, note)
	}
}

func (w *fencedWorld) holds() bool { return w.store.View().Task(w.task.Id).Holds() }

func wantLine(t *testing.T, what string, lines []string, text string) {
	t.Helper()
	if !slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, text) }) {
		t.Errorf("%s says %q, want %q", what, lines, text)
	}
}

func TestOnlyADownOrRemovedNodeIsConfirmedOff(t *testing.T) {
	w := newFencedWorld(t)
	_, err := w.confirmOff("w1")
	wantError(t, "a connected node", err, warden.CodeInUse, "it is connected")
	w.cluster.liveness[w.w1.Id] = api.Liveness_LIVENESS_UNKNOWN
	_, err = w.confirmOff("w1")
	wantError(t, "a node after an election", err, warden.CodeInUse, "does not know yet")
	w.cut()
	w.cluster.waits = map[string]string{w.w1.Id: "192.0.2.9"}
	_, err = w.confirmOff("w1")
	wantError(t, "a node that waits for approval", err, warden.CodeInUse, "node approve")
	w.cluster.waits = nil
	_, err = w.confirmOff("w3")
	wantError(t, "an unknown node", err, warden.CodeNotFound)
	_, err = call(t.Context(), w.Server, "UpdateNode", &api.UpdateNodeRequest{Reference: "w1", ConfirmOff: true, Zone: "pci"})
	wantError(t, "a confirmation with another change", err, warden.CodeInvalid)
	if !w.holds() {
		t.Fatal("a refused confirmation has given the task up")
	}

	w.wantConfirmed("w1", "gave up these tasks of node w1: db.1")
	if w.holds() {
		t.Error("the confirmation has kept the task")
	}
	w.wantConfirmed("w1", "nothing was recorded")
}

func TestConfirmationFindsTheRemovedOneOfTwoNamesakes(t *testing.T) {
	w := newFencedWorld(t)
	w.removeNode("w1")
	token := storetest.Token(api.Role_ROLE_WORKER)
	again := storetest.Node("w1", token)
	storetest.Propose(t, w.store, append([]*api.Operation{store.Put(token, 0)}, storetest.Join(again)...)...)
	w.cluster.liveness[again.Id] = api.Liveness_LIVENESS_READY
	w.wantConfirmed("w1", "db.1")
}

func TestConfirmationAsksWhichOfTwoAwaitedNodes(t *testing.T) {
	first := &api.Tombstone{Id: warden.NewID(), Hostname: "w1", Strays: api.Strays_STRAYS_ON_NODE}
	second := &api.Tombstone{Id: warden.NewID(), Hostname: "w1", Strays: api.Strays_STRAYS_ON_NODE}
	w := &fencedWorld{copyWorld: copying(t, first, second)}
	_, err := w.confirmOff("w1")
	wantError(t, "the name", err, warden.CodeAmbiguous, first.Id, second.Id)
	w.wantConfirmed(first.Id, "stop waiting")
	if w.store.View().Tombstone(second.Id).Strays == api.Strays_STRAYS_NONE {
		t.Error("the confirmation of one node has cleared the other")
	}
}

func TestFormerHostIsConfirmedUnderItsSuccessorsName(t *testing.T) {
	w := newFencedWorld(t, marked(api.Strays_STRAYS_ON_FORMER_HOST))
	w.wantStatus("Once the host that was w1 before the restore is off, run "+confirmW1, "writer-lost")
	move := &api.UpdateNodeRequest{Reference: "w1", Zone: "pci"}
	_, err := call(t.Context(), w.Server, "UpdateNode", move)
	wantError(t, "taking the mark out of its zone", err, warden.CodeInUse, confirmW1)
	backup := &api.VolumeTransferRequest{References: []string{"data"}, Recipients: []string{someRecipient}}
	wantError(t, "a backup that stops the task", api.FromError(w.As(root).BackUpVolume(backup, w.output())), warden.CodeNoFit, confirmW1)

	w.wantConfirmed("w1", "This node keeps its tasks")
	if !w.holds() {
		t.Error("the confirmation of the former host has given up a task of the present one")
	}
	w.wantStatus("workers_ready", "confirm-off")
	do[*api.ChangeReply](t, w.Server, "UpdateNode", move)
}

func TestStatusNamesTheHostsThatExclusiveServicesWaitFor(t *testing.T) {
	w := newFencedWorld(t, marked(api.Strays_STRAYS_ON_NODE))
	w.wantStatus("workers_ready", "confirm-off") // The node is about to report.
	w.cut()
	w.wantStatus("no successor starts: db.1. Bring the host back, or turn it off and run "+confirmW1, "lease")
	w.wantStatus("new tasks of these exclusive services wait: db", "unlock")
	w.removeNode("w1")
	w.wantStatus("Once that host is off or has left the cluster, run "+confirmW1, "Bring the host back")
	w.wantConfirmed("w1", "db.1")
	w.wantStatus("workers_ready", "confirm-off")
}

func TestStatusOffersNoConfirmationForALockedManager(t *testing.T) {
	w := newFencedWorld(t, func(w *fencedWorld) {
		w.w1.Role, w.w1.DesiredRole, w.w1.WasManager = api.Role_ROLE_MANAGER, api.Role_ROLE_MANAGER, true
	})
	c := api.Clone(w.store.View().Cluster())
	c.Autolock, c.UnlockRecipient, c.UnlockKeyId = true, storetest.Hash(), "key"
	c.LockGeneration++
	c.DekGeneration++
	storetest.Propose(t, w.store, store.Put(c, c.Meta.GetVersion()))
	w.cut()
	w.wantStatus("db.1. With autolock, that manager may only be locked", "confirm-off")
}

func TestStatusMentionsAKillAtTheEndOfALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFencedWorld(t, func(w *fencedWorld) { w.db.Spec.Task.LeaseNs = int64(time.Minute) })
		w.wantStatus("workers_ready", "lease-ended")
		report := storetest.Report(w.task, api.TaskState_TASK_SHUTDOWN)
		report.GetReportTask().Status.LeaseEnded = true
		storetest.Propose(t, w.store, report)
		w.wantStatus("had reached no leader with a quorum: db", "confirm-off")
		time.Sleep(time.Hour)
		w.wantStatus("workers_ready", "lease-ended")
	})
}

func TestCommandsSayWhatAFencedTaskNeeds(t *testing.T) {
	w := newFencedWorld(t)
	drain := &api.UpdateNodeRequest{Reference: "w1", Availability: api.Availability_AVAILABILITY_DRAIN}
	if got := do[*api.ChangeReply](t, w.Server, "UpdateNode", drain).Warnings; len(got) > 0 {
		t.Errorf("the drain of a connected node warns: %q", got)
	}
	w.cut()
	wantLine(t, "a drain", do[*api.ChangeReply](t, w.Server, "UpdateNode", drain).Warnings, confirmW1)
	_, err := call(t.Context(), w.Server, "RemoveVolume", &api.RemoveVolumeRequest{Reference: "data", Force: true})
	wantError(t, "volume rm --force", err, warden.CodeInUse, confirmW1)
	stopped := api.Clone(w.db.Spec)
	stopped.Replicas = 0
	scale := &api.UpdateServiceRequest{Reference: "db", Spec: stopped, Version: w.store.View().Service(w.db.Id).Meta.GetVersion()}
	wantLine(t, "a scale", do[*api.ChangeReply](t, w.Server, "UpdateService", scale).Warnings, confirmW1)
	wantLine(t, "service rm", do[*api.ChangeReply](t, w.Server, "RemoveService", &api.ReferenceRequest{Reference: "db"}).Warnings, confirmW1)
	removal := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "w1", Compromised: true})
	wantLine(t, "node rm", removal.Todo, "the storage server refuses it, run "+confirmW1)
	wantLine(t, "the summary of node rm", removal.FirstSteps, confirmW1)
	if !w.holds() {
		t.Error("a command has given the task up")
	}
}

// The writer that the move is about to stop does not rule the new node out. Its node is then lost
// before the task has stopped.
func TestMoveDoesNotWaitForALostWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFencedWorld(t)
		w.config.Explain = orchestrator.Explain
		w.Server = control.New(w.config)
		moved := make(chan error)
		go func() { moved <- w.move("w2", "data") }()
		synctest.Wait()
		w.cut()
		cutAt := time.Now()
		wantError(t, "the move", <-moved, warden.CodeInUse, "the node was lost", confirmW1)
		if waited := time.Since(cutAt); waited > time.Second {
			t.Errorf("the move has waited %s for a lost node", waited)
		}
	})
}
