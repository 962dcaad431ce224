package dockerspec

import (
	"strings"

	"warden"
	"warden/api"
	"warden/internal/imageref"
	"warden/taskspec"
)

// image keeps the current spelling of an image that has not changed, because Docker's clients
// respell the image in every update.
func (p *serviceParser) image(image string) {
	const path = inContainer + "Image"
	if now := p.current.GetImage(); now != "" && FamiliarImage(now) == FamiliarImage(image) {
		p.task.Image = now
		return
	}
	p.task.Image = image
	switch {
	case image == "":
		p.refuse(path, "the service has no image", "name the image that its tasks run")
	case imageref.Unpinned(image) == warden.HostImage+":latest":
		p.refuse(path, `Docker's clients send the image "host" as "host:latest", which is an image of Docker Hub and not a program of the node`,
			"create a service that runs a program of the node with `wardenctl service create host PROGRAM`, "+
				"or add `x-warden: {host_program: true}` to the service in a file for `wardenctl stack deploy`")
	default:
		p.check(path, &api.TaskSpec{Image: image})
	}
}

// FamiliarImage returns an image as Docker's clients send it: without the default registry, and
// with the tag "latest" if it has neither a tag nor a digest.
func FamiliarImage(image string) string {
	for _, registry := range []string{"docker.io/", "index.docker.io/"} {
		// Without its registry, a path such as "example.com/app" would name another registry.
		if rest, ok := strings.CutPrefix(image, registry); ok && taskspec.Registry(rest) == taskspec.Registry(image) {
			image = rest
			break
		}
	}
	if rest, ok := strings.CutPrefix(image, "library/"); ok && !strings.Contains(rest, "/") {
		image = rest
	}
	if !taskspec.IsFile(image) && !strings.Contains(image[strings.LastIndexByte(image, '/')+1:], ":") {
		image += ":latest"
	}
	return image
}
