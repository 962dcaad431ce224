package image

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"warden"
)

const (
	manifestMax = 4 << 20 // in bytes; registries have the same limit
	layersMax   = 256     // per image; overlayfs allows 500 lower folders
)

// blobs is a source that looks up the parts of an image by digest.
type blobs interface {
	// manifest returns the manifest with the given digest.
	manifest(ctx context.Context, digest v1.Hash) ([]byte, error)
	// config returns the configuration with the given digest.
	config(ctx context.Context, digest v1.Hash) ([]byte, error)
	// blob opens the layer with the given digest. The caller must check the layer's diff ID.
	blob(ctx context.Context, digest v1.Hash) (io.ReadCloser, error)
}

// found describes an image that was found at a source, before its layers are read.
type found struct {
	// digest that the reference resolves to: that of a multi-platform index, or of the image
	named  string
	digest string // digest of the image for this platform
	// listed is true if an index names the image for this node's platform. The platform in the
	// configuration is then ignored, because cross builds often leave the builder's platform there.
	listed bool
	config []byte
	layers []layer // lowest first
}

// layer is a part of an image.
type layer struct {
	id   v1.Hash // the diff ID: the digest of the uncompressed bytes
	size int64   // size at the source, possibly compressed; 0 if unknown
	open func(ctx context.Context) (io.ReadCloser, error)
}

// pick returns the manifest for this node's platform and its digest. If raw is an index, pick
// follows it, and also a nested index. listed reports whether an index names the platform.
func pick(ctx context.Context, raw []byte, digest v1.Hash, from blobs) (_ []byte, _ v1.Hash, listed bool, _ error) {
	for range 3 {
		var kind struct {
			MediaType     types.MediaType `json:"mediaType"`
			SchemaVersion int             `json:"schemaVersion"`
			Manifests     []v1.Descriptor `json:"manifests"`
			Layers        json.RawMessage `json:"layers"`
		}
		if err := json.Unmarshal(raw, &kind); err != nil {
			return nil, digest, false, warden.Errorf(warden.CodeCorrupt, "", "its manifest is damaged: %w", err)
		}
		if kind.SchemaVersion == 1 {
			return nil, digest, false, oldFormat()
		}
		if kind.Manifests == nil && !kind.MediaType.IsIndex() {
			return raw, digest, listed, nil
		}
		if kind.Layers != nil { // ambiguous: two programs could read it as different images
			return nil, digest, false, warden.Errorf(warden.CodeInvalid, "", "its manifest is both one of an image and a list of images")
		}
		var next *v1.Descriptor
		var others []string
		best := 0
		for i, d := range kind.Manifests {
			switch fit := fitness(d.Platform, platform); {
			case fit > best, d.Platform == nil && len(kind.Manifests) == 1:
				next, best = &kind.Manifests[i], fit
			case d.Platform != nil && d.Platform.OS != "unknown": // skip build attestations
				others = append(others, d.Platform.String())
			}
		}
		if next == nil {
			return nil, digest, false, otherPlatform(others)
		}
		var err error
		if raw, err = from.manifest(ctx, next.Digest); err != nil {
			return nil, digest, false, err
		}
		digest, listed = next.Digest, listed || best > 0
	}
	return nil, digest, false, warden.Errorf(warden.CodeInvalid, "", "its manifest is a list of lists of lists")
}

func oldFormat() error {
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "its manifest has the format of before 2016"),
		"push it again with a newer version of Docker")
}

// find reads the manifest and the configuration of an image. raw is a manifest or an index, and
// named is its digest. listed says that an index has already named raw for this node's platform.
func find(ctx context.Context, raw []byte, named v1.Hash, listed bool, from blobs) (*found, error) {
	raw, digest, picked, err := pick(ctx, raw, named, from)
	if err != nil {
		return nil, err
	}
	m, err := v1.ParseManifest(bytes.NewReader(raw))
	if err != nil {
		return nil, warden.Errorf(warden.CodeCorrupt, "", "its manifest is damaged: %w", err)
	}
	// Old versions of Docker give the configuration the type application/octet-stream.
	if t := m.Config.MediaType; !t.IsConfig() && t != "application/octet-stream" {
		return nil, warden.Errorf(warden.CodeInvalid, "", "it is no image of a program, but %q", short(string(m.Config.MediaType)))
	}
	f := &found{named: named.String(), digest: digest.String(), listed: listed || picked}
	if f.config, err = from.config(ctx, m.Config.Digest); err != nil {
		return nil, err
	}
	for _, d := range m.Layers {
		if strings.Contains(string(d.MediaType), "encrypted") {
			return nil, warden.Errorf(warden.CodeUnsupported, "", "layer %s is encrypted", d.Digest)
		}
		f.layers = append(f.layers, layer{size: d.Size, open: func(ctx context.Context) (io.ReadCloser, error) { return from.blob(ctx, d.Digest) }})
	}
	return f, f.check()
}

// check validates the image's configuration, and copies the diff IDs from it to the layers.
func (f *found) check() error {
	c, err := v1.ParseConfigFile(bytes.NewReader(f.config))
	if err != nil {
		return warden.Errorf(warden.CodeCorrupt, "", "its configuration is damaged: %w", err)
	}
	if p := c.Platform(); !f.listed && p != nil && p.OS+p.Architecture != "" && !fits(p) {
		return otherPlatform([]string{p.String()})
	}
	switch ids := c.RootFS.DiffIDs; {
	case len(ids) != len(f.layers):
		return warden.Errorf(warden.CodeCorrupt, "", "it has %d layers, and its configuration names %d", len(f.layers), len(ids))
	case len(ids) == 0:
		return warden.Errorf(warden.CodeInvalid, "", "it has no files")
	case len(ids) > layersMax:
		return warden.Errorf(warden.CodeTooLarge, "", "it has %d layers; the limit is %d", len(ids), layersMax)
	default:
		for i, id := range ids {
			f.layers[i].id = id
		}
	}
	return nil
}

// readAll reads a manifest or configuration of at most manifestMax bytes. what names it in errors.
func readAll(r io.Reader, what string) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, manifestMax+1))
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", what, err)
	}
	if len(b) > manifestMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "%s has more than %d bytes", what, manifestMax)
	}
	return b, nil
}
