package api

import (
	"cmp"
	"time"

	"warden"
)

// Timeout returns how long a maker's task may take.
func (m *Making) Timeout() time.Duration {
	return cmp.Or(time.Duration(m.GetTimeoutNs()), warden.MakingTimeout)
}
