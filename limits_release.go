//go:build !wardentest

package warden

import "time"

// LeafTTLMin is the shortest lifetime that an operator can set for the leaves of nodes. The test
// build (tag wardentest) lowers it.
const LeafTTLMin = time.Hour

// PinStale is how long after its last contact with a manager a node still accepts only the pinned
// keys of managers. The test build shortens it.
const PinStale = 10 * time.Minute

// OfflineLimitMin is the lowest offline limit of a zone, that is, of the time after which a node
// without a manager stops its tasks. A node notices a silent manager after 15 s. It may then dial
// that manager once more for HandshakeTimeout, and waits up to 5 s before the next attempt. So half
// of this limit is enough for a change of leader or the restart of a manager. The test build lowers
// it.
const OfflineLimitMin = time.Minute

// Snapshots of the replicated state. Every SnapshotInterval, a manager takes a snapshot if there
// are SnapshotThreshold new entries, or ten times as many record changes. It keeps
// SnapshotTrailing older entries for followers that lag. The test build lowers these values, so
// that tests exercise snapshots.
const (
	SnapshotInterval  = 30 * time.Second
	SnapshotThreshold = 2048
	SnapshotTrailing  = 10240
)

// IdentityTTLMin is the shortest lifetime of a task's SVID that an operator may set.
const IdentityTTLMin = 10 * time.Minute

// RenewalPeriodMin is the shortest period of a job's rounds, and of a secret's rotations.
const RenewalPeriodMin = time.Minute

// VolumeHoldLease is how long tasks stay stopped for a backup, restore or move whose manager has
// fallen silent.
const VolumeHoldLease = 30 * time.Second
