package volumes

import (
	"time"

	"warden/api"
	"warden/scheduler"
	"warden/store"
)

const (
	// plannedStopMax is how long a copy may keep tasks stopped before they count as missing.
	plannedStopMax = time.Hour
	// restartMax is how long these tasks may take to come up after the copy.
	restartMax = 2 * time.Minute
)

// Paused returns the tasks, by ID, that do not serve only because a backup, a restore or a move has
// stopped their slot. The status and the metrics do not count them as wanted. A task that fails or
// fits no node after the copy is not among them. Paused makes one pass over the volumes. Pure.
func Paused(v *store.View, now time.Time) map[string]*api.Task {
	paused := map[string]*api.Task{}
	for _, volume := range v.Volumes() {
		stop, over := volume.Stop, volume.Hold == nil
		if stop == nil || now.Sub(time.Unix(0, stop.BegunNs)) > plannedStopMax {
			continue
		}
		for _, slot := range stop.Slots {
			for _, t := range v.TasksBySlot(v.ServiceByName(slot.ServiceName).GetId(), slot.Slot) {
				switch class := t.Status.GetReasonClass(); {
				case t.DesiredState != api.TaskState_TASK_RUNNING || t.Serves() || t.Absent() || t.Status.GetState().Ended():
				case t.OnlyNode != "" && t.OnlyNode != volume.NodeId:
				case over && t.Meta.GetCreatedNs() > stop.EndedNs:
				case t.NodeId == "" && class == scheduler.ClassHeld:
					// perhaps by the copy of another volume
					paused[t.Id] = t
				case over && (t.NodeId == "" && class != "" || now.Sub(time.Unix(0, stop.EndedNs)) > restartMax):
				default:
					paused[t.Id] = t
				}
			}
		}
	}
	return paused
}
