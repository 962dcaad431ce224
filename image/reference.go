package image

import (
	"net"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"warden"
)

// The prefixes of references to a file or folder on the node, as skopeo and podman write them. All
// other references name an image in a registry.
const (
	dockerArchive = "docker-archive"
	ociArchive    = "oci-archive"
	ociFolder     = "oci"
)

// referenceMax limits the bytes of a reference. It has room for a path, a name and a digest.
const referenceMax = 4096 + 512

// reference is where an image comes from.
type reference struct {
	text   string         // the original text
	kind   string         // dockerArchive, ociArchive or ociFolder; "" for a registry
	path   string         // path of the file or folder
	tag    string         // selects an image at path; "" if there is only one
	digest string         // the digest that the image must have; "" accepts any
	remote name.Reference // set only for an image in a registry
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
			continue // "oci:1.2" is the image "oci" with the tag "1.2"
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
		remote, err = name.ParseReference(text, name.Insecure) // try HTTPS first, then plain HTTP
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

// String returns the canonical form of the reference. Equivalent references have the same canonical
// form.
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

// at returns the repository of a registry reference, and its tag or digest, at the given server.
func (r reference) at(server name.Registry) (name.Repository, name.Reference) {
	repository := server.Repo(r.remote.Context().RepositoryStr())
	if r.digest != "" {
		return repository, repository.Digest(r.digest)
	}
	return repository, repository.Tag(r.remote.Identifier())
}

// pinned returns a registry reference with the digest appended, as Docker writes it:
// "nginx:latest@sha256:…". It keeps the caller's spelling of the name.
func (r reference) pinned(digest string) string {
	text := r.text
	if strings.LastIndexByte(text, ':') <= strings.LastIndexByte(text, '/') {
		text += ":" + r.remote.Identifier()
	}
	return text + "@" + digest
}

// familiar shortens a canonical reference to the form that people write, such as "nginx:latest".
// Pure.
func familiar(canonical string) string {
	if short, ok := strings.CutPrefix(canonical, name.DefaultRegistry+"/"); ok {
		return strings.TrimPrefix(short, "library/")
	}
	return canonical
}

// isLoopback reports whether host, which may include a port, is "localhost" or a loopback address.
// It does no DNS lookup.
func isLoopback(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	ip := net.ParseIP(strings.Trim(host, "[]"))
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// short prepares untrusted text for a message. It shortens long text and replaces control
// characters.
func short(text string) string { return printable(text, 200) }

// printable is like short, and keeps about most bytes.
func printable(text string, most int) string {
	if len(text) > most {
		text = text[:most/2] + "…" + text[len(text)-most/2:]
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || r == 0xfffd {
			return '?'
		}
		return r
	}, text)
}
