package manager

import (
	"testing"

	"warden"
	"warden/api"
	"warden/peers"
	"warden/store"
)

// A starting manager asks its peers for the lock settings. It ignores a server whose key is not in
// its list of managers.
func TestAskPeers(t *testing.T) {
	c := newCluster(t)
	record := api.Clone(c.first.m.store.View().Cluster())
	record.Autolock, record.UnlockRecipient, record.UnlockKeyId = true, make([]byte, 32), "k1"
	record.LockGeneration, record.DekGeneration = 7, 9
	if _, err := c.first.m.store.Propose(t.Context(), store.Command(&api.Actor{Kind: "system", Name: "test"}, store.Put(record, record.Meta.Version))); err != nil {
		t.Fatal(err)
	}
	second := c.join(api.Role_ROLE_MANAGER, "second")
	known := &api.ManagerList{Managers: []*api.ManagerInfo{peers.Info(c.first.m.store.View().Node(c.first.id))}}
	cfg := c.config(second, known)
	var got *api.LockState
	await(t, "a peer answers in time", func() bool {
		got = AskLock(t.Context(), cfg, false)
		return got != nil
	})
	if !got.GetAutolock() || got.Generation != 7 || got.DekGeneration != 9 || len(got.Recipient) != 32 {
		t.Errorf("AskLock = %v", got)
	}
	known.Managers[0].KeyHashes = [][]byte{make([]byte, 32)}
	if got := AskLock(t.Context(), cfg, false); got != nil {
		t.Errorf("from one with another key than its list's: %v", got)
	}
	known.Managers[0] = peers.Info(c.record(second)) // It would answer if it were asked.
	if got := AskLock(t.Context(), cfg, false); got != nil {
		t.Errorf("from itself: %v", got)
	}
	known.Managers[0] = &api.ManagerInfo{NodeId: warden.NewID(), Address: newAddress()}
	if got := AskLock(t.Context(), cfg, false); got != nil {
		t.Errorf("from nobody: %v", got)
	}
}
