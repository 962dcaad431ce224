package zones

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/control/internal/report"
	"warden/guard"
	"warden/store"
)

// A zone key counts as stolen if a node was removed as compromised after the zone got that key. If
// the managers cannot tell which came first, the key also counts as stolen.

// signerSkew is how far a signer's clock may be behind. If the clock is further behind, a key that
// replaces a stolen one can look older than the theft.
const signerSkew = 5 * time.Minute

// keyEntries remembers the entry that brought each guarded zone its key, so that a status call does
// not decode the chain again. It does not remember when an entry was stored, because a reset of the
// cluster's time can change that value.
type keyEntries struct {
	mu     sync.Mutex // guards byZone
	byZone map[string]keyEntry
}

type keyEntry struct {
	*api.CharterEntry
	pin guard.Hash
}

// stolen returns a note if the zone's current key counts as stolen.
func (k *keyEntries) stolen(v *store.View, c *guard.Charter) []string {
	var hosts []string
	for _, t := range v.Tombstones() {
		if t.Compromised && t.Zone == c.Zone() && t.RemovedNs >= k.since(v, c, c.Rules().GetKey()) {
			hosts = append(hosts, t.Hostname)
		}
	}
	slices.Sort(hosts)
	return report.Line("the key of zone "+c.Zone()+" counts as stolen, because these nodes may have it and were removed as compromised: ",
		hosts, ". An owner replaces the key with `wardenctl zone rotate-key FILE` and the steps that the command prints")
}

// since returns the time from which the zone's nodes may have had a key, or 0 if that time is
// unknown. c is the stored charter.
func (k *keyEntries) since(v *store.View, c *guard.Charter, key *api.ZonePublicKey) int64 {
	v = v.Whole()
	switch e := k.first(v, c, key); e.GetNumber() {
	case 0:
		return 0
	case 1:
		if t := v.Tombstone(v.Zone(c.Zone()).GetGuard().GetRemovedBeforeKey()); t != nil {
			return t.RemovedNs + 1
		}
		return 0
	default:
		// The time of storing can be too late: nodes get a key before it is signed, and restored
		// managers store the entry long after that. So the time of signing counts too.
		return min(v.CharterEntryStoredNs(c.Zone(), e.Number), e.TimeNs+int64(signerSkew))
	}
}

// first returns the first entry of the stored charter that has the key, or nil. Only the entry's
// number, time and rules are set.
func (k *keyEntries) first(v *store.View, c *guard.Charter, key *api.ZonePublicKey) *api.CharterEntry {
	k.mu.Lock()
	defer k.mu.Unlock()
	if e := k.byZone[c.Zone()]; e.CharterEntry != nil && c.PinAt(e.Number) == e.pin && proto.Equal(e.Rules.Key, key) {
		return e.CharterEntry
	}
	for number := uint64(1); number <= c.Length(); number++ {
		if e := guard.EntryOf(v.CharterEntry(c.Zone(), number)); e.Rules != nil && proto.Equal(e.Rules.Key, key) {
			if k.byZone == nil {
				k.byZone = map[string]keyEntry{}
			}
			e.Add, e.Remove = nil, nil
			k.byZone[c.Zone()] = keyEntry{e, c.PinAt(number)}
			return e
		}
	}
	return nil
}

// removedBefore returns ZoneGuard.removed_before_key for a chain that starts with the entry first.
// stored is the charter that the new chain replaces, and may be empty.
func (k *keyEntries) removedBefore(v *store.View, stored *guard.Charter, first *api.CharterEntry) string {
	since := first.TimeNs + int64(signerSkew)
	if stored.Length() > 0 {
		since = k.since(v, stored, first.Rules.GetKey())
	}
	var last *api.Tombstone
	for _, t := range v.Tombstones() {
		if t.Zone == stored.Zone() && t.RemovedNs < since && t.RemovedNs > last.GetRemovedNs() {
			last = t
		}
	}
	return last.GetId()
}
