package dockerapi

import (
	"slices"
	"testing"

	"warden/api"
	"warden/autolock"
)

func TestDockerCannotDropSharesUnseen(t *testing.T) {
	w := newWorld(t)
	update := func(r *api.UpdateClusterRequest) {
		t.Helper()
		if _, err := api.NewControlClient(w.conn).UpdateCluster(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	key, err := autolock.NewUnlockKey()
	if err != nil {
		t.Fatal(err)
	}
	to := key.Recipient()
	update(&api.UpdateClusterRequest{Autolock: new(true), UnlockRecipient: to[:], SharesRequired: new(true),
		UnlockShares: &api.KeyShares{KeyId: to.KeyID(), Threshold: 2, Digests: slices.Repeat([][]byte{make([]byte, 32)}, 3)}})
	w.fails(swarmUpdate(w.client, "&rotateManagerUnlockKey=true"), "{}", 400, "requires shares")
	w.fails(swarmUpdate(w.client, ""), `{"EncryptionConfig":{"AutoLockManagers":false}}`, 400, "requires shares")

	update(&api.UpdateClusterRequest{SharesRequired: new(false)})
	ask[any](w.client, swarmUpdate(w.client, "&rotateManagerUnlockKey=true"), "{}")
	if w.store.View().Cluster().SharesDroppedNs == 0 {
		t.Error("the cluster has not noted that a whole key has replaced the shares")
	}
}
