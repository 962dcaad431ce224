package scheduler

import (
	"slices"
	"strings"
)

// Runs reports whether the node can run an image that was built for these platforms. A platform
// with a variant, such as "linux/amd64/v3", needs a processor of at least that level. A node that
// does not report its level is given the benefit of the doubt.
func (n Node) Runs(platforms []string) bool {
	own := Platform(n.OS, n.Arch)
	return slices.ContainsFunc(platforms, func(p string) bool {
		variant, has := strings.CutPrefix(p, own+"/")
		return p == own || has && (n.Variant == "" || variant <= n.Variant)
	})
}
