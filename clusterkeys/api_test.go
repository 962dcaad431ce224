package clusterkeys

import (
	"bytes"
	"testing"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/store"
	"warden/store/storetest"
)

// The removal of a manager and a recovery each bring a new API CA, whose key still opens after the
// old keyset is gone.
func TestAPICAIsReplaced(t *testing.T) {
	removed, lost := storetest.Manager(warden.NewID()), storetest.Manager(warden.NewID())
	c := newCluster(t, storetest.Manager(warden.NewID()), removed, lost)
	var last []byte
	expect := func(when string, fresh bool) {
		t.Helper()
		cert, key, err := APICA(c.store.View().Cluster())
		if err != nil || !ca.SameKey(cert.PublicKey, key.Public()) || bytes.Equal(cert.Raw, last) == fresh {
			t.Fatalf("%s: APICA = %v, want a CA with its key that is new: %t", when, err, fresh)
		}
		last = cert.Raw
	}
	bury := func(n *api.Node, leftBehind bool) {
		storetest.Propose(t, c.store, store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, LeftBehind: leftBehind}, 0), store.Delete(c.store.View().Node(n.Id)))
		c.keys.Resume(t.Context())
	}
	expect("in a new cluster", true)
	if err := c.keys.changeCluster(t.Context(), tester, "recover", NextEpoch); err != nil {
		t.Fatal(err)
	}
	expect("after a recovery", true)
	bury(lost, true)
	expect("after the rotation that follows the recovery", false)
	bury(removed, false)
	expect("after a removal", true)
}

func TestCompleteRecordAddsTheKeysThatAnOldRecordLacks(t *testing.T) {
	record := api.Clone(newCluster(t).store.View().Cluster())
	record.ApiCaCert, record.SealedApiCaKey, record.SealedAuditKey, record.AuditKeys = nil, nil, nil, nil
	if err := CompleteRecord(record); err != nil {
		t.Fatal(err)
	}
	if _, _, err := APICA(record); err != nil {
		t.Errorf("APICA(a completed record) = %v, want a CA", err)
	}
	if _, err := AuditSigner(record); err != nil {
		t.Errorf("AuditSigner(a completed record) = %v, want a key", err)
	}
}
