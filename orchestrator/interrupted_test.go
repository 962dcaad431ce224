package orchestrator_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// A reboot that ends the first new task of an update neither pauses the update nor proves that the
// new version works. The other slots wait for the task's successor.
func TestInterruptedUpdate(t *testing.T) {
	b := newBed(t)
	web := three(b)
	b.update(web)
	b.settle()
	b.stopAll(web)
	b.settle()
	b.runAll(web)
	report := storetest.Report(b.wanted(web)[0], api.TaskState_TASK_SHUTDOWN)
	report.GetReportTask().Status.Error = "the host restarted while the task ran"
	b.apply(report)
	b.settle()
	b.wantRolled(web, "pending* running running")
	b.now = b.now.Add(warden.UpdateMonitor)
	b.settle()
	b.wantRolled(web, "assigned* running running")
	if got := b.status(web); got.State != api.UpdateState_UPDATE_UPDATING || got.Steady {
		t.Errorf("status = %v, want an update that goes on and is not steady", got)
	}
}
