package control

import (
	"context"
	"slices"
	"sync"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/policy"
	"warden/store"
)

// charters caches the charter of each guarded zone, so that each signature is checked once.
type charters struct {
	pushing sync.Mutex // held across pushCharter

	mu     sync.Mutex // guards byZone
	byZone map[string]cachedCharter

	sealings   sealings
	keyEntries keyEntries
}

type cachedCharter struct {
	*guard.Charter
	index uint64 // of the zone's record, which each change of the charter writes
}

// of returns a zone's stored charter. The caller must not change the result. The
// charter of a zone that is not guarded is empty.
func (cs *charters) of(v *store.View, zone string) (*guard.Charter, error) {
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

// guardedZone returns a view that is as new as the call, if the zone is guarded and the caller has
// the right there.
func (s *call) guardedZone(ctx context.Context, op string, right policy.Right, zone string) (*store.View, error) {
	if err := warden.CheckName("zone", zone); err != nil {
		return nil, err
	}
	if err := s.require(right, zone); err != nil {
		return nil, warden.Wrap(op, err)
	}
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	v := s.view()
	if v.Zone(zone).GetGuard() == nil {
		return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "the managers have no guarded zone %s", zone), "a signer can upload the charter with `wardenctl zone push "+zone+"`")
	}
	return v, nil
}

// readCharter returns entries, specs and values. The value of a guarded secret is a ciphertext.
func (s *call) readCharter(ctx context.Context, r *api.ReadCharterRequest) (*api.ReadCharterReply, error) {
	v, err := s.guardedZone(ctx, "reading a charter", policy.Deploy, r.Zone)
	if err != nil {
		return nil, err
	}
	c, err := s.charters.of(v, r.Zone)
	if err != nil {
		return nil, err
	}
	reply := &api.ReadCharterReply{Part: v.Whole().CharterPart(r.Zone, min(r.After, c.Length()), r.Specs, guard.PartBytes/2), Progress: c.Progress()}
	reply.Arrival = arrival(v.Whole(), r.Zone, r.ArrivalOf)
	wanted, room := map[guard.Hash]bool{}, guard.PartBytes
	for _, hash := range r.Values {
		wanted[guard.HashOf(hash)] = true
	}
	var configs []*api.AuditObject
	for _, line := range c.Values() {
		kind, hash := api.Kind_KIND_SECRET, guard.HashOf(line.Hash)
		if line.Config {
			kind = api.Kind_KIND_CONFIG
		}
		file := v.FileByName(kind, line.Name)
		if !wanted[hash] || room <= 0 || !storesLine(v, file, r.Zone, line) {
			continue
		}
		stored, err := storedValue(v, v.FileVersion(file.Id, line.Version))
		if err != nil {
			return nil, err
		}
		if guard.Sum(stored) == hash {
			reply.Values, room, wanted[hash] = append(reply.Values, stored), room-len(stored), false
			if line.Config {
				configs = append(configs, &api.AuditObject{Kind: kind, Id: file.Id, Name: file.Name, Zones: file.Zones})
			}
		}
	}
	for some := range slices.Chunk(configs, referencesMax) {
		if err := s.note(ctx, "read config", some...); err != nil {
			return nil, err
		}
	}
	return reply, nil
}

// arrival says when the managers got an entry of a zone's chain. It returns nil if the managers
// lack the entry.
func arrival(v *store.View, zone string, number uint64) *api.EntryArrival {
	stored := v.Object(api.Kind_KIND_CHARTER_ITEM, store.CharterEntryID(zone, number)).GetCharterItem()
	resumed := v.Cluster().GetRestore().GetResumedIndex()
	switch {
	case stored == nil:
		return nil
	case number == 1:
		return &api.EntryArrival{BeforeResume: resumed > 0}
	}
	return &api.EntryArrival{StoredNs: stored.Meta.CreatedNs, BeforeResume: stored.Meta.Index <= resumed}
}

// storesLine reports whether file, which may be nil, has the version that a zone's charter lists. A
// signer can list any name, so only the zone's own guarded values count.
func storesLine(v *store.View, file *api.Secret, zone string, line *api.ValueLine) bool {
	return file.GetGuarded() && file.Zones[0] == zone && v.FileVersion(file.Id, line.Version) != nil
}
