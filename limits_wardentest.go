//go:build wardentest

package warden

import "time"

// The tag wardentest makes the test build. It is no flag and no variable, since those would be in a release, too.

// LeafTTLMin in the test build: short enough to see several renewals in one test.
const LeafTTLMin = 5 * time.Second

// PinStale in the test build.
const PinStale = 5 * time.Second

// OfflineLimitMin in the test build: longer than a node takes to hear from a manager again that was restarted.
const OfflineLimitMin = 5 * time.Second

// Snapshots in the test build.
const (
	SnapshotInterval  = 2 * time.Second
	SnapshotThreshold = 64
	SnapshotTrailing  = 32
)
