package stack

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"warden/api"
	"warden/dockerspec"
	"warden/guard/deploy"
	"warden/taskspec"
)

// Resolve says when a deploy asks a registry for the digest of an image.
type Resolve string

// The values of Docker's --resolve-image. The zero value means ResolveAlways.
const (
	ResolveAlways  Resolve = "always"
	ResolveChanged Resolve = "changed" // only for a new service, or one that names another image
	ResolveNever   Resolve = "never"
)

const imageField = "TaskTemplate.ContainerSpec.Image"

// resolver asks for each image once, so that all its services get the same digest.
type resolver struct {
	client  api.ControlClient
	direct  bool     // ask the registries, and no manager
	replies sync.Map // from an image and a zone to a func() (*api.ResolveImageReply, error)
}

// choose sets the image of t. A service that names the same image as before keeps its digest,
// unless the registry is asked and gives another. current is nil for a new service.
func (r *resolver) choose(ctx context.Context, t, current *api.TaskSpec, mode Resolve) (warning string, err error) {
	image := familiar(t.Image)
	had, _, _ := strings.Cut(current.GetImage(), "@")
	same := current != nil && (familiar(had) == image || familiar(current.Image) == image)
	if t.Image = image; same {
		t.Image = current.Image
	}
	if mode == ResolveNever || mode == ResolveChanged && same || taskspec.IsPinned(image) {
		return "", nil
	}
	ask, _ := r.replies.LoadOrStore([2]string{image, t.Zone}, sync.OnceValues(func() (*api.ResolveImageReply, error) {
		request := &api.ResolveImageRequest{Image: image, Zone: t.Zone}
		if r.direct {
			return deploy.Registries{}.ResolveImage(ctx, request)
		}
		return r.client.ResolveImage(ctx, request)
	}))
	reply, err := ask.(func() (*api.ResolveImageReply, error))()
	_, digest, _ := strings.Cut(reply.GetImage(), "@")
	switch why := reply.GetWarning(); {
	case err != nil:
		return "", err
	case why != "" && taskspec.IsPinned(t.Image):
		return fmt.Sprintf("could not look up image %s: %s. The service keeps the digest that it has", image, why), nil
	case why != "":
		return fmt.Sprintf("could not record the digest of image %s: %s. Each node gets the image by its name, so nodes may run different versions of it", image, why), nil
	case digest != "" && !strings.HasSuffix(t.Image, "@"+digest):
		t.Image, t.Platforms = reply.Image, nil
		if len(reply.Platforms) > 0 {
			t.Platforms = api.Clone(&api.ImagePlatforms{Image: t.Image, Names: reply.Platforms})
		}
	}
	return "", nil
}

// familiar spells an image of a registry as the docker command does before it sends a spec.
func familiar(image string) string {
	if taskspec.Registry(image) == "" {
		return image
	}
	return dockerspec.FamiliarImage(image)
}
