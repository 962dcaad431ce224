package control_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"warden"
	"warden/api"
	"warden/control"
	"warden/internal/clients/finding"
	"warden/store"
	"warden/store/storetest"
)

// workerOf returns a worker whose daemon knows the apply version.
func workerOf(hostname string, number, version uint32) *api.Node {
	n := linked(hostname, number)
	n.Description.ApplyVersion, n.LeafZone = version, n.Zone
	return n
}

func TestStatusHasOneProblemForOldWorkers(t *testing.T) {
	w := worldWithHosts(t, workerOf("first", 1, 0), workerOf("fifth", 2, 14), workerOf("last", 3, warden.OldestVersion))
	change := &api.UpdateZoneRequest{Reference: warden.DefaultZone, LogForward: new("journald"), Ipv6Allowed: new(true), EgressListed: new(true)}
	warnings := do[*api.ChangeReply](t, w.Server, "UpdateZone", change).Warnings
	wantText(t, "the warnings", warnings, "may not enforce the zone's rules until they are upgraded: fifth, first")

	all := finding.Of(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}))
	got := all.Where(func(f *api.Finding) bool { return strings.Contains(f.Text, "fifth") })
	if len(got.Problems()) != 1 || len(got) != 1 || !got.Has(finding.WorkersTooOld) {
		t.Fatalf("Status says %q about an old worker, want one problem", got.Lines())
	}
	wantText(t, "the problem", got.Lines(), "fifth (release 0.5), first (release 0.1). ", "keep their tasks, get no new ones",
		"may not enforce newer rules", "Upgrade Warden", "!last")
}

// The tests of exec, attach, signals and volume transfers have the same case.
func TestNothingIsAskedOfAnOldWorker(t *testing.T) {
	old, web := workerOf("old", 1, warden.OldestVersion-1), storetest.Service("web", warden.DefaultZone)
	task := storetest.Placed(storetest.Task(web, 1), old.Id)
	w := worldWithHosts(t, old, web, task, &api.Volume{Id: store.VolumeID(old.Id, "data"), NodeId: old.Id, Name: "data"})
	w.config.OpenExec = openScripted
	s := control.New(w.config).As(root)
	open := func(call func(api.Control_ExecServer) error) error {
		return call(&operator{ctx: t.Context(), input: []*api.ExecInput{{Of: &api.ExecInput_Start{Start: copyOf(task.Id)}}}})
	}
	errorOf := func(_ any, err error) error { return err }
	for name, err := range map[string]error{
		"Copy":         open(s.Copy),
		"Top":          open(s.Top),
		"UpdateNode":   errorOf(s.UpdateNode(t.Context(), &api.UpdateNodeRequest{Reference: "old", Zone: "pci"})),
		"Images":       errorOf(s.Images(t.Context(), &api.NodeImagesRequest{Reference: "old"})),
		"RemoveVolume": errorOf(s.RemoveVolume(t.Context(), &api.RemoveVolumeRequest{Reference: "data"})),
	} {
		wantError(t, name, api.FromError(err), warden.CodeUnsupported, "node old runs release 0.5", "upgrade Warden on that node")
	}
	forced := do[*api.ChangeReply](t, w.Server, "RemoveVolume", &api.RemoveVolumeRequest{Reference: "data", Force: true})
	wantText(t, "the warnings of a forced removal", forced.Warnings, "stays there")
	if slices.Contains(w.cluster.calls, "delete data") {
		t.Error("the node was asked to delete the volume")
	}
}

func TestAnOldWorkerCanStayInItsZone(t *testing.T) {
	old := workerOf("old", 1, warden.OldestVersion-1)
	old.NextZone = "pci"
	w := newWorld(t, old)
	do[*api.ChangeReply](t, w.Server, "UpdateNode", &api.UpdateNodeRequest{Reference: "old", Zone: warden.DefaultZone})
	if got := w.store.View().Node(old.Id).NextZone; got != "" {
		t.Errorf("the node moves to zone %q, want it to stay", got)
	}
}

// A cluster below warden.OldestVersion accepts no change, so a read must not need one.
func TestReadsOfAnOldClusterProposeNothing(t *testing.T) {
	for _, version := range []uint32{1, 4, 12, 13, warden.OldestVersion - 1} {
		synctest.Test(t, func(t *testing.T) {
			old, web := workerOf("old", 1, version), storetest.Service("web", warden.DefaultZone)
			w := newWorldOf(t, version, old, web, storetest.Placed(storetest.Task(web, 1), old.Id))
			before := w.store.View().Index()
			if found := finding.Of(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{})); !found.Has(finding.WorkersTooOld) {
				t.Errorf("Status at apply version %d = %q, want the old worker", version, found.Lines())
			}
			do[*api.WhoAmIReply](t, w.Server, "WhoAmI", &api.WhoAmIRequest{})
			do[*api.DiagnoseNetworkReply](t, w.Server, "DiagnoseNetwork", &api.DiagnoseNetworkRequest{})
			do[*api.IdentityStatusReply](t, w.Server, "IdentityStatus", &api.IdentityStatusRequest{})
			for kind, name := range map[api.Kind]string{api.Kind_KIND_NODE: "old", api.Kind_KIND_SERVICE: "web"} {
				do[*api.ListReply](t, w.Server, "List", &api.ListRequest{Kind: kind, References: []string{name}})
				if lines, err := browse(t.Context(), w.As(root), &api.BrowseRequest{Kind: kind}); err != nil || len(lines) == 0 {
					t.Errorf("Browse(%s) at apply version %d = %d lines, %v", kind, version, len(lines), err)
				}
			}
			if after := w.store.View().Index(); after != before {
				t.Errorf("the reads at apply version %d have moved the index from %d to %d", version, before, after)
			}
			if _, _, err := searched(t, w, &api.SearchAuditRequest{}); err != nil {
				t.Errorf("SearchAudit at apply version %d = %v", version, err)
			}
		})
	}
}

// The store of this test would accept the change, as the leader of an old release does.
func TestAPausedClusterRefusesChangesAndSaysWhy(t *testing.T) {
	w := newWorldOf(t, warden.OldestVersion-1)
	w.config.Paused = func(context.Context) error { return warden.Errorf(warden.CodeUnsupported, "", "changes are paused") }
	s := control.New(w.config)
	_, err := call(t.Context(), s, "CreateZone", &api.CreateZoneRequest{Name: "early"})
	if warden.CodeOf(api.FromError(err)) != warden.CodeUnsupported || w.store.View().Zone("early") != nil {
		t.Errorf("CreateZone = %v, want [unsupported] and no zone", err)
	}
	do[*api.ListReply](t, s, "List", &api.ListRequest{Kind: api.Kind_KIND_ZONE})
	problems := finding.Of(do[*api.StatusReply](t, s, "Status", &api.StatusRequest{})).Problems()
	wantText(t, "the problems", problems.Lines(), "changes are paused during the upgrade from release 0.5")
}
