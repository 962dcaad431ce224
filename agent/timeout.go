package agent

import (
	"cmp"
	"fmt"
	"time"

	"warden/api"
)

// limitJob stops the task of a job at its time limit. The time counts from the task's arrival, or
// from its start if an earlier daemon has started it. Unlike a maker (see limitMaker), the task
// gets its grace period. The caller holds Agent.mu.
func (t *task) limitJob(record *api.Task) {
	left := time.Duration(record.GetSpec().GetTimeoutNs())
	if left <= 0 || t.limit != nil || t.stopping {
		return
	}
	if since := record.GetRunningNs(); since != 0 {
		left -= max(0, time.Since(time.Unix(0, since)))
	}
	if t.exec != nil {
		left = max(left, adoptedTime)
	}
	t.limit = time.AfterFunc(left, func() { t.timeOut(record.GetSpec()) })
}

// adoptedTime lets the node notice that an adopted task has ended while no daemon ran. Such a task
// keeps its own result.
const adoptedTime = 5 * time.Second

// timeOut stops the task and makes it fail, unless it has ended or is already stopping.
func (t *task) timeOut(spec *api.TaskSpec) {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	if !t.stopping && !t.status.GetState().Ended() {
		t.failure = cmp.Or(t.failure, fmt.Sprintf("the task did not end within %s, the job's %s", spec.Timeout(), spec.TimeoutFlag()))
		t.order(false)
	}
}
