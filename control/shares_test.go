package control_test

import (
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/autolock"
)

// The cluster takes a split key only with a sound record, and only if all managers know shares.
func TestRecordOfShares(t *testing.T) {
	to := recipient(t)
	id := autolock.Recipient(to).KeyID()
	digests := func(count, size int) [][]byte { return slices.Repeat([][]byte{make([]byte, size)}, count) }
	sound := &api.KeyShares{KeyId: id, Threshold: 2, Digests: digests(warden.SharesMax, 32)}
	turnOn := func(w *world, record *api.KeyShares) error {
		_, err := call(t.Context(), w.Server, "UpdateCluster", &api.UpdateClusterRequest{Autolock: new(true), UnlockRecipient: to, UnlockShares: record})
		return err
	}
	if err := turnOn(newWorldOf(t, warden.SharesVersion-1), sound); warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("UpdateCluster with older managers = %v, want unsupported", err)
	}
	w := newWorldOf(t, warden.SharesVersion)
	for _, bad := range []*api.KeyShares{
		{KeyId: "other", Threshold: 2, Digests: digests(2, 32)},
		{KeyId: id, Threshold: 1, Digests: digests(2, 32)},
		{KeyId: id, Threshold: 3, Digests: digests(2, 32)},
		{KeyId: id, Threshold: 2, Digests: digests(2, 33)},
		{KeyId: id, Threshold: 2, Digests: digests(warden.SharesMax+1, 32)},
	} {
		if err := turnOn(w, bad); warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("UpdateCluster(%v) = %v, want invalid", bad, err)
		}
	}
	if err := turnOn(w, sound); err != nil || w.store.View().Cluster().UnlockShares == nil {
		t.Fatalf("UpdateCluster(a sound record) = %v, want the record stored", err)
	}
	do[*api.ChangeReply](t, w.Server, "UpdateCluster", &api.UpdateClusterRequest{Autolock: new(false)})
	if got := w.store.View().Cluster().UnlockShares; got != nil {
		t.Errorf("the record without autolock = %v, want none", got)
	}
}
