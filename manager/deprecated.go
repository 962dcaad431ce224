package manager

import (
	"context"
	"crypto/x509"

	"warden/api"
	"warden/ca"
	"warden/clusterkeys"
	"warden/door"
	"warden/peers"
)

// States of a manager's own keys.
//
// Deprecated: use the constants of the same names in package clusterkeys.
const (
	LockUnlocked  = clusterkeys.LockUnlocked
	LockResealing = clusterkeys.LockResealing
	LockOldKey    = clusterkeys.LockOldKey
)

// Maker holds the settings for the keys of a new cluster.
//
// Deprecated: use clusterkeys.Maker.
type Maker = clusterkeys.Maker

// NewClusterRecord creates the record and the keys of a new cluster.
//
// Deprecated: use clusterkeys.NewRecord.
func NewClusterRecord(clusterID string, mk Maker) (*api.Cluster, *ca.Authority, error) {
	return clusterkeys.NewRecord(clusterID, mk)
}

// LockStateOf returns how the cluster wants the key files of its managers sealed.
//
// Deprecated: use clusterkeys.LockStateOf.
func LockStateOf(c *api.Cluster) *api.LockState { return clusterkeys.LockStateOf(c) }

// AskPeers asks the other managers how this node's key file must be sealed.
//
// Deprecated: use AskLock.
func AskPeers(ctx context.Context, cfg Config, stale bool) *api.LockState {
	return AskLock(ctx, cfg, stale)
}

// Address completes an advertised address. A missing or unspecified host becomes seen, and a
// missing port becomes the default port.
//
// Deprecated: use advertise.Host.Address.
func Address(advertise, seen string) (string, error) {
	if advertise == "0.0.0.0" || advertise == "::" { // completed accepts these only with a port
		advertise = ""
	}
	return completed(advertise, seen)
}

// Sums splits concatenated SHA-256 sums.
//
// Deprecated: use the field Distrusted of the result of peers.Trust.
func Sums(b []byte) [][32]byte {
	return peers.Trust("", nil, &api.ManagerList{DistrustedIssuers: b}).Distrusted
}

// Expect returns the identity that a dialler must find behind an entry of a manager list.
//
// Deprecated: use peers.Expect with peers.Trust, which also knows of rotated roots.
func Expect(root *x509.Certificate, i *api.ManagerInfo, distrusted []byte, loose bool) door.Expect {
	return peers.Expect(ca.Trust{Root: root, Distrusted: Sums(distrusted)}, i, loose)
}

// AwaitManagers waits until every manager has applied index or has lost its lease. It returns the
// host names of the managers that stayed silent.
//
// Deprecated: use membership.Members.AwaitManagers.
func (m *Manager) AwaitManagers(ctx context.Context, index uint64) (silent []string) {
	return m.members.AwaitManagers(ctx, index)
}

// CanRemoveManager returns an error if the cluster would lose its quorum without the manager.
//
// Deprecated: use membership.Members.CanRemoveManager.
func (m *Manager) CanRemoveManager(id string) error { return m.members.CanRemoveManager(id) }

// NodeStates returns this manager's in-memory knowledge of the nodes. Only the leader has all of
// it.
//
// Deprecated: use membership.Members.NodeStates.
func (m *Manager) NodeStates(ids []string) []*api.NodeState { return m.members.NodeStates(ids) }

// Reachable reports whether a manager is this one, or has recently reported to this leader.
//
// Deprecated: use the field Reachable of the results of membership.Members.NodeStates.
func (m *Manager) Reachable(id string) bool {
	return id == m.cfg.NodeID || m.members.NodeStates([]string{id})[0].GetReachable()
}

// StepDown hands leadership to another manager.
//
// Deprecated: use membership.Members.StepDown.
func (m *Manager) StepDown(ctx context.Context) error { return m.members.StepDown(ctx) }

// NextIssuing puts a new issuing CA into the record.
//
// Deprecated: use Keys().NextIssuing.
func (m *Manager) NextIssuing(c *api.Cluster) error {
	return m.keys.NextIssuing(context.Background(), c)
}

// RotateKeys replaces the keys that an evicted manager knew.
//
// Deprecated: use Keys().RotateKeys.
func (m *Manager) RotateKeys(ctx context.Context, actor *api.Actor, since uint64) (done, todo []string, err error) {
	return m.keys.RotateKeys(ctx, actor, since)
}

// RelayLogs streams the log of a task from the manager that has the session of the task's node. It
// returns CodeUnavailable when that session ends.
//
// Deprecated: use Control().As(actor).Logs, which follows a log across sessions.
func (m *Manager) RelayLogs(ctx context.Context, nodeID string, req *api.LogsRequest, send func(*api.LogChunk) error) error {
	return m.logs.RelayLogs(ctx, nodeID, req, send)
}
