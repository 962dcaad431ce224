//go:build linux

package image

// begin marks the layers of an image as in use, so that Prune keeps them. It returns the total size
// of the layers that must still be downloaded.
func (s *Store) begin(f *found) (missing int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range f.layers {
		s.inUse[l.id.Hex]++
		if _, whole := s.layers[l.id.Hex]; !whole {
			missing += l.size
		}
	}
	return missing
}

// end releases the layers that begin has marked.
func (s *Store) end(f *found) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range f.layers {
		if s.inUse[l.id.Hex]--; s.inUse[l.id.Hex] == 0 {
			delete(s.inUse, l.id.Hex)
		}
	}
}
