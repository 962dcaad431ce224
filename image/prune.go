//go:build linux

package image

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/durable"
	"warden/internal/filelock"
)

// Info describes an image that is stored on a node.
type Info struct {
	Digest string
	Names  []string  // the references by which the image was fetched, sorted
	Size   int64     // bytes of its files, including layers shared with other images
	Used   time.Time // when Get last returned the image, or List last found it held
	InUse  bool      // some process holds the image
}

// List returns the images of the node, sorted by digest.
func (s *Store) List() ([]Info, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.list()
}

// list implements List. The caller must hold mu.
func (s *Store) list() ([]Info, error) {
	all := make([]Info, 0, len(s.images))
	for _, r := range s.images {
		i := Info{Digest: r.Digest}
		for name, digest := range s.names {
			// Only the digest of an index has no slash.
			if digest == r.Digest && strings.Contains(name, "/") {
				i.Names = append(i.Names, familiar(name))
			}
		}
		slices.Sort(i.Names)
		for _, id := range slices.Compact(slices.Sorted(slices.Values(r.Layers))) {
			i.Size += s.layers[id]
		}
		held, err := s.held(r)
		if err == nil && held {
			err = s.use(r)
		}
		if err != nil {
			return nil, err
		}
		i.Used, i.InUse = r.used, held
		all = append(all, i)
	}
	slices.SortFunc(all, func(a, b Info) int { return cmp.Compare(a.Digest, b.Digest) })
	return all, nil
}

// held reports whether any process holds the image. The caller must hold mu, so that no new hold
// can be taken concurrently.
func (s *Store) held(r *record) (bool, error) {
	f, err := os.Open(s.record(r))
	if err != nil {
		return false, failed("looking who holds image "+r.Digest, err)
	}
	defer filelock.Close(f)
	return flock(f, unix.LOCK_EX) != nil, nil
}

// use records the current time as the image's last use. The caller must hold mu.
func (s *Store) use(r *record) error {
	r.used = time.Now()
	return failed("noting the use of image "+r.Digest, os.Chtimes(s.record(r), r.used, r.used))
}

// Prune removes each image that is not held and for which keep returns false. It also removes the
// layers that no image uses. It returns the removed images and the number of bytes freed. The files
// are deleted in the background, so the space becomes available shortly afterwards. keep must not
// call the store.
func (s *Store) Prune(keep func(Info) bool) (removed []Info, freed int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, err := s.list()
	if err != nil {
		return nil, 0, warden.Wrap("removing images", err)
	}
	var files []string
	for _, i := range all {
		if !i.InUse && !keep(i) {
			files = append(files, s.images[i.Digest].file())
			removed = append(removed, i)
		}
	}
	if err := s.discard(imagesDir, files...); err != nil {
		return nil, 0, warden.Wrap("removing images", err)
	}
	for _, i := range removed {
		delete(s.images, i.Digest)
	}
	if err := s.tidyCovers(); err != nil {
		return removed, 0, warden.Wrap("removing images", err)
	}
	before := len(s.names)
	maps.DeleteFunc(s.names, func(_, digest string) bool { return s.images[digest] == nil })
	needed := map[string]bool{}
	for _, r := range s.images {
		for _, id := range r.Layers {
			needed[id] = true
		}
	}
	var unused []string
	for id, size := range s.layers {
		if !needed[id] && s.inUse[id] == 0 {
			unused = append(unused, id)
			freed += size
		}
	}
	if err := s.discard(layersDir, unused...); err != nil {
		return removed, 0, warden.Wrap("removing layers", err)
	}
	for _, id := range unused {
		delete(s.layers, id)
	}
	// The names come last, because a full disk has no room for them until the layers are gone.
	if len(s.names) != before {
		if err = s.writeNames(); durable.IsFull(err) {
			s.awaitSweeps()
			err = s.writeNames()
		}
	}
	return removed, freed, warden.Wrap("removing images", err)
}

// Is reports whether ref refers to this image. Prune's keep function can use it to keep the images
// of services.
func (i Info) Is(ref string) bool {
	r, err := parse(ref)
	return err == nil && (r.digest == i.Digest || slices.Contains(i.Names, familiar(r.String())))
}
