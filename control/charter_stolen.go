package control

import (
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/guard"
	"warden/store"
)

// keyTimes remembers since when each guarded zone has its key, so that a status call does not
// decode the chain again.
type keyTimes struct {
	mu     sync.Mutex // guards byZone
	byZone map[string]keyTime
}

// keyTime holds for the chain that ends with pin.
type keyTime struct {
	pin     guard.Hash
	sinceNs int64
}

// stolen returns a note if a node that was removed as compromised had the zone's current key.
func (k *keyTimes) stolen(v *store.View, c *guard.Charter) []string {
	var hosts []string
	for _, t := range v.Tombstones() {
		if t.Compromised && t.Zone == c.Zone() && t.RemovedNs >= k.since(v.Whole(), c) {
			hosts = append(hosts, t.Hostname)
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	slices.Sort(hosts)
	return []string{fmt.Sprintf("the key of zone %s is stolen, because these nodes had it and were removed as compromised: %s. "+
		"An owner replaces the key with `wardenctl zone rotate-key FILE` and the steps that the command prints", c.Zone(), some(hosts))}
}

// since returns the time at which the managers stored the entry that brought the current zone key.
func (k *keyTimes) since(v *store.View, c *guard.Charter) int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if known := k.byZone[c.Zone()]; known.pin == c.Pin() {
		return known.sinceNs
	}
	found := keyTime{pin: c.Pin()}
	for number := c.Length(); number > 0; number-- {
		var entry api.CharterEntry
		// The charter has accepted the entry.
		_ = proto.Unmarshal(v.CharterEntry(c.Zone(), number).GetBody(), &entry)
		if entry.Rules == nil {
			continue
		}
		if !proto.Equal(entry.Rules.Key, c.Rules().GetKey()) {
			break
		}
		found.sinceNs = v.CharterEntryStoredNs(c.Zone(), number)
	}
	if k.byZone == nil {
		k.byZone = map[string]keyTime{}
	}
	k.byZone[c.Zone()] = found
	return found.sinceNs
}
