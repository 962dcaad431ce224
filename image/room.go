//go:build linux

package image

import (
	"log/slog"
	"os"
	"slices"
)

// UseLogger makes the store log the images that it removes for lack of space, and the download
// processes that fail. Call it before the first Get.
func (s *Store) UseLogger(l *slog.Logger) { s.logger = l }

// room is like roomIn for the store's folder, but first removes images that nothing holds, until
// there is room. The image that was used longest ago goes first.
func (s *Store) room(size int64) error {
	if roomIn(s.dir, size) == nil {
		return nil
	}
	s.freeing.Lock()
	defer s.freeing.Unlock()
	s.awaitSweeps()
	err := roomIn(s.dir, size)
	if err == nil {
		return nil
	}
	unused, bytes := s.unused()
	// An image that can never fit must not cost the node its other images. Small files take more
	// space than their size, so the estimate is generous.
	if roomIn(s.dir, 0) == nil && roomIn(s.dir, size-2*bytes) != nil {
		return err
	}
	// The first round removes only the layers that failed pulls have left.
	for n := 0; err != nil && n <= len(unused); n++ {
		s.evict(unused[:n])
		err = roomIn(s.dir, size)
	}
	return err
}

// evictAll removes all images that nothing holds, and reports whether that has freed anything. It
// is for a write that fails although room was called: others write to the disk too, and room does
// not see quotas.
func (s *Store) evictAll() bool {
	s.freeing.Lock()
	defer s.freeing.Unlock()
	unused, _ := s.unused()
	return s.evict(unused)
}

// unused returns the images that nothing holds, in the order of their last use. It also returns the
// size of the layers that no held image needs.
func (s *Store) unused() (images []Info, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, err := s.list()
	if err != nil {
		s.logger.Warn("could not look for unused images", "error", err)
	}
	needed := map[string]bool{}
	for _, i := range all {
		if !i.InUse {
			images = append(images, i)
			continue
		}
		for _, id := range s.images[i.Digest].Layers {
			needed[id] = true
		}
	}
	for id, size := range s.layers {
		if !needed[id] && s.inUse[id] == 0 {
			bytes += size
		}
	}
	slices.SortFunc(images, func(a, b Info) int { return a.Used.Compare(b.Used) })
	return images, bytes
}

// evict removes these images unless they are held, and waits until their files are gone. It reports
// whether it has freed anything.
func (s *Store) evict(images []Info) bool {
	removed, freed, err := s.Prune(func(i Info) bool {
		return !slices.ContainsFunc(images, func(old Info) bool { return old.Digest == i.Digest })
	})
	if err != nil {
		s.logger.Warn("could not remove unused images", "error", err)
	}
	for _, i := range removed {
		s.logger.Info("removed an unused image, because a pull lacks space", "digest", i.Digest, "names", i.Names)
	}
	s.awaitSweeps()
	return len(removed) > 0 || freed > 0
}

// sweep removes an entry of workDir in the background. The next Open removes any leftovers.
func (s *Store) sweep(name string) {
	done := make(chan struct{})
	before := s.swept.Swap(&done)
	go func() { // ends when this entry and all earlier ones are gone
		defer close(done)
		if os.RemoveAll(s.path(workDir, name)); before != nil {
			<-*before
		}
	}()
}

// awaitSweeps waits for the removals that have begun so far.
func (s *Store) awaitSweeps() {
	if last := s.swept.Load(); last != nil {
		<-*last
	}
}
