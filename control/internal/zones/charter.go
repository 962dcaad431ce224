package zones

import (
	"context"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/guard"
	"warden/policy"
	"warden/store"
)

// guardedZone returns a view that is as new as the call, if the zone is guarded and the caller has
// the right there.
func guardedZone(ctx context.Context, s *core.Call, op string, right policy.Right, zone string) (*store.View, error) {
	if err := warden.CheckName("zone", zone); err != nil {
		return nil, err
	}
	if err := s.Require(right, zone); err != nil {
		return nil, warden.Wrap(op, err)
	}
	if err := s.CatchUp(ctx); err != nil {
		return nil, err
	}
	v := s.Seen()
	if v.Zone(zone).GetGuard() == nil {
		return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "the managers have no guarded zone %s", zone),
			"a signer can upload the charter with `wardenctl zone push "+zone+"`")
	}
	return v, nil
}

// ReadCharter returns entries, specs and values. The value of a guarded secret is a ciphertext.
func ReadCharter(ctx context.Context, s *core.Call, r *api.ReadCharterRequest) (*api.ReadCharterReply, error) {
	v, err := guardedZone(ctx, s, "reading a charter", policy.Deploy, r.Zone)
	if err != nil {
		return nil, err
	}
	c, err := s.Guards().Charter(v, r.Zone)
	if err != nil {
		return nil, err
	}
	reply := &api.ReadCharterReply{Part: v.Whole().CharterPart(r.Zone, min(r.After, c.Length()), r.Specs, guard.PartBytes/2),
		Progress: c.Progress()}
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
		stored, err := lookup.StoredValue(v, v.FileVersion(file.Id, line.Version))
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
	for some := range slices.Chunk(configs, lookup.ReferencesMax) {
		if err := s.NoteRead(ctx, "read config", some...); err != nil {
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
