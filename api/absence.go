package api

import (
	"cmp"
	"fmt"
	"time"

	"warden"
)

// Absent reports whether the task should run, but its node is down. Nobody knows whether such a
// task runs, so it counts neither as running nor as ended.
func (t *Task) Absent() bool {
	return t.GetAbsentSinceNs() != 0 && t.GetDesiredState() == TaskState_TASK_RUNNING && !t.GetStatus().GetState().Ended()
}

// Routed reports whether new connections may be sent to the task. An absent task keeps its routes
// until it is bypassed, because other nodes may still reach it.
func (t *Task) Routed() bool {
	return t.reportsServing() && t.GetDesiredState() == TaskState_TASK_RUNNING && !t.GetBypassed()
}

// Held reports whether the brake keeps the node's tasks from being replaced.
func (a Absence) Held() bool { return a == Absence_ABSENCE_BRAKED || a == Absence_ABSENCE_AWAITED }

// Heartbeat returns the cluster's period of the heartbeat.
func (c *Cluster) Heartbeat() time.Duration {
	return cmp.Or(time.Duration(c.GetHeartbeatNs()), warden.HeartbeatPeriod)
}

// DownAfter returns how long a node may be silent before it is down.
func (c *Cluster) DownAfter() time.Duration { return warden.HeartbeatsMissedMax * c.Heartbeat() }

// CheckHeartbeat returns CodeInvalid if ns is no valid period of the heartbeat. 0 is valid.
func CheckHeartbeat(ns int64) error {
	if period := time.Duration(ns); period != 0 && (period < warden.HeartbeatMin || period > warden.HeartbeatMax) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "a heartbeat period of %s is out of range", period),
			fmt.Sprintf("give one from %s to %s", warden.HeartbeatMin, warden.FormatSpan(warden.HeartbeatMax)))
	}
	return nil
}
