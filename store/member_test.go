package store_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"warden/store"
	"warden/store/storetest"
)

// A leader that cannot store the entry must not believe that it is the only voter. It could
// otherwise elect itself alone, while both logs name two voters.
func TestFullDiskRemovesNoVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := map[string]*full{}
		c := newCluster(t, 2, func(cfg *store.Config) {
			disks[cfg.NodeID] = &full{Keyring: storetest.NewKeyring(t)}
			cfg.Dir, cfg.Sealer = t.TempDir(), disks[cfg.NodeID]
		})
		leader := c.leader()
		position := slices.Index(c.ids, c.idOf(leader))
		other := c.ids[1-position]
		disks[c.ids[position]].is.Store(true)
		if err := leader.RemoveVote(t.Context(), other); err == nil {
			t.Error("RemoveVote() with a full disk = nil, want an error")
		}
		synctest.Wait()
		if members, _ := leader.Configuration(); !slices.Contains(members, store.Member{ID: other, Voter: true}) {
			t.Errorf("Configuration() = %v, want %s to be a voter still", members, other)
		}
	})
}
