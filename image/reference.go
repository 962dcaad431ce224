package image

import (
	"net"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"warden"
)

// Kinds of references that name something on the node, as skopeo and podman write them. All others name a registry.
const (
	dockerArchive = "docker-archive"
	ociArchive    = "oci-archive"
	ociFolder     = "oci"
)

// referenceMax is in bytes: a path, a name and a digest.
const referenceMax = 4096 + 512

// reference is where an image comes from.
type reference struct {
	text   string         // as it was given
	kind   string         // dockerArchive, ociArchive or ociFolder; "": a registry
	path   string         // of the file or folder
	tag    string         // which of the images there; "": the only one
	digest string         // what it must have; "": anything
	remote name.Reference // at a registry
}

// parse reads a reference. Pure. Errors: CodeInvalid.
func parse(text string) (reference, error) {
	op := "reading the name of image " + short(text)
	if len(text) > referenceMax {
		return reference{}, warden.Errorf(warden.CodeInvalid, op, "it has %d bytes; the limit is %d", len(text), referenceMax)
	}
	r := reference{text: text}
	for _, kind := range []string{dockerArchive, ociArchive, ociFolder} {
		rest, ok := strings.CutPrefix(text, kind+":")
		if !ok || kind == ociFolder && !strings.HasPrefix(rest, "/") && !strings.HasPrefix(rest, ".") {
			continue // "oci:1.2" is an image of a registry
		}
		r.kind = kind
		if i := strings.LastIndex(rest, "@sha256:"); i >= 0 {
			if _, err := v1.NewHash(rest[i+1:]); err != nil {
				return reference{}, warden.Errorf(warden.CodeInvalid, op, "%q is no digest", rest[i+1:])
			}
			rest, r.digest = rest[:i], rest[i+1:]
		}
		r.path, r.tag, _ = strings.Cut(rest, ":")
		if !filepath.IsAbs(r.path) {
			return reference{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%q is no absolute path", r.path), "write "+kind+":/FOLDER/FILE")
		}
		r.path = filepath.Clean(r.path)
		return r, nil
	}
	remote, err := name.ParseReference(text)
	if err == nil && isLoopback(remote.Context().RegistryStr()) {
		remote, err = name.ParseReference(text, name.Insecure) // HTTPS first, then plain HTTP
	}
	if err != nil {
		return reference{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it is no name of an image"), "write it as for docker run: [REGISTRY/]NAME[:TAG][@DIGEST], in lower case")
	}
	r.remote = remote
	if d, ok := remote.(name.Digest); ok {
		r.digest = d.DigestStr()
	}
	return r, nil
}

// String returns the one spelling of what the reference names: references that name the same have the same one.
func (r reference) String() string {
	switch {
	case r.remote != nil:
		return r.remote.Name()
	case r.digest != "":
		return r.kind + ":" + r.path + "@" + r.digest
	case r.tag != "":
		return r.kind + ":" + r.path + ":" + r.tag
	}
	return r.kind + ":" + r.path
}

// pinned returns the reference to an image of a registry with the digest, in the caller's words, as Docker writes it: "nginx:latest@sha256:…".
func (r reference) pinned(digest string) string {
	text := r.text
	if strings.LastIndexByte(text, ':') <= strings.LastIndexByte(text, '/') {
		text += ":" + r.remote.Identifier()
	}
	return text + "@" + digest
}

// familiar returns a String of a reference as people write it: "nginx:latest". Pure.
func familiar(canonical string) string {
	if short, ok := strings.CutPrefix(canonical, name.DefaultRegistry+"/"); ok {
		return strings.TrimPrefix(short, "library/")
	}
	return canonical
}

// isLoopback tells whether a host, with a port or without, is this one by its very name. No name is looked up.
func isLoopback(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	ip := net.ParseIP(strings.Trim(host, "[]"))
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// short returns foreign text for a message: on one line and not longer than people read.
func short(text string) string {
	const most = 200
	if len(text) > most {
		text = text[:most/2] + "…" + text[len(text)-most/2:]
	}
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f || r == 0xfffd {
			return '?'
		}
		return r
	}, text)
}
