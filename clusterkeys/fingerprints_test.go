package clusterkeys

import (
	"testing"

	"warden/internal/keys/fingerprint"
	"warden/internal/keys/fingerprint/upkeep"
	"warden/internal/keys/sealedkeys"
	"warden/store"
	"warden/store/storetest"
)

func TestAFingerprintOutlivesItsSecretAndTheKeyset(t *testing.T) {
	c := newCluster(t)
	version := c.addSecret("db", "stolen")
	secret := c.store.View().Secret(version.SecretId)
	storetest.Steal(t, c.store, secret)
	actor := store.System("test", "")
	if err := upkeep.Run(t.Context(), c.store, actor); err != nil {
		t.Fatal(err)
	}
	storetest.Propose(t, c.store, store.Delete(secret))
	for range 2 {
		must[int](t)(c.keys.rotateKeyset(t.Context(), actor))
	}
	v := c.store.View()
	if thieves, err := fingerprint.Thieves(v.Cluster(), v.Fingerprinted(secret), []byte("stolen")); len(thieves) != 1 {
		t.Errorf("Thieves(the stolen value) = %v, %v, want one node", thieves, err)
	}
	if err := sealedkeys.Check(v); err != nil {
		t.Errorf("Check() = %v", err)
	}
}
