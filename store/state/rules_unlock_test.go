package state

import (
	"testing"

	"warden"
	"warden/api"
)

func TestAutoUnlockNeedsNewGenerations(t *testing.T) {
	record := func(autolock, auto bool, lock, dek uint64) *api.Cluster {
		return &api.Cluster{ApplyVersion: warden.AutoUnlockVersion, Autolock: autolock, AutoUnlock: auto, LockGeneration: lock, DekGeneration: dek}
	}
	forbidden, allowed := record(true, false, 1, 1), record(true, true, 1, 1)
	for _, c := range []struct {
		old, next *api.Cluster
		ok        bool
	}{
		{forbidden, record(true, true, 2, 1), true},
		{forbidden, allowed, false},
		{allowed, record(true, false, 2, 2), true},
		{allowed, record(true, false, 2, 1), false},
		{allowed, record(false, false, 2, 1), true},
		{allowed, record(false, true, 2, 1), false},
		{nil, &api.Cluster{ApplyVersion: warden.AutoUnlockVersion - 1, AutoUnlock: true}, true},
	} {
		if err := checkAutoUnlock(c.old, c.next); (err == nil) != c.ok {
			t.Errorf("checkAutoUnlock(%v, %v) = %v, want success: %t", c.old, c.next, err, c.ok)
		}
	}
}

func TestTheApplyGuardsShares(t *testing.T) {
	const now, version = 9, warden.SharesRequiredVersion
	split := &api.Cluster{UnlockShares: &api.KeyShares{}}
	for name, c := range map[string]struct {
		old, next *api.Cluster
		dropped   int64
		refused   bool
	}{
		"a whole key":                      {old: split, next: &api.Cluster{ApplyVersion: version}, dropped: now},
		"a whole key among older managers": {old: split, next: &api.Cluster{ApplyVersion: version - 1}},
		"a whole key that is forbidden":    {old: split, next: &api.Cluster{ApplyVersion: version, SharesRequired: true}, refused: true},
		"another time":                     {old: &api.Cluster{SharesDroppedNs: 1}, next: &api.Cluster{ApplyVersion: version, SharesDroppedNs: 2}, dropped: 1},
	} {
		if err := ruleShares(&tx{now: now}, c.old, c.next); (err != nil) != c.refused || c.next.SharesDroppedNs != c.dropped {
			t.Errorf("ruleShares(%s) = %v and the time %d, want a refusal: %t, and %d", name, err, c.next.SharesDroppedNs, c.refused, c.dropped)
		}
	}
}
