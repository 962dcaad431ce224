package image

import (
	"context"
	"io"
	"sync"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// keptMax limits the bytes of all kept manifests. A usual manifest has a few thousand.
const keptMax = 2 * manifestMax

// kept holds the manifests of pulls that have not succeeded yet. Registries count each download of
// a manifest as a pull, so a node that cannot get the layers would use up its quota. The zero value
// is ready, and safe for concurrent use.
type kept struct {
	mu    sync.Mutex              // guards the fields below
	all   map[string]keptManifest // by the full reference, with the name of the server
	bytes int
}

type keptManifest struct {
	raw    []byte
	digest v1.Hash
}

func (k *kept) get(ref string) (m keptManifest, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	m, ok = k.all[ref]
	return m, ok
}

// put keeps a manifest. To make room, it drops other manifests at random.
func (k *kept) put(ref string, m keptManifest) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.remove(ref)
	for other := range k.all {
		if k.bytes+len(m.raw) <= keptMax {
			break
		}
		k.remove(other)
	}
	if k.all == nil {
		k.all = map[string]keptManifest{}
	}
	k.all[ref], k.bytes = m, k.bytes+len(m.raw)
}

func (k *kept) drop(refs []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, ref := range refs {
		k.remove(ref)
	}
}

// remove drops one manifest. The caller must hold mu.
func (k *kept) remove(ref string) {
	k.bytes -= len(k.all[ref].raw)
	delete(k.all, ref)
}

// keeping implements blobs for one attempt to pull an image. It downloads only the manifests that
// earlier attempts have not kept.
type keeping struct {
	*source
	layers job // how layers are opened
	kept   *kept
	used   []string // the references of the manifests of this attempt
}

// find returns the image that the source was made for.
func (k *keeping) find(ctx context.Context) (*found, error) {
	m, err := k.lookUp(ctx, k.named)
	if err != nil {
		return nil, err
	}
	return find(ctx, m.raw, m.digest, false, k)
}

func (k *keeping) manifest(ctx context.Context, digest v1.Hash) ([]byte, error) {
	m, err := k.lookUp(ctx, k.repository.Digest(digest.String()))
	return m.raw, err
}

func (k *keeping) blob(ctx context.Context, digest v1.Hash) (io.ReadCloser, error) {
	j := k.layers
	j.Digest = digest.String()
	return k.do(ctx, j)
}

func (k *keeping) lookUp(ctx context.Context, ref name.Reference) (m keptManifest, err error) {
	k.used = append(k.used, ref.Name())
	m, ok := k.kept.get(ref.Name())
	if _, tag := ref.(name.Tag); ok && tag { // The tag may have moved.
		digest, err := k.head(ctx)
		if err != nil {
			return m, err
		}
		ok = digest == m.digest.String()
	}
	if !ok {
		if m.raw, m.digest, err = k.top(ctx, ref); err == nil {
			k.kept.put(ref.Name(), m)
		}
	}
	return m, err
}
