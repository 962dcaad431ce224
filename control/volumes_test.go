package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// Volumes are created on a node and listed by filter. A volume in use cannot be removed, and one on
// a node that is down only with Force, which leaves its data there.
func TestVolumes(t *testing.T) {
	a, b := worker("a"), worker("b")
	db := storetest.Mount(storetest.Service("db", "default"), "data")
	task := storetest.Placed(storetest.Task(db, 1), a.Id)
	w := newWorld(t, a, b, db, task, &api.Volume{Id: store.VolumeID(a.Id, "data"), Name: "data", NodeId: a.Id, ServiceName: "db", Slot: 1})
	for _, n := range []*api.Node{a, b} {
		w.cluster.liveness[n.Id] = api.Liveness_LIVENESS_READY
	}
	list := func(filters ...string) string {
		t.Helper()
		r := &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME}
		for _, f := range filters {
			key, value, _ := strings.Cut(f, "=")
			r.Filters = append(r.Filters, &api.Filter{Key: key, Values: []string{value}})
		}
		lines, err := browse(t.Context(), w.As(root), r)
		if err != nil {
			t.Fatal(err)
		}
		var out []string
		for _, l := range lines {
			out = append(out, fmt.Sprintf("%s/%s%v", l.Hostname, l.Object.GetVolume().Name, l.Services))
		}
		slices.Sort(out)
		return strings.Join(out, " ")
	}
	do[*api.ChangeReply](t, w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "data", Node: "b", Labels: map[string]string{"tier": "1"}})
	// As in Docker, creating a volume that exists succeeds.
	do[*api.ChangeReply](t, w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "data", Node: "b"})
	do[*api.ChangeReply](t, w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "Other", Node: "b"})
	for want, filters := range map[string][]string{
		"a/data[db] b/Other[] b/data[]": nil, "b/data[]": {"label=tier=1"}, "a/data[db]": {"dangling=false"}, "b/Other[] b/data[]": {"dangling=true", "driver=local"}, "b/Other[]": {"node=b", "name=O"}, "": {"service=d"},
	} {
		if got := list(filters...); got != want {
			t.Errorf("the list with %v is %q, want %q", filters, got, want)
		}
	}
	remove := func(r *api.RemoveVolumeRequest) error {
		_, err := call(t.Context(), w.Server, "RemoveVolume", r)
		return err
	}
	// Without a node, the volume would be created on the manager, which is drained.
	_, err := w.As(&api.Actor{Kind: "uid", Name: "0", Via: w.self}).CreateVolume(t.Context(), &api.CreateVolumeRequest{Name: "x1"})
	wantError(t, "CreateVolume on a drained node", api.FromError(err), warden.CodeNoFit, "takes no tasks")
	_, err = call(t.Context(), w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "/data", Node: "a"})
	wantError(t, "CreateVolume of a path", err, warden.CodeInvalid, "/data")

	wantError(t, "RemoveVolume of two", remove(&api.RemoveVolumeRequest{Reference: "data"}), warden.CodeAmbiguous, "a, b")
	wantError(t, "RemoveVolume of one in use", remove(&api.RemoveVolumeRequest{Reference: "data", Node: "a", Force: true}), warden.CodeInUse, "service db")
	wantError(t, "RemoveVolume of none", remove(&api.RemoveVolumeRequest{Reference: "none"}), warden.CodeNotFound, "none")
	stopping := api.Clone(w.store.View().Task(task.Id))
	stopping.DesiredState = api.TaskState_TASK_SHUTDOWN
	storetest.Propose(t, w.store, store.Put(stopping, stopping.Meta.Version))
	wantError(t, "RemoveVolume of one whose task stops", remove(&api.RemoveVolumeRequest{Reference: "data", Node: "a"}), warden.CodeInUse, "db.1 is stopping", "try again")
	if err := remove(&api.RemoveVolumeRequest{Reference: "data", Node: "b"}); err != nil || list() != "a/data[db] b/Other[]" || !slices.Contains(w.cluster.calls, "delete data") {
		t.Errorf("RemoveVolume = %v and leaves %s; the cluster was asked %v", err, list(), w.cluster.calls)
	}

	// Two calls at once: the one that comes second finds nothing left to do.
	do[*api.ChangeReply](t, w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "twice", Node: "b"})
	w.cluster.remove = func(string, string) error {
		storetest.Propose(t, w.store, store.Delete(w.store.View().Volume(b.Id, "twice")))
		return warden.Errorf(warden.CodeConflict, "", "it is not being removed")
	}
	if err := remove(&api.RemoveVolumeRequest{Reference: "twice"}); err != nil {
		t.Errorf("RemoveVolume of one that another call has removed = %v", err)
	}

	// If a container outside the cluster uses the volume, the removal is cancelled. After another
	// failure, the volume stays marked for removal.
	w.cluster.remove = func(string, string) error { return warden.Errorf(warden.CodeInUse, "", "container x has it") }
	wantError(t, "RemoveVolume of one that a container has", remove(&api.RemoveVolumeRequest{Reference: "Other"}), warden.CodeInUse, "container x")
	if w.store.View().Volume(b.Id, "Other").Removing {
		t.Error("a volume that its node keeps is still being removed")
	}
	w.cluster.remove = func(string, string) error { return warden.Errorf(warden.CodeInternal, "", "the disk is broken") }
	wantError(t, "RemoveVolume on a broken disk", remove(&api.RemoveVolumeRequest{Reference: "Other"}), warden.CodeInternal, "has not deleted", "the disk is broken")
	_, err = call(t.Context(), w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "Other", Node: "b"})
	wantError(t, "CreateVolume of one that goes", err, warden.CodeInUse, "being removed")

	// A node that is away keeps its data. The cluster forgets it only with force.
	w.cluster.liveness[b.Id] = api.Liveness_LIVENESS_DOWN
	wantError(t, "RemoveVolume of a node that is down", remove(&api.RemoveVolumeRequest{Reference: "Other"}), warden.CodeInUse, "does not answer")
	w.cluster.calls = nil
	reply := do[*api.ChangeReply](t, w.Server, "RemoveVolume", &api.RemoveVolumeRequest{Reference: "Other", Force: true})
	if len(reply.Warnings) != 1 || !strings.Contains(reply.Warnings[0], "stays there") || slices.Contains(w.cluster.calls, "delete Other") || list() != "a/data[db]" {
		t.Errorf("RemoveVolume = %v and leaves %s; the cluster was asked %v", reply, list(), w.cluster.calls)
	}
}

