package manager

import (
	"context"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/peers"
	"warden/store"
	"warden/store/storetest"
)

// A node removes the images that no service needs and no task has used for a week. A node without
// such images gets no request.
func TestTidyImages(t *testing.T) {
	c := newCluster(t)
	m, now := c.first.m, time.Now()
	propose := func(op *api.Operation) {
		t.Helper()
		if _, err := m.store.Propose(t.Context(), m.command("test", "", op)); err != nil {
			t.Fatal(err)
		}
	}
	await(t, "updates are known", func() bool { return m.store.View().ApplyVersion() >= 2 })
	web := storetest.Service("web", warden.DefaultZone)
	web.Spec.Task.Image = "web:1"
	propose(store.Put(web, 0))
	web = api.Clone(m.store.View().Service(web.Id))
	propose(&api.Operation{Of: &api.Operation_AdvanceUpdate{AdvanceUpdate: &api.AdvanceUpdate{ServiceId: web.Id, Index: web.UpdateStatus.Index, State: api.UpdateState_UPDATE_COMPLETED, Steady: true}}})
	web = api.Clone(m.store.View().Service(web.Id))
	web.Spec.Task.Image = "web:2"
	propose(store.Put(web, web.Meta.Version))
	used := func(days int, image *api.NodeImage) *api.NodeImage {
		image.UsedNs = now.AddDate(0, 0, -days).UnixNano()
		return image
	}
	young := []*api.NodeImage{used(6, &api.NodeImage{Id: "sha256:1"}), used(8, &api.NodeImage{Id: "sha256:2", InUse: true}), {Id: "sha256:3", Names: []string{"engine:1"}}}
	for _, x := range []struct {
		has  []*api.NodeImage
		want []string
	}{
		{young, nil},
		{append(young, used(8, &api.NodeImage{Id: "sha256:4", Names: []string{"old:1"}})), []string{"web:1", "web:2", "image@sha256:1", "image@sha256:2", "image@sha256:3", "engine:1"}},
	} {
		var kept []string
		m.images = &peers.Images{Peers: m.peers, Claim: func(string) string { return c.first.id }, Own: func(_ context.Context, _ string, r *api.ImagesRequest) (*api.ImagesReply, error) {
			if r.Prune {
				kept = r.Keep
			}
			return &api.ImagesReply{Images: x.has}, nil
		}}
		if err := m.tidyNode(t.Context(), m.store.View().Node(c.first.id), now); err != nil || !slices.Equal(kept, x.want) {
			t.Errorf("tidyNode() = %v and keeps %q of %v, want %q", err, kept, x.has, x.want)
		}
	}

	// With a short disk, the node keeps only what services need.
	short := api.Clone(m.store.View().Node(c.first.id))
	short.Description = &api.NodeDescription{ShortDisks: []*api.ShortDisk{{Path: "/var/lib/warden"}}}
	var kept []string
	m.images.Own = func(_ context.Context, _ string, r *api.ImagesRequest) (*api.ImagesReply, error) {
		if r.Prune {
			kept = r.Keep
		}
		return &api.ImagesReply{Images: young}, nil
	}
	if err := m.tidyNode(t.Context(), short, now); err != nil || !slices.Equal(kept, []string{"web:1", "web:2"}) {
		t.Errorf("tidyNode() with a short disk = %v and keeps %q, want only the images of web", err, kept)
	}
}
