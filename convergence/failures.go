package convergence

import (
	"cmp"
	"fmt"
	"time"

	"warden"
	"warden/api"
)

// Failures says how many tasks of a service keep failing on their nodes, and gives the reason for
// the task with the most failures. It returns "" if no task is failing. tasks holds all tasks of
// the service, as Browse lists them.
//
// A task that crashes runs for a moment after each restart, so its slot counts as failing until the
// task has run long enough to reset the restart delay.
func Failures(tasks []*api.Line, now time.Time) string {
	ended := map[uint64]*api.Task{} // by slot: the newest task that has ended by itself
	var wanted []*api.Task
	for _, l := range tasks {
		t := l.GetObject().GetTask()
		if t.GetDesiredState() == api.TaskState_TASK_RUNNING {
			wanted = append(wanted, t)
		}
		if last := ended[t.GetSlot()]; (t.Failed() || t.GetStatus().GetState() == api.TaskState_TASK_COMPLETE) &&
			(last == nil || t.GetMeta().GetCreatedNs() > last.GetMeta().GetCreatedNs()) {
			ended[t.GetSlot()] = t
		}
	}
	var worst *api.Task
	count, most := 0, uint32(0)
	for _, t := range wanted {
		row, state := t.GetRestarts(), t.GetStatus().GetState()
		switch {
		case t.Failed():
			row++
		case row == 0, state.Ended(), state == api.TaskState_TASK_RUNNING && now.Sub(time.Unix(0, t.GetRunningNs())) > warden.RestartDelayMax:
			continue
		}
		if count++; row > most {
			worst, most = t, row
		}
	}
	if count == 0 {
		return ""
	}
	last, times := ended[worst.GetSlot()], "once"
	why := last.Reason()
	if last.GetStatus().GetState() == api.TaskState_TASK_COMPLETE {
		why = "its program ends too soon, with exit code 0"
	}
	if most > 1 {
		times = fmt.Sprintf("%d times in a row", most)
	}
	howMany := fmt.Sprintf("%d of %d tasks fail", count, len(wanted))
	if len(wanted) == 1 {
		howMany = "the only task fails"
	} else if count == 1 {
		howMany += "s"
	}
	return fmt.Sprintf("%s; %s has failed %s: %s", howMany, worst.Name(), times, cmp.Or(why, "no reason is known"))
}
