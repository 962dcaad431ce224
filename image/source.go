package image

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"warden"
	"warden/internal/backoff"
)

// source asks a registry or its mirror through a worker, and checks the worker's answers.
type source struct {
	worker
	target     target
	repository name.Repository
	named      name.Reference // the tag or digest that the caller asks for
}

// withSource is like withWorker for the image r at server. It fills in these two fields of t.
func withSource(ctx context.Context, server name.Registry, r reference, t target, try func(*source) error) error {
	if (t.login.User == "") != (t.login.Password.Len() == 0) {
		return warden.Errorf(warden.CodeInvalid, "", "the credentials for registry %s lack the user or the password", server.Name())
	}
	t.Server, t.Image = server.Name(), r.text
	repository, named := r.at(server)
	return withWorker(ctx, t, func(w worker) error { return try(&source{w, t, repository, named}) })
}

// pull describes a pull from this server. Nobody waits for a mirror, because another source
// follows.
func (g *source) pull(image string, patience time.Duration) backoff.Pull {
	if g.target.Patience != 0 {
		patience = 0
	}
	return backoff.Pull{Registry: g.target.Server, User: g.target.login.User, Image: image, Patience: patience}
}

// collect takes the results of worker.do, and returns an output of at most manifestMax bytes.
func (g *source) collect(r io.ReadCloser, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer r.Close()
	b, err := io.ReadAll(io.LimitReader(r, manifestMax+1))
	if len(b) > manifestMax {
		return nil, g.reject(errors.New("its answer is too long"))
	}
	return b, err
}

// part returns the manifest or configuration with the given digest.
func (g *source) part(ctx context.Context, kind jobKind, digest v1.Hash) ([]byte, error) {
	raw, err := g.collect(g.do(ctx, job{Kind: kind, Digest: digest.String()}))
	if err != nil {
		return nil, err
	}
	r, err := verified(io.NopCloser(bytes.NewReader(raw)), digest)
	if err != nil {
		return nil, err
	}
	// The worker has made the same check, so the registry is not to blame.
	if _, err := io.Copy(io.Discard, r); err != nil {
		return nil, g.reject(err)
	}
	return raw, nil
}

func (g *source) config(ctx context.Context, digest v1.Hash) ([]byte, error) {
	return g.part(ctx, configJob, digest)
}

// top returns the manifest or index that ref names, and its digest. ref is g.named or a digest.
func (g *source) top(ctx context.Context, ref name.Reference) (raw []byte, digest v1.Hash, err error) {
	if _, tag := ref.(name.Tag); tag {
		if raw, err = g.collect(g.do(ctx, job{Kind: manifestJob})); err == nil {
			digest, _, err = v1.SHA256(bytes.NewReader(raw))
		}
		return raw, digest, err
	}
	if digest, err = v1.NewHash(ref.Identifier()); err != nil {
		return nil, digest, warden.Recode(warden.CodeInvalid, "", err)
	}
	raw, err = g.part(ctx, manifestJob, digest)
	return raw, digest, err
}

// head is like registry.head. Callers only compare the result with digests that they know.
func (g *source) head(ctx context.Context) (digest string, err error) {
	raw, err := g.collect(g.do(ctx, job{Kind: headJob}))
	return string(raw), err
}

// resolve returns the reference with its digest at this server, and the image's platforms. Nothing
// proves what a tag names, so the manifest stays with the worker.
func (g *source) resolve(ctx context.Context, r reference) (pinned string, platforms []string, err error) {
	raw, err := g.collect(g.do(ctx, job{Kind: resolveJob}))
	if err != nil {
		return "", nil, err
	}
	var named resolution
	if err = json.Unmarshal(raw, &named); err == nil {
		_, err = v1.NewHash(named.Digest)
	}
	if err != nil {
		return "", nil, g.reject(errors.New("its answer has no digest"))
	}
	return r.pinned(named.Digest), named.Platforms, nil
}
