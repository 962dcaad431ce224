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
		if err := ruleAutoUnlock(c.old, c.next); (err == nil) != c.ok {
			t.Errorf("ruleAutoUnlock(%v, %v) = %v, want success: %t", c.old, c.next, err, c.ok)
		}
	}
}
