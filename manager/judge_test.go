package manager

import (
	"testing"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/join"
	"warden/liveness"
	"warden/store"
	"warden/store/storetest"
)

// Each door by each state of the record: "" is let in. The view is fresh, and stale where the name
// says so.
func TestJudge(t *testing.T) {
	const in = warden.Code("")
	hash := func(b byte) (h [32]byte) { h[0] = b; return h }
	current, next, other := hash(1), hash(2), hash(3)
	record := func(role, desired api.Role) *api.Node {
		return &api.Node{Id: warden.NewID(), Role: role, DesiredRole: desired, KeyHash: current[:], NextKeyHash: next[:], Zone: warden.DefaultZone, WasManager: role == api.Role_ROLE_MANAGER}
	}
	const w, m = api.Role_ROLE_WORKER, api.Role_ROLE_MANAGER
	worker, manager, demoted, promoting := record(w, w), record(m, m), record(m, w), record(w, m)
	joined := record(m, m)
	joined.WasManager = false
	gone, left := &api.Tombstone{Id: warden.NewID(), Role: m, KeyHashes: [][]byte{current[:]}}, &api.Tombstone{Id: warden.NewID(), Role: m, LeftBehind: true}
	var objects []*api.Object
	for _, n := range []*api.Node{worker, manager, demoted, promoting, joined} {
		objects = append(objects, store.Wrap(n))
	}
	v := storetest.New(t, append(objects, store.Wrap(gone), store.Wrap(left))...).View()

	type verdict struct{ node, peer, raft, staleRaft warden.Code }
	for _, c := range []struct {
		what string
		id   ca.Identity
		live bool
		want verdict
	}{
		{"a worker", ca.Identity{NodeID: worker.Id, Role: ca.RoleWorker, KeyHash: current}, false, verdict{in, warden.CodeWrongRole, warden.CodeWrongRole, warden.CodeWrongRole}},
		{"a worker with its next key", ca.Identity{NodeID: worker.Id, Role: ca.RoleWorker, KeyHash: next}, false, verdict{in, warden.CodeWrongRole, warden.CodeWrongRole, warden.CodeWrongRole}},
		{"a worker with another key", ca.Identity{NodeID: worker.Id, Role: ca.RoleWorker, KeyHash: other}, false, verdict{warden.CodeWrongKey, warden.CodeWrongRole, warden.CodeWrongRole, warden.CodeWrongRole}},
		{"a worker with a manager's leaf", ca.Identity{NodeID: worker.Id, Role: ca.RoleManager, KeyHash: current}, false, verdict{in, warden.CodeWrongRole, warden.CodeWrongRole, warden.CodeWrongRole}},
		{"a manager", ca.Identity{NodeID: manager.Id, Role: ca.RoleManager, KeyHash: current}, false, verdict{in, in, in, in}},
		{"a live manager", ca.Identity{NodeID: manager.Id, Role: ca.RoleManager, KeyHash: current}, true, verdict{in, in, in, in}},
		{"a manager with its next key", ca.Identity{NodeID: manager.Id, Role: ca.RoleManager, KeyHash: next}, false, verdict{in, in, in, in}},
		{"a manager with another key", ca.Identity{NodeID: manager.Id, Role: ca.RoleManager, KeyHash: other}, false, verdict{warden.CodeWrongKey, warden.CodeWrongKey, warden.CodeWrongKey, in}},
		{"a live manager with another key", ca.Identity{NodeID: manager.Id, Role: ca.RoleManager, KeyHash: other}, true, verdict{warden.CodeWrongKey, warden.CodeWrongKey, warden.CodeWrongKey, in}},
		{"a manager that still has a worker's leaf", ca.Identity{NodeID: manager.Id, Role: ca.RoleWorker, KeyHash: current}, false, verdict{in, warden.CodeWrongRole, warden.CodeWrongRole, warden.CodeWrongRole}},
		{"a manager that is wanted as a worker", ca.Identity{NodeID: demoted.Id, Role: ca.RoleManager, KeyHash: current}, false, verdict{in, warden.CodeWrongRole, warden.CodeWrongRole, warden.CodeWrongRole}},
		{"a worker that is wanted as a manager", ca.Identity{NodeID: promoting.Id, Role: ca.RoleManager, KeyHash: current}, false, verdict{in, warden.CodeWrongRole, warden.CodeWrongRole, warden.CodeWrongRole}},
		{"a manager that has just joined", ca.Identity{NodeID: joined.Id, Role: ca.RoleManager, KeyHash: current}, false, verdict{in, warden.CodeDenied, in, in}},
		{"left behind by a recovery", ca.Identity{NodeID: left.Id, Role: ca.RoleManager, KeyHash: current}, false, verdict{warden.CodeEvicted, warden.CodeEvicted, warden.CodeEvicted, warden.CodeEvicted}},
		{"no record", ca.Identity{NodeID: warden.NewID(), Role: ca.RoleManager, KeyHash: current}, false, verdict{warden.CodeDenied, warden.CodeDenied, warden.CodeDenied, in}},
		{"no record, live", ca.Identity{NodeID: warden.NewID(), Role: ca.RoleManager, KeyHash: current}, true, verdict{warden.CodeDenied, warden.CodeDenied, warden.CodeDenied, in}},
		{"no record, a worker's leaf", ca.Identity{NodeID: warden.NewID(), Role: ca.RoleWorker, KeyHash: current}, false, verdict{warden.CodeDenied, warden.CodeWrongRole, warden.CodeWrongRole, warden.CodeWrongRole}},
		// in for the order to wipe
		{"removed", ca.Identity{NodeID: gone.Id, Role: ca.RoleManager, KeyHash: current}, false, verdict{in, warden.CodeEvicted, warden.CodeEvicted, warden.CodeEvicted}},
		{"removed, live", ca.Identity{NodeID: gone.Id, Role: ca.RoleManager, KeyHash: current}, true, verdict{warden.CodeEvicted, warden.CodeEvicted, warden.CodeEvicted, warden.CodeEvicted}},
	} {
		elsewhere := warden.CodeDenied // at a door that is not for nodes
		if v.Tombstone(c.id.NodeID) != nil {
			elsewhere = warden.CodeEvicted
		}
		for _, d := range []struct {
			door  string
			fresh bool
			want  warden.Code
		}{
			{warden.DoorNode, true, c.want.node}, {warden.DoorPeer, true, c.want.peer}, {warden.DoorPeer, false, c.want.peer},
			{warden.DoorRaft, true, c.want.raft}, {warden.DoorRaft, false, c.want.staleRaft},
			{warden.DoorControl, true, elsewhere}, {"warden-new/1", true, elsewhere},
		} {
			if got := warden.CodeOf(judge(v, d.door, c.id, c.live, d.fresh)); got != d.want {
				t.Errorf("%s at %s, fresh %t: [%s], want [%s]", c.what, d.door, d.fresh, got, d.want)
			}
		}
	}
}

