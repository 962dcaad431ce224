package image

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"warden"
	"warden/internal/sensitive"
)

// A worker does what root must not do: it speaks with one server about one image, and decompresses.
// Its answers are untrusted. Safe for concurrent use.
type worker interface {
	// do starts a job and returns its output. The job's error comes from do or from the reader.
	do(ctx context.Context, j job) (io.ReadCloser, error)
	// reject ends a worker that has given an impossible answer, and returns the error for that.
	reject(why error) error
}

// target is all that a worker knows. Server is empty if the worker only decompresses files.
type target struct {
	Server   string
	Image    string
	Patience time.Duration // a mirror's time for a manifest; 0 for the registry itself
	Once     bool          // do not repeat a failed request

	login sensitive.Login
	auth  authn.Authenticator // in the place of login, for a worker in this process

	logger *slog.Logger // for the failures of download processes; may be nil
}

// job is a request to a worker.
type job struct {
	Kind    jobKind
	Digest  string
	Sure    int64         // see inflate
	Timeout time.Duration // set for a worker in another process; 0 for none

	input io.ReadCloser // of an inflateJob; the worker closes it
}

type jobKind string

// The kinds of jobs, with their output.
const (
	loginJob    jobKind = "login"    // nothing, if the server accepts the login
	headJob     jobKind = "head"     // see registry.head
	resolveJob  jobKind = "resolve"  // a resolution, as JSON
	manifestJob jobKind = "manifest" // the manifest with the digest, or else that of the tag
	configJob   jobKind = "config"   // the configuration with the digest
	layerJob    jobKind = "layer"    // the layer with the digest, decompressed
	touchJob    jobKind = "touch"    // nothing, if the download of that layer can begin
	inflateJob  jobKind = "inflate"  // the input, decompressed
)

// resolution is what a tag names.
type resolution struct {
	Digest    string
	Platforms []string
}

// direct is the worker that does its jobs in this process.
type direct struct {
	target
	registry func() (*registry, error)
}

func newDirect(t target) worker {
	return &direct{t, sync.OnceValues(func() (*registry, error) { return dial(t) })}
}

func (d *direct) reject(why error) error { return warden.Recode(warden.CodeCorrupt, "", why) }

func (d *direct) do(ctx context.Context, j job) (io.ReadCloser, error) {
	switch j.Kind {
	case inflateJob:
		return inflate(j.input, j.Sure)
	case loginJob:
		return http.NoBody, logIn(ctx, d.Server, d.login)
	}
	g, err := d.registry()
	if err != nil {
		return nil, err
	}
	switch j.Kind {
	case headJob:
		digest, err := g.head(ctx)
		return output([]byte(digest), err)
	case resolveJob, manifestJob:
		return output(g.doManifest(ctx, j))
	}
	return g.doBlob(ctx, j)
}

func output(b []byte, err error) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b)), err }

func (g *registry) doManifest(ctx context.Context, j job) ([]byte, error) {
	ref := g.named
	if j.Digest != "" {
		ref = g.repository.Digest(j.Digest)
	}
	switch d, err := g.top(ctx, ref); {
	case err != nil:
		return nil, err
	case j.Kind == resolveJob:
		return json.Marshal(resolution{d.Digest.String(), platformsOf(d.Manifest)})
	case d.MediaType == types.DockerManifestSchema1Signed:
		// For this type, the library takes the digest from a header, and does not check it.
		return nil, oldFormat()
	default:
		return d.Manifest, nil
	}
}

func (g *registry) doBlob(ctx context.Context, j job) (io.ReadCloser, error) {
	digest, err := v1.NewHash(j.Digest)
	if err != nil {
		return nil, warden.Errorf(warden.CodeCorrupt, "", "its manifest is damaged: %w", err)
	}
	r, err := g.blob(ctx, digest)
	if err != nil {
		return nil, err
	}
	if j.Kind == layerJob {
		return inflate(r, j.Sure)
	}
	defer r.Close()
	if j.Kind == touchJob {
		return http.NoBody, nil
	}
	return output(readAll(r, "its configuration"))
}