// The reply to a node's removal says that its volumes stay on the host.
func TestRemovedNodeHadVolumes(t *testing.T) {
	a := worker("a")
	w := newWorld(t, a, &api.Volume{Id: store.VolumeID(a.Id, "data"), Name: "data", NodeId: a.Id})
	reply := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: "a", Force: true})
	if len(reply.Done) != 1 || !strings.Contains(reply.Done[0], "(data): their data stays") || len(w.store.View().Volumes()) != 0 {
		t.Errorf("RemoveNode = %v and leaves %v", reply, w.store.View().Volumes())
	}
}

// A volume whose task waits to come back is no leftover.
func TestVolumeOfWaitingTask(t *testing.T) {
	a := worker("a")
	db := storetest.Mount(storetest.Service("db", "default"), "data")
	w := newWorld(t, a, db, storetest.Task(db, 1), &api.Volume{Id: store.VolumeID(a.Id, "data"), Name: "data", NodeId: a.Id, ServiceName: "db", Slot: 1})
	w.cluster.liveness[a.Id] = api.Liveness_LIVENESS_READY
	_, err := call(t.Context(), w.Server, "RemoveVolume", &api.RemoveVolumeRequest{Reference: "data"})
	wantError(t, "RemoveVolume", err, warden.CodeInUse, "a task of service db waits")
	do[*api.ChangeReply](t, w.Server, "RemoveVolume", &api.RemoveVolumeRequest{Reference: "data", Force: true})
}

// A volume is not listed as unused if its service will use it again after scaling up.
func TestVolumeOfScaledDownService(t *testing.T) {
	a := worker("a")
	db := storetest.Mount(storetest.Service("db", "default"), "data")
	db.Spec.Replicas = 0
	w := newWorld(t, a, db, &api.Volume{Id: store.VolumeID(a.Id, "data"), Name: "data", NodeId: a.Id, ServiceName: "db", Slot: 1},
		&api.Volume{Id: store.VolumeID(a.Id, "left"), Name: "left", NodeId: a.Id, ServiceName: "db", Slot: 1})
	lines, err := browse(t.Context(), w.As(root), &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME, Filters: []*api.Filter{{Key: "dangling", Values: []string{"true"}}}})
	if err != nil || len(lines) != 1 || lines[0].Object.GetVolume().Name != "left" {
		t.Errorf("the volumes without a service are %v, %v, want left, which db no longer names", lines, err)
	}
	w.cluster.liveness[a.Id] = api.Liveness_LIVENESS_READY
	// who names it means it
	do[*api.ChangeReply](t, w.Server, "RemoveVolume", &api.RemoveVolumeRequest{Reference: "data"})
}
