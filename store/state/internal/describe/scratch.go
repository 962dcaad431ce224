package describe

import "warden/api"

// Scratch is the memory in which a command builds its audit records. The next command uses the
// same memory, because the garbage of a record would otherwise cost more than its encoding and its
// hash. Only the encoded lines may outlive Reset.
type Scratch struct {
	records slab[api.AuditRecord]
	objects slab[api.AuditObject]
	fields  slab[api.AuditField]
	lists   slab[*api.AuditField]
	texts   slab[string]
}

// Record returns an empty record.
func (s *Scratch) Record() *api.AuditRecord { return s.records.one() }

// Object returns an empty object that has room for a few zones.
func (s *Scratch) Object() *api.AuditObject {
	o := s.objects.one()
	o.Zones = s.texts.take(4)[:0]
	return o
}

// Facts returns an empty list of fields.
func (s *Scratch) Facts() Facts { return Facts{s.lists.take(16)[:0], s} }

// Reset takes back all that the other methods have returned.
func (s *Scratch) Reset() {
	s.records.reset()
	s.objects.reset()
	s.fields.reset()
	s.lists.reset()
	s.texts.reset()
}

// slabSize is enough for a command that changes a few objects.
const slabSize = 64

// slab hands out zero values. A command that needs more than slabSize gets the rest from the heap.
type slab[T any] struct {
	values [slabSize]T
	used   int
}

// take returns n zero values that are valid until reset.
func (s *slab[T]) take(n int) []T {
	if s.used+n > slabSize {
		return make([]T, n)
	}
	s.used += n
	return s.values[s.used-n : s.used : s.used]
}

func (s *slab[T]) one() *T { return &s.take(1)[0] }

func (s *slab[T]) reset() {
	clear(s.values[:s.used])
	s.used = 0
}
