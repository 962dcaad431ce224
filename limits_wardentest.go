//go:build wardentest

package warden

import "time"

// The tag wardentest selects the test build. It is a build tag because a flag or an environment
// variable would also be present in a release.

// LeafTTLMin is short in the test build, so that one test can see several renewals.
const LeafTTLMin = 5 * time.Second

// PinStale is shortened in the test build; see limits_release.go.
const PinStale = 5 * time.Second

// OfflineLimitMin is short in the test build, but still longer than a node needs to reconnect to a
// restarted manager.
const OfflineLimitMin = 5 * time.Second

// The test build takes snapshots early; see limits_release.go.
const (
	SnapshotInterval  = 2 * time.Second
	SnapshotThreshold = 64
	SnapshotTrailing  = 32
)

// IdentityTTLMin is short in the test build, so that one test can see several renewals.
const IdentityTTLMin = 6 * time.Second

// RenewalPeriodMin is short in the test build, so that one test can see several rounds.
const RenewalPeriodMin = time.Second

// VolumeHoldLease is shortened in the test build; see limits_release.go.
const VolumeHoldLease = 15 * time.Second
