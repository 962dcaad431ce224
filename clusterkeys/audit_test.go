package clusterkeys

import (
	"testing"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/store"
	"warden/store/storetest"
)

// TestAuditKeyIsReplacedOnce: the removal of a manager and a recovery each bring one new key, which
// still opens after the old keyset is gone.
func TestAuditKeyIsReplacedOnce(t *testing.T) {
	removed, lost := storetest.Manager(warden.NewID()), storetest.Manager(warden.NewID())
	c := newCluster(t, storetest.Manager(warden.NewID()), removed, lost)
	expect := func(when string, keys int, epoch uint64) {
		t.Helper()
		record := c.store.View().Cluster()
		key := must[*audit.Signer](t)(AuditSigner(record)).Key()
		if len(record.AuditKeys) != keys || record.AuditKeys[keys-1].Verifier != key.String() || key.Epoch() != epoch {
			t.Fatalf("%s: the signer is %s and the keys are %v, want the last of %d keys, of epoch %d", when, key, record.AuditKeys, keys, epoch)
		}
	}
	bury := func(n *api.Node, leftBehind bool) []*api.Operation {
		return []*api.Operation{store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, LeftBehind: leftBehind}, 0), store.Delete(c.store.View().Node(n.Id))}
	}
	expect("in a new cluster", 1, 0)

	next := api.Clone(c.store.View().Cluster())
	if err := NextEpoch(next); err != nil {
		t.Fatal(err)
	}
	storetest.Propose(t, c.store, append(bury(lost, true), store.Put(next, next.Meta.Version))...)
	c.keys.Resume(t.Context())
	expect("after a recovery", 2, 1)

	storetest.Propose(t, c.store, bury(removed, false)...)
	c.keys.Resume(t.Context())
	expect("after a removal", 3, 1)
}

// The cluster's record keeps at most audit.KeysMax audit keys. A change may append one new key, but
// may not drop the newest, bring back an old one or lower the epoch.
func TestAuditKeyRules(t *testing.T) {
	c := newCluster(t)
	put := func(change func(*api.Cluster)) error {
		return c.keys.changeCluster(t.Context(), tester, "update cluster", func(next *api.Cluster) error { change(next); return nil })
	}
	for i := range audit.KeysMax + 1 {
		if err := put(func(r *api.Cluster) { NextEpoch(r) }); err != nil {
			t.Fatalf("adding key %d: %v", i+2, err)
		}
	}
	if n := len(c.store.View().Cluster().AuditKeys); n != audit.KeysMax {
		t.Errorf("the record has %d keys, want %d", n, audit.KeysMax)
	}
	if err := put(func(r *api.Cluster) { nextAuditKey(r) }); err != nil {
		t.Fatal(err)
	}
	const last = audit.KeysMax - 1
	for name, change := range map[string]func(*api.Cluster){
		"a lower epoch":           func(r *api.Cluster) { r.AuditEpoch--; nextAuditKey(r) },
		"an epoch without a key":  func(r *api.Cluster) { r.AuditEpoch++ },
		"a key of another epoch":  func(r *api.Cluster) { NextEpoch(r); r.AuditEpoch-- },
		"no keys":                 func(r *api.Cluster) { r.AuditKeys, r.SealedAuditKey = nil, nil },
		"no sealed key":           func(r *api.Cluster) { r.SealedAuditKey = nil },
		"the last key dropped":    func(r *api.Cluster) { r.AuditKeys = r.AuditKeys[:last] },
		"the last key exchanged":  func(r *api.Cluster) { r.AuditKeys = r.AuditKeys[:last]; nextAuditKey(r) },
		"two keys":                func(r *api.Cluster) { nextAuditKey(r); nextAuditKey(r) },
		"a key that was replaced": func(r *api.Cluster) { r.AuditKeys = append(r.AuditKeys[1:], r.AuditKeys[last-1]) },
		"a text that is no key":   func(r *api.Cluster) { r.AuditKeys = append(r.AuditKeys[1:], &api.AuditKey{Verifier: "x"}) },
	} {
		if err := put(change); warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("Put(%s) = %v, want [invalid]", name, err)
		}
	}
}
