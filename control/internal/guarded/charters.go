package guarded

import (
	"sync"

	"warden"
	"warden/guard"
	"warden/store"
)

// Charters caches the charter of each guarded zone, so that each signature is checked once.
type Charters struct {
	mu     sync.Mutex // guards byZone
	byZone map[string]cachedCharter
}

type cachedCharter struct {
	*guard.Charter
	index uint64 // of the zone's record, which each change of the charter writes
}

// Charter returns a zone's stored charter. The caller must not change the result. The
// charter of a zone that is not guarded is empty.
func (cs *Charters) Charter(v *store.View, zone string) (*guard.Charter, error) {
	v = v.Whole()
	record, c := v.Zone(zone), guard.New(zone)
	if record.GetGuard() == nil {
		return c, nil
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	switch old := cs.byZone[zone]; {
	case old.Charter == nil:
	case old.index == record.Meta.Index:
		return old.Charter, nil
	case guard.Sum(v.CharterEntry(zone, old.Length()).GetBody()) == old.Pin():
		c = old.Clone()
	}
	for c.Length() < record.Guard.Length {
		if err := c.Append(v.CharterEntry(zone, c.Length()+1)); err != nil {
			return nil, warden.Recode(warden.CodeCorrupt, "reading the stored charter", err)
		}
	}
	for _, o := range c.AllOrders() {
		if spec := v.CharterSpec(zone, o.Hash.Bytes()); o.Encoded == nil && spec != nil {
			if err := c.AddSpec(spec); err != nil {
				return nil, err
			}
		}
	}
	if cs.byZone == nil {
		cs.byZone = map[string]cachedCharter{}
	}
	cs.byZone[zone] = cachedCharter{c, record.Meta.Index}
	return c, nil
}
