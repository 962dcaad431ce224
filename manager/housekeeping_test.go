package manager

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// TestConnectNodes: a node that got no address gets one when the removal of another node has freed
// some.
func TestConnectNodes(t *testing.T) {
	c := newCluster(t, func(r *api.Cluster) { r.AddressPools, r.AddressMaskLength = []string{"192.168.7.0/29"}, 29 })
	m := c.first.m
	has, waits := c.join(api.Role_ROLE_WORKER, "has"), c.join(api.Role_ROLE_WORKER, "waits")
	propose := func(ops ...*api.Operation) {
		t.Helper()
		if _, err := m.store.Propose(t.Context(), m.command("test", "", ops...)); err != nil {
			t.Fatal(err)
		}
	}
	propose(storetest.Connect(m.store.View().Node(has.id), storetest.Hash()), storetest.Connect(m.store.View().Node(waits.id), storetest.Hash()))
	connects := func(want bool) {
		t.Helper()
		if err := m.connectNodes(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := m.store.View().Node(waits.id).Connects(); got != want {
			t.Fatalf("the node that waits for an address connects tasks: %t, want %t", got, want)
		}
	}
	connects(false)
	propose(store.Put(&api.Tombstone{Id: has.id, Role: api.Role_ROLE_WORKER, Zone: warden.DefaultZone}, 0), store.Delete(m.store.View().Node(has.id)))
	connects(true)
}

// A node's certificate can be revoked even if its record comes from a release that did not note
// certificates.
func TestNoteCertificates(t *testing.T) {
	c := newCluster(t)
	m, w := c.first.m, c.join(api.Role_ROLE_WORKER, "w")
	noted := api.Clone(m.store.View().Node(w.id))
	old := api.Clone(noted)
	old.Issued = nil
	if _, err := m.store.Propose(t.Context(), m.command("test", "", store.Put(old, old.Meta.Version))); err != nil {
		t.Fatal(err)
	}
	var versions []uint64
	for range 2 {
		if err := m.noteCertificates(t.Context()); err != nil {
			t.Fatal(err)
		}
		n := m.store.View().Node(w.id)
		versions = append(versions, n.Meta.Version)
		if len(n.Issued) != 1 || !proto.Equal(n.Issued[0], noted.Issued[0]) {
			t.Errorf("noted %v, want %v", n.Issued, noted.Issued)
		}
	}
	if versions[0] != versions[1] {
		t.Errorf("what is noted already made versions %v", versions)
	}
}
