//go:build linux

package image

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"warden"
	"warden/internal/backoff"
	"warden/internal/durable"
	"warden/internal/sensitive"
)

// UseMirrors makes the store ask these mirrors. Call it before the first Get.
func (s *Store) UseMirrors(m Mirrors) { s.mirrors = m }

// Get returns an image, and downloads it if the node does not have it. For a tag that the node has,
// it asks the registry with a HEAD request, which Docker Hub does not count as a pull. If the
// registry cannot be reached or does not give out the image, Get returns the node's copy and sets
// Image.Unconfirmed. Concurrent calls share their downloads. The caller must close the image.
//
// After a failure of the registry, Get waits for a pause of a few seconds, and fails at once during
// a longer one. If the disk lacks room, Get removes images that nothing holds.
//
// A folder that a layer only implies keeps the mode and the owner that a lower layer gave it.
func (s *Store) Get(ctx context.Context, ref string, c sensitive.Login) (*Image, error) {
	img, err := s.GetPlain(ctx, ref, c)
	if err != nil {
		return nil, err
	}
	if err := s.inherit(ctx, img, ref, c); err != nil {
		img.Close()
		return nil, warden.Wrap("getting image "+short(ref), err)
	}
	return img, nil
}

// GetPlain is like Get, but a folder that a layer only implies belongs to root and has the mode
// 0755, whatever the lower layers say.
func (s *Store) GetPlain(ctx context.Context, ref string, c sensitive.Login) (*Image, error) {
	r, err := parse(ref)
	if err != nil {
		return nil, err
	}
	op := "getting image " + short(ref)
	defer s.queue(ctx, r)()
	old, err := s.have(r)
	if err != nil || old != nil && r.digest != "" {
		return old, warden.Wrap(op, err)
	}
	var img *Image
	fetch := func(f *found) (err error) {
		img, err = s.fetch(ctx, r, f)
		return err
	}
	if err = s.look(ctx, r, c, old, fetch); durable.IsFull(err) && s.evictAll() {
		err = s.look(ctx, r, c, old, fetch)
	}
	switch {
	case old == nil:
	case img == nil && (err == nil || r.remote != nil && ctx.Err() == nil && isWithheld(err)):
		old.Unconfirmed = err
		return old, nil
	default:
		old.Close()
	}
	return img, warden.Wrap(op, err)
}

// isWithheld reports whether an error means that the node could not get the image, in contrast to
// an image that the node got and cannot run.
func isWithheld(err error) bool {
	switch warden.CodeOf(err) {
	case warden.CodeUnavailable, warden.CodeDenied, warden.CodeNotFound, warden.CodeUnauthentic:
		return true
	}
	return false
}

// queue lets the first call for an image that the node lacks go ahead, and makes other calls wait
// for that one, so that many replicas cost one pull. The caller must call done when it returns.
func (s *Store) queue(ctx context.Context, r reference) (done func()) {
	key := r.String()
	s.mu.Lock()
	first := s.pulling[key]
	if first == nil && r.remote != nil && s.stored(r) == nil {
		mine := make(chan struct{})
		s.pulling[key] = mine
		s.mu.Unlock()
		return func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.pulling, key)
			close(mine)
		}
	}
	s.mu.Unlock()
	if first != nil {
		select {
		case <-first:
		case <-ctx.Done():
		}
	}
	return func() {}
}

// stored returns the record of the image that the reference last resolved to, or nil. The caller
// must hold mu.
func (s *Store) stored(r reference) *record {
	if rec := s.images[r.digest]; rec != nil {
		return rec
	}
	return s.images[s.names[r.String()]]
}

// have returns the stored image that the reference last resolved to, or nil if the node does not
// have it.
func (s *Store) have(r reference) (*Image, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rec := s.stored(r)
	if rec == nil {
		return nil, nil
	}
	if err := s.name(r.String(), rec.Digest); err != nil {
		return nil, err
	}
	return s.take(rec)
}

// look finds the image that a reference names, and calls use, which may open the image's layers and
// gets them decompressed. If use fails with a mirror, or because its worker has failed, look calls
// it again. old is the node's copy, or nil. If a registry says that the reference still names old,
// look returns nil without calling use.
func (s *Store) look(ctx context.Context, r reference, c sensitive.Login, old *Image, use func(*found) error) error {
	if r.remote == nil {
		return withWorker(ctx, target{Image: r.text, logger: s.logger}, func(w worker) error { return s.lookOnDisk(ctx, w, r, use) })
	}
	patience := backoff.Patience
	if old != nil {
		patience = 0 // The task can start with the node's copy.
	}
	return s.mirrors.ask(ctx, r, target{login: c, logger: s.logger}, func(g *source) error {
		return s.pauses.Do(ctx, g.pull(r.String(), patience), func() error {
			if old != nil {
				if digest, err := g.head(ctx); err != nil || s.leadsTo(digest, old) {
					return err
				}
			}
			k := &keeping{source: g, kept: &s.manifests, layers: job{Kind: layerJob, Sure: s.most.sure}}
			f, err := k.find(ctx)
			if err == nil {
				err = use(f)
			}
			if err == nil {
				s.manifests.drop(k.used)
			}
			return err
		})
	})
}

// leadsTo reports whether digest is that of the image, or of an index that has led to the image.
func (s *Store) leadsTo(digest string, img *Image) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return digest == img.Digest || s.names[digest] == img.Digest
}

// fetch unpacks the layers that the store lacks, and returns the image.
func (s *Store) fetch(ctx context.Context, r reference, f *found) (*Image, error) {
	missing := s.begin(f)
	defer s.end(f)
	if err := s.room(missing); err != nil {
		return nil, err
	}
	group, ctx := errgroup.WithContext(ctx)
	for i, l := range f.layers {
		group.Go(func() error {
			return warden.Wrap(fmt.Sprintf("layer %d of %d, %s", i+1, len(f.layers), l.id), s.layer(ctx, l))
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return s.keep(r, f)
}
