package orchestrator_test

import (
	"testing"

	"warden/api"
)

// An image for a level of amd64 goes only to nodes whose processor has that level.
func TestLevelOfTheProcessor(t *testing.T) {
	b := newBed(t)
	for _, level := range []string{"v2", "v4"} {
		b.node(level, b.token, func(n *api.Node) {
			n.Description.Os, n.Description.Arch, n.Description.ArchVariant = "linux", "amd64", level
		})
	}
	needs := func(s *api.ServiceSpec) {
		s.Task.Platforms = &api.ImagePlatforms{Image: s.Task.Image, Names: []string{"linux/amd64/v3"}}
	}
	web := b.service("web", 2, func(s *api.Service) { needs(s.Spec) })
	everywhere := b.service("everywhere", 0, mode(api.ServiceMode_SERVICE_MODE_GLOBAL, needs))
	b.settle()
	b.want(web, "1:assigned@v4 2:assigned@v4")
	b.want(everywhere, "1:assigned@v4")
}
