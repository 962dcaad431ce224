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
	var stopped []*api.Volume
	paused, copying := map[string]*api.Task{}, map[string]bool{} // by task and by node
	for _, volume := range v.Volumes() {
		if volume.Hold != nil {
			copying[volume.NodeId] = true
		}
		if volume.Stop != nil && now.Sub(time.Unix(0, volume.Stop.BegunNs)) <= plannedStopMax {
			stopped = append(stopped, volume)
		}
	}
	for _, volume := range stopped {
		stop, over := volume.Stop, volume.Hold == nil
		for _, slot := range stop.Slots {
			for _, t := range v.TasksBySlot(v.ServiceByName(slot.ServiceName).GetId(), slot.Slot) {
				switch class := t.Status.GetReasonClass(); {
				case t.DesiredState != api.TaskState_TASK_RUNNING || t.Serves() || t.Absent() || t.Status.GetState().Ended():
				case t.OnlyNode != "" && t.OnlyNode != volume.NodeId:
				case over && t.Meta.GetCreatedNs() > stop.EndedNs:
				case t.NodeId == "" && class == scheduler.ClassHeld && copying[volume.NodeId]:
					// Another volume of the task is being copied. That hold has recorded no stop,
					// because the task had already stopped.
					paused[t.Id] = t
				case over && now.Sub(time.Unix(0, stop.EndedNs)) > restartMax:
				case over && t.NodeId == "" && class != "" && class != scheduler.ClassHeld:
				default:
					paused[t.Id] = t
				}
			}
		}
	}
	return paused
}
