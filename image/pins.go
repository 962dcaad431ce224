//go:build linux

package image

// begin pins the layers of an image, so that Prune keeps them. It returns the total size of the
// layers that must still be downloaded.
func (s *Store) begin(f *found) (missing int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range f.layers {
		s.pins[l.id.Hex]++
		if _, whole := s.layers[l.id.Hex]; !whole {
			missing += l.size
		}
	}
	return missing
}

// end unpins the layers that begin has pinned.
func (s *Store) end(f *found) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range f.layers {
		if s.pins[l.id.Hex]--; s.pins[l.id.Hex] == 0 {
			delete(s.pins, l.id.Hex)
		}
	}
}
