package dashboard

import (
	"maps"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"warden/api"
	"warden/dockerview"
	"warden/store"
	"warden/store/storetest"
)

func TestAnEmptyVolumeIsAFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := worker("a", "default"), worker("b", "default")
		w := newWorld(t, a, b)
		ctx, admin := t.Context(), w.admin()
		id := must(admin.CreateService(ctx, &api.CreateServiceRequest{Spec: storetest.Mount(storetest.Service("db", "default"), "data").Spec})).Id
		w.run(id, 1, a)
		must(admin.RemoveNode(ctx, &api.RemoveNodeRequest{Reference: a.Id, Force: true}))
		w.run(id, 1, b)
		page := w.open(root)
		page.after(idlePass)
		if want := "task db.1 got an empty volume on node b"; !strings.Contains(page.wire, want) {
			t.Errorf("the page lacks %q", want)
		}
	})
}

// The view follows a volume whose node is removed, and whose host comes back as a new node. A
// viewer of another zone sees none of that.
func TestLostAndClaimedVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, back := worker("a", "default"), worker("back", "default")
		viewer, actor := operator("vera", "viewer", "pci")
		w := newWorld(t, a, back, viewer)
		ctx, admin, page, other := t.Context(), w.admin(), w.open(root), w.open(actor)
		want := func(when string, rows ...volumeRow) {
			t.Helper()
			page.after(idlePass)
			got, wanted := map[string]bool{}, map[string]bool{}
			for _, row := range page.rows[tableVolumes] {
				row := row.(volumeRow)
				row.Created = 0
				got[text(row)] = true
			}
			for _, row := range rows {
				wanted[text(row)] = true
			}
			if !maps.Equal(got, wanted) {
				t.Errorf("the volumes %s = %v, want %v", when, got, wanted)
			}
			if other.after(0); len(other.rows[tableVolumes]) > 0 {
				t.Errorf("the volumes %s, for a viewer of another zone = %v, want none", when, other.rows[tableVolumes])
			}
		}
		spec := storetest.Mount(storetest.Service("db", "default"), "data").Spec
		id := must(admin.CreateService(ctx, &api.CreateServiceRequest{Spec: spec})).Id
		w.run(id, 1, a)
		want("at first", volumeRow{Name: "data", Node: a.Id, Zone: "default", State: "used", Services: []string{id}})

		must(admin.RemoveNode(ctx, &api.RemoveNodeRequest{Reference: a.Id, Force: true}))
		lost := volumeRow{Name: "data", Zone: "default", State: "lost", Why: "volume data was on node a, which was removed",
			Services: []string{id}}
		want("after the removal", lost)

		d := api.Clone(back.Description)
		d.Volumes = []*api.ClaimedVolume{{Name: "data", Zone: "default"}}
		w.propose(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: back.Id, Description: d}}})
		want("after the claim", lost, volumeRow{Name: "data", Node: back.Id, Zone: "default", State: "claimed"})

		must(admin.CreateVolume(ctx, &api.CreateVolumeRequest{Name: "data", Node: back.Id, Claimed: true}))
		w.run(id, 1, back)
		want("after the confirmation", volumeRow{Name: "data", Node: back.Id, Zone: "default", State: "used", Services: []string{id}})
	})
}

// The page calls a volume "Unused" if it does not know the volume's state.
func TestThePageKnowsEachStateOfAVolume(t *testing.T) {
	script := string(must(os.ReadFile("page/states.js")))
	for _, line := range []*api.Line{{Claimed: true}, {Services: []string{"db"}},
		{Object: store.Wrap(&api.Volume{Removing: true})}, {Object: store.Wrap(&api.Volume{Hold: &api.VolumeHold{}})}} {
		if state := dockerview.VolumeStatus(line); !strings.Contains(script, "volume.state === '"+state+"'") {
			t.Errorf("states.js has no case for a volume in the state %q", state)
		}
	}
}
