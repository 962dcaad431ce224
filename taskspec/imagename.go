package taskspec

import (
	"strings"

	"warden"
	"warden/internal/lazy"
)

// This file decides which image a reference names, and which images a pattern in a zone's policy
// allows. Some references are ambiguous: Docker Engines and Warden read them differently, or as the
// ID of an image that a node happens to have. Such a reference gets no name here, so no pattern
// allows it.
//
// All managers must reach the same result, so these functions may change only with a higher
// warden.ApplyVersion.

// AnyImage is the pattern that allows each image.
const AnyImage = "*"

const (
	defaultRegistry = "docker.io"
	officialImages  = "library" // the folder of the default registry whose name is left out
	below           = "/*"      // ends a pattern that allows each repository below a folder
)

// imageName is an image reference in canonical form.
type imageName struct {
	// repository is, for example, "docker.io/library/nginx". It is "" if the image is in no
	// registry, or if the registry is ambiguous.
	repository string
	digest     string // "sha256:…"; "": none
}

var (
	digestPattern   = lazy.Regexp(`^sha256:[0-9a-f]{64}$`)
	registryPattern = lazy.Regexp(`^([a-z0-9]([a-z0-9.-]*[a-z0-9])?|\[[0-9a-f:.]+\])(:[0-9]{1,5})?$`)
	pathPattern     = lazy.Regexp(`^[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*(/[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*)*$`)
	tagPattern      = lazy.Regexp(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}$`)
	imageIDPattern  = lazy.Regexp(`^([0-9a-f]+|sha256:.*)$`)
)

// nameImage returns the canonical form of a reference.
func nameImage(ref string) (n imageName) {
	rest, digest, pinned := cutLast(ref, "@")
	if pinned {
		if !digestPattern().MatchString(digest) {
			return imageName{}
		}
		n.digest = digest
	}
	if !pinned && imageIDPattern().MatchString(rest) {
		return n
	}
	if i := strings.LastIndexByte(rest, ':'); i > strings.LastIndexByte(rest, '/') {
		if !tagPattern().MatchString(rest[i+1:]) {
			return n
		}
		rest = rest[:i]
	}
	n.repository = repository(rest, true)
	return n
}

// IsFile reports whether an image comes from a file or folder of the node, as in
// "docker-archive:/srv/app.tar". "oci:1.2" is the image "oci" of a registry.
func IsFile(image string) bool {
	kind, rest, _ := strings.Cut(image, ":")
	return (kind == "docker-archive" || kind == "oci-archive" || kind == "oci") && strings.HasPrefix(rest, "/")
}

// IsPinned reports whether an image needs no digest lookup, because it has a digest or is a program
// of the host.
func IsPinned(image string) bool {
	return image == warden.HostImage || digestPattern().MatchString(image) || nameImage(image).digest != ""
}

// repository returns the canonical form of an untagged repository, or "" if s names none. If
// official is set, a single word is an official image of the default registry. Otherwise it is a
// folder in that registry.
func repository(s string, official bool) string {
	registry, path, found := strings.Cut(s, "/")
	if !found || !strings.ContainsAny(registry, ".:") {
		registry, path = defaultRegistry, s
	}
	if registry == "index.docker.io" {
		registry = defaultRegistry
	}
	first, _, _ := strings.Cut(path, "/")
	switch {
	case !registryPattern().MatchString(registry) || !pathPattern().MatchString(path):
		return ""
	case first == "localhost" && registry == defaultRegistry && (first != path || !official):
		// Ambiguous: Docker reads this as the local host, and other tools as a user of the default
		// registry.
		return ""
	case official && registry == defaultRegistry && first == path:
		path = officialImages + "/" + path
	}
	return registry + "/" + path
}

// cutLast cuts s at the last sep.
func cutLast(s, sep string) (before, after string, found bool) {
	if i := strings.LastIndex(s, sep); i >= 0 {
		return s[:i], s[i+len(sep):], true
	}
	return s, "", false
}

// ImagePattern returns the canonical form of a pattern such as "nginx", "registry.example/shop/*",
// "nginx@sha256:…", "sha256:…", "host" or "*". Errors: CodeInvalid.
func ImagePattern(s string) (string, error) {
	bad := func(format string, args ...any) (string, error) {
		return "", warden.Hint(invalid(format, args...), `write a repository such as "nginx" or "registry.example/shop/web", all below a folder as "registry.example/shop/*", a digest as "sha256:…", or "host"`)
	}
	if len(s) > imageMax {
		return bad("a pattern of images has %d bytes; the limit is %d", len(s), imageMax)
	}
	if s == AnyImage || s == warden.HostImage || digestPattern().MatchString(s) {
		return s, nil
	}
	if folder, ok := strings.CutSuffix(s, below); ok {
		// The pattern covers a whole registry.
		if strings.ContainsAny(folder, ".:") && !strings.Contains(folder, "/") && registryPattern().MatchString(folder) {
			if folder == "index.docker.io" {
				folder = defaultRegistry
			}
			return folder + below, nil
		}
		if r := repository(folder, false); r != "" {
			return r + below, nil
		}
		return bad("%q is not a pattern of images", warden.Clip(s))
	}
	name, digest, pinned := cutLast(s, "@")
	if strings.LastIndexByte(name, ':') > strings.LastIndexByte(name, '/') {
		return bad("%q has a tag, and a tag can be moved to another image", warden.Clip(s))
	}
	r := repository(name, true)
	if r == "" || pinned && !digestPattern().MatchString(digest) {
		return bad("%q is not a pattern of images", warden.Clip(s))
	}
	if pinned {
		r += "@" + digest
	}
	return r, nil
}

// allowedBy reports whether a pattern in canonical form allows the image.
func (n imageName) allowedBy(pattern string) bool {
	if folder, ok := strings.CutSuffix(pattern, below); ok {
		return strings.HasPrefix(n.repository, folder+"/")
	}
	name, digest, pinned := strings.Cut(pattern, "@")
	switch {
	case pinned:
		return n.repository == name && n.digest == digest
	case digestPattern().MatchString(pattern):
		return n.digest == pattern
	}
	return n.repository != "" && n.repository == name
}
