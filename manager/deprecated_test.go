package manager

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
)

// The deprecated functions and constants of this package still give their released results.
func TestDeprecatedFunctions(t *testing.T) {
	record, _, err := NewClusterRecord(warden.NewID(), Maker{Now: time.Now(), LeafTTL: time.Hour, Recipient: make([]byte, 32), KeyID: "key"})
	if err != nil || record.LeafTtlNs != int64(time.Hour) {
		t.Fatalf("NewClusterRecord() = leaf lifetime %d, %v, want one hour", record.GetLeafTtlNs(), err)
	}
	if state := LockStateOf(record); !state.Autolock || state.KeyId != "key" {
		t.Errorf("LockStateOf() = %v, want autolock with the key", state)
	}
	if got, want := []string{LockUnlocked, LockResealing, LockOldKey}, []string{"unlocked", "resealing", "old-key"}; !slices.Equal(got, want) {
		t.Errorf("lock states = %q, want %q", got, want)
	}
	for given, want := range map[string]string{"": "10.0.0.5:2377", "0.0.0.0": "10.0.0.5:2377", "0.0.0.0:7": "10.0.0.5:7", "db": "db:2377"} {
		if got, err := Address(given, "10.0.0.5"); got != want || err != nil {
			t.Errorf("Address(%q) = %q, %v, want %q", given, got, err, want)
		}
	}
	a, b := [32]byte{1}, [32]byte{2}
	if got := Sums(slices.Concat(a[:], b[:])); !slices.Equal(got, [][32]byte{a, b}) {
		t.Errorf("Sums() = %x, want both sums", got)
	}
	e := Expect(nil, &api.ManagerInfo{NodeId: "m", KeyHashes: [][]byte{a[:]}}, b[:], false)
	if e.NodeID != "m" || e.Loose || !slices.Equal(e.KeyHashes, [][32]byte{a}) || !slices.Equal(e.Distrusted, [][32]byte{b}) {
		t.Errorf("Expect() = %+v, want the node with its pinned key and the distrusted issuer", e)
	}
}

// Each deprecated method of Manager still does its job.
func TestDeprecatedMethods(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	m, id, ctx := c.first.m, c.first.id, t.Context()
	if states := m.NodeStates([]string{id}); len(states) != 1 || !states[0].Leader {
		t.Errorf("NodeStates(the only manager) = %v, want the leader", states)
	}
	if self, stranger := m.Reachable(id), m.Reachable(warden.NewID()); !self || stranger {
		t.Errorf("Reachable() = %v for the manager and %v for a stranger, want true and false", self, stranger)
	}
	if silent := m.AwaitManagers(ctx, m.store.AppliedIndex()); len(silent) > 0 {
		t.Errorf("AwaitManagers() = %q, want no silent manager", silent)
	}
	if err := m.CanRemoveManager(id); err == nil {
		t.Error("CanRemoveManager(the only manager) = nil, want an error")
	}
	if err := m.RelayLogs(ctx, warden.NewID(), &api.LogsRequest{}, nil); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("RelayLogs(a node without a session) = %v, want CodeUnavailable", err)
	}
	other := &host{id: warden.NewID()}
	if state := AskPeers(ctx, c.config(other, &api.ManagerList{}), false); state != nil {
		t.Errorf("AskPeers(no known manager) = %v, want nil", state)
	}
	before := m.store.View().Cluster()
	next := api.Clone(before)
	if err := m.NextIssuing(next); err != nil || bytes.Equal(next.IssuingCert, before.IssuingCert) {
		t.Errorf("NextIssuing() = %v, want another issuing CA in the record", err)
	}
	_, _, err := m.RotateKeys(ctx, &api.Actor{Kind: "uid", Name: "0"}, 0)
	if got := m.store.View().Cluster().KeysetGeneration; err != nil || got <= before.KeysetGeneration {
		t.Errorf("RotateKeys() = %v, keyset generation %d, want a newer keyset", err, got)
	}
	if err := m.StepDown(ctx); err == nil {
		t.Error("StepDown(the only manager) = nil, want an error")
	}
}
