package dockerspec

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"warden/api"
)

// FormatMeta shows a record's version and times. The version is the one that updates compare.
func FormatMeta(m *api.Meta) swarm.Meta {
	return swarm.Meta{Version: swarm.Version{Index: m.GetVersion()}, CreatedAt: timeOf(m.GetCreatedNs()), UpdatedAt: timeOf(m.GetUpdatedNs())}
}

// timeOf converts nanoseconds since 1970 to a time in UTC, and 0 to the zero time.
func timeOf(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}