// A node gets no session if the manager loses its lease during the node's handshake.
func TestLeaseIsLostInAHandshake(t *testing.T) {
	c := newCluster(t)
	w := c.join(api.Role_ROLE_WORKER, "w")
	rules := &doorRules{store: c.first.m.store, lease: &c.first.m.lease, reporter: c.first.m.reporter}
	if err := rules.judge(warden.DoorNode, w.identity, false); err != nil {
		t.Errorf("with the lease: %v", err)
	}
	lost := &doorRules{store: c.first.m.store, lease: &liveness.Lease{}}
	if err := lost.judge(warden.DoorNode, w.identity, false); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("without it: %v, want %s", err, warden.CodeUnavailable)
	}
}

// A manager without a leader may have missed a renewal or a new token. It must neither raise the
// alarm for a stolen key, nor make a client give up.
func TestAManagerWithoutALeaderGivesNoFinalVerdict(t *testing.T) {
	c := newCluster(t)
	other := c.join(api.Role_ROLE_MANAGER, "other")
	invitation := newCluster(t).invite("ann", "admin")
	invitation.RootHash = c.invite("bob", "admin").RootHash
	renewed := other.identity
	renewed.KeyHash[0]++
	m := c.first.m
	rules := &doorRules{store: m.store, lease: &m.lease, reporter: m.reporter}
	verdicts := func() [2]warden.Code {
		_, err := join.Login(t.Context(), c.first.address, invitation, c.newKey(), nil)
		return [2]warden.Code{warden.CodeOf(rules.judge(warden.DoorPeer, renewed, false)), warden.CodeOf(err)}
	}
	await(t, "a leader lets the manager refuse the key and the token for good", func() bool {
		return verdicts() == [2]warden.Code{warden.CodeWrongKey, warden.CodeUnknownToken}
	})
	other.stop()
	if got, want := verdicts(), [2]warden.Code{warden.CodeUnavailable, warden.CodeUnavailable}; got != want {
		t.Errorf("without a leader, the key and the token get %q, want %q", got, want)
	}
}
