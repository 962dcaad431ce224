package image

import (
	"cmp"
	"encoding/json"
	"runtime"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"warden"
	"warden/internal/cpulevel"
)

// platform is the platform of this node. On amd64, its variant is the highest level that the
// processor supports.
var platform = v1.Platform{OS: "linux", Architecture: runtime.GOARCH, Variant: cpulevel.Highest()}

// baseline maps an architecture to the variant that all of its machines can run.
var baseline = map[string]string{"amd64": "v1", "arm64": "v8"}

// aliases maps other names of architectures, which Docker accepts too, to the usual names.
var aliases = map[string]string{"x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64"}

// levels are the variants of amd64 above its baseline. Each level includes the levels before it.
var levels = []string{"v2", "v3", "v4"}

// usualName returns p with the usual name of its architecture, and without the baseline variant.
func usualName(p v1.Platform) v1.Platform {
	p.Architecture = cmp.Or(aliases[p.Architecture], p.Architecture)
	if p.Variant == baseline[p.Architecture] {
		p.Variant = ""
	}
	return p
}

// level returns 1, 2 or 3 for the levels of amd64 above its baseline, and otherwise 0.
func level(p v1.Platform) int {
	if p.Architecture != "amd64" {
		return 0
	}
	return slices.Index(levels, p.Variant) + 1
}

// fitness returns 0 if an image for p does not run on the node. Otherwise a higher result marks the
// better choice. An image that runs on every processor is the best, so that all nodes run the same
// program. The highest level that the node supports comes next.
func fitness(p *v1.Platform, node v1.Platform) int {
	if p == nil {
		return 0
	}
	switch want := usualName(*p); {
	case want.OS != node.OS || want.Architecture != node.Architecture:
		return 0
	case want.Variant == "":
		return len(levels) + 1
	case level(want) <= level(node):
		return level(want)
	}
	return 0
}

// fits reports whether an image for p runs on this node.
func fits(p *v1.Platform) bool { return fitness(p, platform) > 0 }

// platformsOf returns the distinct platforms of an index. It returns nil if raw is not an index, or
// if the platform of some image is not stated. It skips build attestations, which have the platform
// "unknown". It names a variant only if each image for amd64 needs more than the baseline, and then
// names the lowest level.
func platformsOf(raw []byte) (names []string) {
	var index struct {
		Manifests []v1.Descriptor `json:"manifests"`
	}
	if json.Unmarshal(raw, &index) != nil {
		return nil
	}
	lowest := map[string]int{}
	for _, d := range index.Manifests {
		if d.Platform == nil || d.Platform.OS == "" || d.Platform.Architecture == "" || d.MediaType.IsIndex() {
			return nil
		}
		p := usualName(*d.Platform)
		name := p.OS + "/" + p.Architecture
		if low, seen := lowest[name]; p.OS != "unknown" && (!seen || level(p) < low) {
			lowest[name] = level(p)
		}
	}
	for name, low := range lowest {
		if low > 0 {
			name += "/" + levels[low-1]
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

func otherPlatform(have []string) error {
	if len(have) == 0 {
		have = []string{"no platform"}
	}
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "it is for %s; this node runs %s", short(strings.Join(have, ", ")), platform),
		"build the image for "+platform.OS+"/"+platform.Architecture)
}
