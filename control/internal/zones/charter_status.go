package zones

import (
	"sync"

	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/guard"
	"warden/internal/clients/finding"
	"warden/internal/keys/charterwarn"
	"warden/store"
)

// sealings remembers to which zone key each listed secret is sealed, so that a status call does not
// decrypt each stored version again.
type sealings struct {
	mu     sync.Mutex // guards byZone
	byZone map[string]map[guard.Hash]string
}

// CharterNotes returns the warnings about the charters of the guarded zones that the view shows.
func CharterNotes(s *core.Call, v *store.View) (found finding.List) {
	for _, z := range v.Zones() {
		if z.Guard == nil {
			continue
		}
		if c, err := s.Guards().Charter(v, z.Name); err != nil {
			found.Add(finding.WeakCharter, "zone "+z.Name+": "+err.Error())
		} else {
			found.Join(finding.StolenZoneKey.Each(core.Kept[keyEntries](s).stolen(v, c)),
				finding.WeakCharter.Each(core.Kept[sealings](s).warnings(v.Whole(), c)))
		}
	}
	return report.PerNode(found)
}

// warnings returns the warnings about one charter, and forgets the versions that it does not list.
func (s *sealings) warnings(v *store.View, c *guard.Charter) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	known, listed := s.byZone[c.Zone()], map[guard.Hash]string{}
	if s.byZone == nil {
		s.byZone = map[string]map[guard.Hash]string{}
	}
	s.byZone[c.Zone()] = listed
	return charterwarn.All(c, func(line *api.ValueLine) string {
		hash := guard.HashOf(line.Hash)
		if listed[hash] = known[hash]; listed[hash] == "" {
			listed[hash] = sealedTo(v, c.Zone(), line)
		}
		return listed[hash]
	})
}

// sealedTo returns the ID of the zone key to which a listed version is sealed, or "" if the
// managers lack it.
func sealedTo(v *store.View, zone string, line *api.ValueLine) string {
	file := v.FileByName(api.Kind_KIND_SECRET, line.Name)
	if !storesLine(v, file, zone, line) {
		return ""
	}
	stored, err := lookup.StoredValue(v, v.FileVersion(file.Id, line.Version))
	if err != nil || guard.Sum(stored) != guard.HashOf(line.Hash) {
		return ""
	}
	return guard.SealedTo(stored)
}
