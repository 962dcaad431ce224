package control_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/internal/sensitive"
)

// A manager asks a registry only for images that the service's zone may run, and only where a
// digest is missing.
func TestResolveImage(t *testing.T) {
	t.Parallel()
	const digest = "@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	w := newWorld(t)
	var asked []string
	var refuses error
	w.config.Resolve = func(_ context.Context, ref string, _ sensitive.Login) (string, []string, error) {
		asked = append(asked, ref)
		return ref + digest, []string{"linux/arm64"}, refuses
	}
	w.Server = control.New(w.config)
	do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", ImagesAdd: []string{"registry.example/shop/*", "registry.example/one" + digest, "host"}})
	for _, c := range []struct {
		zone, image   string
		asks          bool
		want, warning string
	}{
		{"", "nginx:1", true, "nginx:1" + digest, ""},
		{"", "nginx:1" + digest, false, "nginx:1" + digest, ""},
		{"", "host", false, "host", ""},
		{"", "oci:/srv/web", false, "oci:/srv/web", "not an image of a registry"},
		{"", "sha256:0123", false, "sha256:0123", "not an image of a registry"},
		{"", "registry.example/a b", false, "registry.example/a b", "not an image of a registry"},
		{"none", "nginx:1", false, "nginx:1", ""}, // CreateService says what is wrong
		{"pci", "nginx:1", false, "nginx:1", ""},
		{"pci", "registry.example/shop/web", true, "registry.example/shop/web" + digest, ""},
		{"pci", "registry.example/one:2", true, "registry.example/one:2" + digest, ""},
		{"pci", "registry.example/other", false, "registry.example/other", ""},
	} {
		asked = nil
		reply := do[*api.ResolveImageReply](t, w.Server, "ResolveImage", &api.ResolveImageRequest{Image: c.image, Zone: c.zone})
		if reply.Image != c.want || (len(asked) > 0) != c.asks || (reply.Warning == "") != (c.warning == "") || !strings.Contains(reply.Warning, c.warning) || (len(reply.Platforms) > 0) != c.asks {
			t.Errorf("ResolveImage(%s in zone %q) = %v after asking for %q, want %s and the warning %q", c.image, c.zone, reply, asked, c.want, c.warning)
		}
	}
	refuses = warden.Errorf(warden.CodeNotFound, "asking registry registry.example", "it does not have the image")
	reply := do[*api.ResolveImageReply](t, w.Server, "ResolveImage", &api.ResolveImageRequest{Image: "registry.example/web"})
	if reply.Image != "registry.example/web" || !strings.Contains(reply.Warning, "does not have the image") {
		t.Errorf("ResolveImage of an image that the registry does not have = %v, want it as it was, and why", reply)
	}
	// A registry that does not answer holds nobody up for long: the caller's own end counts, too.
	ctx, cancel := context.WithCancel(t.Context())
	w.config.Resolve = func(rctx context.Context, _ string, _ sensitive.Login) (string, []string, error) {
		cancel()
		<-rctx.Done()
		return "", nil, rctx.Err()
	}
	got, err := call(ctx, control.New(w.config), "ResolveImage", &api.ResolveImageRequest{Image: "registry.example/web"})
	if err != nil || !strings.Contains(got.(*api.ResolveImageReply).Warning, "did not answer") {
		t.Errorf("ResolveImage from a registry that does not answer = %v, %v", got, err)
	}
}

// A registry whose packets are dropped holds up one service, not each, and is asked again after a
// while.
func TestSilentRegistryIsAskedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		asked := 0
		w.config.Resolve = func(ctx context.Context, _ string, _ sensitive.Login) (string, []string, error) {
			asked++
			<-ctx.Done()
			return "", nil, ctx.Err()
		}
		w.Server = control.New(w.config)
		resolve := func(image string) (string, time.Duration) {
			began := time.Now()
			reply := do[*api.ResolveImageReply](t, w.Server, "ResolveImage", &api.ResolveImageRequest{Image: image})
			return reply.Warning, time.Since(began)
		}
		for i, c := range []struct {
			image, warning string
			takes          time.Duration
			asked          int
		}{
			{"registry.example/web", "registry.example did not answer within 5s (with --no-resolve-image", 5 * time.Second, 1},
			{"registry.example/db", "registry.example did not answer 0s ago", 0, 1},
			{"other.example/db", "other.example did not answer within 5s", 5 * time.Second, 2},
			{"registry.example/web", "registry.example did not answer 5s ago; it is asked again in 55s (with --no-resolve-image", 0, 2},
		} {
			if warning, took := resolve(c.image); !strings.Contains(warning, c.warning) || took != c.takes || asked != c.asked {
				t.Errorf("%d: ResolveImage(%s) = %q after %s and %d questions, want %q after %s and %d", i, c.image, warning, took, asked, c.warning, c.takes, c.asked)
			}
		}
		time.Sleep(time.Minute)
		if _, took := resolve("registry.example/web"); took != 5*time.Second || asked != 3 {
			t.Errorf("a minute later, ResolveImage took %s, after %d questions", took, asked)
		}
	})
}

// A node keeps the images that the services of its zone run or may roll back to.
func TestPruneKeepsWhatServicesNeed(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for name, task := range map[string]*api.TaskSpec{"a": {Image: "a:1", Zone: "default"}, "b": {Image: "b:1", Zone: "pci"}, "c": {Image: "host", Command: []string{"x"}, Zone: "default"}} {
		do[*api.ChangeReply](t, w.Server, "CreateService", &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: name, Replicas: 1, Task: task}})
	}
	reply := do[*api.ImagesReply](t, w.Server, "Images", &api.NodeImagesRequest{Reference: w.self, Prune: true})
	if i := reply.Images[0]; i.Id != w.self || !slices.Equal(i.Names, []string{"a:1"}) {
		t.Errorf("node %s is told to keep %q, want the images of its zone", i.Id, i.Names)
	}
	if reply := do[*api.ImagesReply](t, w.Server, "Images", &api.NodeImagesRequest{Reference: w.self}); len(reply.Images[0].Names) != 0 {
		t.Errorf("Images without prune asks for %v", reply)
	}
}

// A leader with a full disk can commit nothing, and that is when an operator needs to prune.
func TestPruneNeedsNoCommit(t *testing.T) {
	t.Parallel()
	w := newStaffed(t)
	full := true
	w.config.Propose = func(ctx context.Context, cmd *api.Command) (*api.Result, error) {
		if full {
			return nil, warden.Errorf(warden.CodeUnavailable, "writing the log", "no space left on device")
		}
		return w.store.Propose(context.WithoutCancel(ctx), cmd)
	}
	w.Server = control.New(w.config)
	before := w.recorded()
	w.must("mia", "Images", &api.NodeImagesRequest{Reference: "pci-1", Prune: true})

	full = false
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if w.SendNotes(stopped); w.recorded() != before+1 {
		t.Errorf("the log has %d new records, want that of the pruning", w.recorded()-before)
	}
}

func TestResolveImageLevels(t *testing.T) {
	t.Parallel()
	w, want := newWorld(t), []string{"linux/amd64/v3", "linux/arm64"}
	w.config.Resolve = func(_ context.Context, ref string, _ sensitive.Login) (string, []string, error) {
		return ref, want, nil
	}
	reply := do[*api.ResolveImageReply](t, control.New(w.config), "ResolveImage", &api.ResolveImageRequest{Image: "registry.example/web"})
	if !slices.Equal(reply.Platforms, want) {
		t.Errorf("ResolveImage = %q, want %q", reply.Platforms, want)
	}
}
