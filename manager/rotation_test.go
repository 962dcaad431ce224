package manager

import (
	"testing"
	"time"

	"warden/api"
)

func TestRotationWaits(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		name          string
		on            api.OnDeadline
		overdue, led  time.Duration
		mayCome, want bool
	}{
		{"before the deadline", api.OnDeadline_ON_DEADLINE_EXPEL, -time.Second, time.Hour, false, true},
		{"for a node that is down", api.OnDeadline_ON_DEADLINE_RE_ENROL, 0, time.Hour, false, false},
		{"as it was told to", api.OnDeadline_ON_DEADLINE_WAIT, time.Hour, time.Hour, false, true},
		{"for a slow node", api.OnDeadline_ON_DEADLINE_EXPEL, time.Second, time.Hour, true, true},
		{"for a node that never renews", api.OnDeadline_ON_DEADLINE_EXPEL, rotationGrace, time.Hour, true, false},
		{"after the cluster was off", api.OnDeadline_ON_DEADLINE_EXPEL, time.Hour, time.Second, true, true},
	} {
		if got := waits(&api.RootRotation{OnDeadline: c.on, DeadlineNs: now.Add(-c.overdue).UnixNano()}, c.mayCome, now.Add(-c.led), now); got != c.want {
			t.Errorf("waits(%s) = %t, want %t", c.name, got, c.want)
		}
	}
}
